"""Queries and alerts that were written for the released metrics find them."""

import re
from pathlib import Path

import pytest

from support import IS_FIRST_RELEASE, PRESENT, RELEASED, table_rows


def documented(tree: Path) -> dict[str, list[str]]:
    """Returns each metric's type and labels. The pages are generated from the catalogs that `/metrics` uses."""
    rows = (row for page in sorted(tree.glob("docs/reference/*metrics.md")) for row in table_rows(page))
    return {row[0]: row[1:3] for row in rows if row[0].startswith("coterie_")}


def of_first_release() -> dict[str, list[str]]:
    source = (RELEASED / "sidecar/src/health.rs").read_text()
    metrics = {}
    for name in re.findall(r'"(coterie_\w+)"', source):
        kind = "counter" if f'"{name}", "counter"' in source else "gauge"
        # The one metric that the released page omits has no labels.
        labels = next((row[1] for row in table_rows(RELEASED / "docs/api.md") if row[0] == name), "")
        metrics[name] = [kind, labels]
    return metrics


METRICS = of_first_release() if IS_FIRST_RELEASE else documented(RELEASED)


@pytest.mark.parametrize("name", METRICS)
def test_a_metric_keeps_its_name_type_and_labels(name: str) -> None:
    assert documented(PRESENT).get(name) == METRICS[name]
