"""Compiles Rust files against the crates that Cargo has built for the workspace.

A Cargo package outside the workspace would compile every dependency again, which takes minutes.
"""

import json
from functools import cache
from pathlib import Path

from support import CACHE, run


@cache
def libraries() -> list[Path]:
    """Returns the libraries of the workspace's build, from Cargo's messages."""
    messages = map(json.loads, (CACHE / "crates.json").read_text().splitlines())
    files = (Path(file) for message in messages for file in message.get("filenames", []))
    return [file for file in files if file.suffix == ".rlib"]


def library(crate: str, user: str | None = None) -> Path:
    """Returns the library of a crate. If the build has several, it returns the one that the crate `user` links."""
    found = [file for file in libraries() if file.stem.partition("-")[0] == f"lib{crate}"]
    if len(found) > 1 and user:
        # A library's metadata names its dependencies by the hashes in their file names.
        metadata = library(user).read_bytes()
        found = [file for file in found if file.stem.partition("-")[2].encode() in metadata]
    assert len(found) == 1, f"expected one library of {crate}, found {found}"
    return found[0]


def rustc(source: Path, *options: str | Path, crates: list[str]) -> None:
    """Compiles `source`. The first of `crates` decides which builds of the others it gets."""
    externs = [f"--extern={crate}={library(crate, crates[0])}" for crate in crates]
    folders = {f"-Ldependency={file.parent}" for file in libraries()}
    # clap's derive macros read the package's name and version.
    env = {"CARGO_PKG_NAME": "released", "CARGO_PKG_VERSION": "0.0.0"}
    run("rustc", "--edition=2024", "--cap-lints=allow", source, *options, *externs, *folders, env=env)
