"""The table of test_applications.py, as the guarantees page has it and with the times of a run."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping

CLAIMS = ["lead", "shard", "lock", "task"]
FAULTS = ["is frozen", "fails", "ignores cancellation", "starts slowly", "stops"]


class Stopwatch:
    """Times the block in which work moves."""

    seconds = 0.0

    def __enter__(self) -> None:
        self._began = time.monotonic()

    def __exit__(self, *_: object) -> None:
        self.seconds = time.monotonic() - self._began


def rows(corner: str, cells: Mapping[tuple[str, str], str]) -> Iterator[str]:
    """Yields the lines of a Markdown table, whose cells are given by claim and fault."""
    yield f"| {corner} | {' | '.join(CLAIMS)} |"
    yield "|---" * (1 + len(CLAIMS)) + "|"
    for fault in FAULTS:
        yield f"| {fault} | {' | '.join(cells.get((claim, fault), '') for claim in CLAIMS)} |"
