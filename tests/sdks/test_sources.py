"""The suite's own code, and the drivers that no other check covers."""

import subprocess
import sys

import pytest

import test_applications
from languages import ROOT, SUITE
from table import CLAIMS, FAULTS, rows


@pytest.mark.parametrize("check", ["ruff check", "ruff format --check", "mypy"])
def test_the_python_code_passes(check: str) -> None:
    subprocess.run([sys.executable, "-m", *check.split(), "."], cwd=SUITE, check=True)


def test_the_guarantees_page_has_the_table_of_the_scenarios() -> None:
    scenarios = [value for name, value in vars(test_applications).items() if name.startswith("test_")]
    cells = {mark.args: each.__doc__ for each in scenarios for mark in each.pytestmark if mark.name == "cell"}
    assert len(cells) == len(CLAIMS) * len(FAULTS)
    assert "\n".join(rows("The application", cells)) in (ROOT / "docs/guarantees.md").read_text()
