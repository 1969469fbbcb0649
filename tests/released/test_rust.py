"""Released Rust programs compile with the present SDK."""

import re
import shutil
from pathlib import Path

from support import RELEASED, assert_worker_leads_and_leaves, build_example


def build(main: Path, scratch: Path) -> Path:
    """Compiles a crate's main file and its modules as rust/released.rs, and returns the program."""
    # Cargo judges by path and time, so in one place it would take the files of two releases for the same.
    copy = shutil.copytree(main.parent, scratch / "source") / main.name
    # `include!` rejects a crate's documentation.
    copy.write_text(re.sub(r"^//!", "//", main.read_text(), flags=re.MULTILINE))
    return build_example("released", env={"RELEASED_SOURCE": str(copy)})


def test_the_released_worker_runs_with_the_present_sdk(endpoint: str, tmp_path: Path) -> None:
    worker = build(RELEASED / "examples/worker/src/main.rs", tmp_path)
    assert_worker_leads_and_leaves(worker, endpoint=endpoint)


def test_the_released_doc_examples_compile_with_the_present_sdk(tmp_path: Path) -> None:
    examples = []
    for file in sorted((RELEASED / "client/rust/src").rglob("*.rs")):
        comments = "\n".join(re.findall(r"^ *//[/!] ?(?:# )?(.*)", file.read_text(), re.MULTILINE))
        blocks = re.findall(r"```(\w*)\n(.*?)```", comments, re.DOTALL)
        examples += [code for language, code in blocks if language != "text"]
    assert examples

    functions = "".join(f"fn example_{number}() {{\n{code}}}\n" for number, code in enumerate(examples))
    source = tmp_path / "examples.rs"
    source.write_text(functions + "fn main() {}\n")
    build_example("released", env={"RELEASED_SOURCE": str(source)})
