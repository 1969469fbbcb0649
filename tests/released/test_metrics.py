"""Queries and alerts that were written for the released metrics find them."""

import re

import pytest

from support import PRESENT, RELEASED, table_rows

SOURCE = (RELEASED / "sidecar/src/health.rs").read_text()
NAMES = sorted(set(re.findall(r'"(coterie_\w+)"', SOURCE)))


@pytest.mark.parametrize("name", NAMES)
def test_a_metric_keeps_its_name_type_and_labels(name: str) -> None:
    kind = "counter" if f'"{name}", "counter"' in SOURCE else "gauge"
    # The one metric that the released page omits has no labels.
    labels = next((row[1] for row in table_rows(RELEASED / "docs/api.md") if row[0] == name), "")
    # The page is generated from the catalog that `/metrics` uses.
    present = {row[0]: row[1:3] for row in table_rows(PRESENT / "docs/reference/metrics.md")}
    assert present.get(name) == [kind, labels]
