"""The guarantees page agrees with the scenarios."""

import test_applications
from languages import ROOT
from table import CLAIMS, FAULTS, rows


def test_the_guarantees_page_has_the_table_of_the_scenarios() -> None:
    scenarios = [value for name, value in vars(test_applications).items() if name.startswith("test_")]
    cells = {mark.args: each.__doc__ for each in scenarios for mark in each.pytestmark if mark.name == "cell"}
    assert len(cells) == len(CLAIMS) * len(FAULTS)
    assert "\n".join(rows("The application", cells)) in (ROOT / "docs/guarantees.md").read_text()
