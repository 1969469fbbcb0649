"""The suite's own code, and the drivers that no other check covers."""

import subprocess
import sys

import pytest

from languages import SUITE


@pytest.mark.parametrize("check", ["ruff check", "ruff format --check", "mypy"])
def test_the_python_code_passes(check: str) -> None:
    subprocess.run([sys.executable, "-m", *check.split(), "."], cwd=SUITE, check=True)
