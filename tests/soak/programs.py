"""A run's own copies of the programs and the drivers, which a build beside the run cannot change."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

from languages import BIN, BUILT, LANGUAGES, ROOT, SUITE

Command = list[str | Path]

PRESENT, RELEASED = "coterie-sidecar", "released-sidecar"


def build_drivers() -> None:
    for name, language in LANGUAGES.items():
        if language.build:
            subprocess.run(language.build, cwd=SUITE / name, check=True)


def copy_programs(programs: Path, sidecar: Path, released: Path) -> None:
    typescript = ROOT / "client/typescript"
    packages = json.loads((typescript / "package-lock.json").read_text())["packages"]
    sources = {
        PRESENT: sidecar,
        RELEASED: released,
        "coterie": BIN / "coterie",
        "relay.py": ROOT / "tests/patroni/relay.py",
        "go-driver": BUILT / "go-driver",
        "rust-driver": BIN / "coterie-sdk-driver",
        "java": ROOT / "target/java/driver",
        "client.jar": ROOT / "target/java/coterie-client.jar",
        "python": ROOT / "client/python/src",
        "python/driver.py": SUITE / "python/driver.py",
        "typescript": ROOT / "target/typescript/driver",
        **{f"node_modules/@coterie/client/{part}": typescript / part for part in ("dist", "package.json")},
        **{path: typescript / path for path, package in packages.items() if path and not package.get("dev")},
    }
    for name, source in sources.items():
        assert source.exists(), f"there is no {source}: `make soak` builds it"
        if source.is_dir():
            shutil.copytree(source, programs / name)
        else:
            shutil.copy(source, programs / name)

    subprocess.run(["cc", "-O2", "-o", programs / "slowdisk", ROOT / "tests/processes/tools/slowdisk.c"], check=True)


def driver_commands(programs: Path) -> dict[str, Command]:
    # The heaps start small, so that resident memory follows the live objects and not the machine's size.
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms16m", "-Xmn8m"]
    return {
        "go": [programs / "go-driver"],
        "java": [*java, "-cp", f"{programs}/client.jar:{programs}/java", "Driver"],
        "python": [sys.executable, programs / "python/driver.py"],
        "rust": [programs / "rust-driver"],
        "typescript": ["node", "--max-semi-space-size=2", programs / "typescript/main.js"],
    }
