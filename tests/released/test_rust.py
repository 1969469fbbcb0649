"""Released Rust programs compile with the present SDK."""

import re
from pathlib import Path

import pytest

from rustc import rustc
from support import IS_FIRST_RELEASE, PRESENT, RELEASED, assert_worker_leads_and_leaves

CRATES = ["coterie_client", "bytes", "futures_util", "tokio", "tokio_util"]


def test_the_released_worker_runs_with_the_present_sdk(endpoint: str, tmp_path: Path) -> None:
    worker = tmp_path / "worker"
    rustc(RELEASED / "examples/worker/src/main.rs", "-o", worker, crates=[*CRATES, "anyhow", "clap"])
    assert_worker_leads_and_leaves(worker, endpoint=endpoint)


@pytest.mark.parametrize("file", ["sdk/main.rs", "handles.rs"] if IS_FIRST_RELEASE else ["sdk/main.rs"])
def test_the_released_tests_type_check_with_the_present_sdk(file: str, tmp_path: Path) -> None:
    check = ["--emit=metadata", f"--out-dir={tmp_path}"]
    rustc(PRESENT / "tests/released/rust/harness.rs", "--crate-type=lib", *check, crates=[])
    harness = [f"--extern=coterie_{name}={tmp_path}/libharness.rmeta" for name in ("cli", "conformance", "core")]
    crates = [*CRATES, "coterie_proto", "tonic"]
    rustc(RELEASED / "tests/conformance/tests" / file, "--test", *check, *harness, crates=crates)


def test_the_released_doc_examples_type_check_with_the_present_sdk(tmp_path: Path) -> None:
    examples = []
    for file in sorted((RELEASED / "client/rust/src").rglob("*.rs")):
        comments = "\n".join(re.findall(r"^ *//[/!] ?(?:# )?(.*)", file.read_text(), re.MULTILINE))
        blocks = re.findall(r"```(\w*)\n(.*?)```", comments, re.DOTALL)
        examples += [code for language, code in blocks if language != "text"]
    assert examples
    source = tmp_path / "examples.rs"
    source.write_text("".join(f"fn example_{number}() {{\n{code}}}\n" for number, code in enumerate(examples)))
    rustc(source, "--crate-type=lib", "--emit=metadata", f"--out-dir={tmp_path}", crates=CRATES)
