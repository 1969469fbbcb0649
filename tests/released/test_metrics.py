"""Queries and alerts that were written for the released metrics find them."""

from pathlib import Path

import pytest

from support import PRESENT, RELEASED, table_rows


def documented(tree: Path) -> dict[str, list[str]]:
    """Returns each metric's type and labels. The pages are generated from the catalogs that `/metrics` uses."""
    rows = (row for page in sorted(tree.glob("docs/reference/*metrics.md")) for row in table_rows(page))
    return {row[0]: row[1:3] for row in rows if row[0].startswith("coterie_")}


METRICS = documented(RELEASED)


@pytest.mark.parametrize("name", METRICS)
def test_a_metric_keeps_its_name_type_and_labels(name: str) -> None:
    assert documented(PRESENT).get(name) == METRICS[name]
