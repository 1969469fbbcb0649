"""The released Python SDK works with the present sidecar, and released Python programs work with the present SDK."""

import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

import exclusions
from support import CACHE, PRESENT, RELEASED, code_blocks, run

RELEASED_SDK, PRESENT_SDK = RELEASED / "client/python", PRESENT / "client/python"
README_EXAMPLES = code_blocks(RELEASED_SDK / "README.md", "python")


def run_released_tests(sdk: Path, excluded: Iterable[str]) -> None:
    """Runs the released tests, which also run the programs in examples/python, with the SDK in `sdk`."""
    env = {"PYTHONPATH": str(sdk / "src")}
    assert run(sys.executable, "-c", "import coterie; print(coterie.__file__)", env=env).startswith(str(sdk / "src"))
    options = []
    for entry in excluded:
        file, _, test = entry.partition("::")
        source = (RELEASED_SDK / "tests" / file).read_text()
        assert not test or f"def {test.partition('[')[0]}(" in source, f"excluded, but not found: {entry}"
        options.append(f"--deselect=tests/{entry}" if test else f"--ignore=tests/{file}")
    run(sys.executable, "-m", "pytest", "-q", "--tb=short", *options, cwd=RELEASED_SDK, env=env)


@pytest.mark.long
def test_the_released_sdk_passes_its_tests_with_the_present_sidecar() -> None:
    run_released_tests(RELEASED_SDK, exclusions.PYTHON_TESTS)


@pytest.mark.long
def test_the_released_tests_pass_with_the_present_sdk() -> None:
    run_released_tests(PRESENT_SDK, exclusions.PYTHON_TESTS_WITH_THE_PRESENT_SDK)


def test_the_released_programs_type_check_with_the_present_sdk() -> None:
    tests = (RELEASED_SDK / "tests").glob("*.py")
    files = [file for file in tests if file.name not in exclusions.PYTHON_TESTS_WITH_THE_PRESENT_SDK]
    env = {"MYPYPATH": str(PRESENT_SDK / "src"), "MYPY_CACHE_DIR": str(CACHE / "mypy-released")}
    run(sys.executable, "-m", "mypy", *files, RELEASED / "examples/python", cwd=RELEASED_SDK, env=env)


@pytest.mark.parametrize("number", range(len(README_EXAMPLES)))
def test_an_example_of_the_released_readme_runs_with_the_present_sdk(number: int, endpoint: str) -> None:
    env = {"PYTHONPATH": str(PRESENT_SDK / "src"), "COTERIE_ENDPOINT": endpoint}
    assert run(sys.executable, "-c", README_EXAMPLES[number], env=env)
