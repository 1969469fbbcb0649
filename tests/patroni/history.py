"""What clients saw, and the checks of it. Each check returns its violations. Times are those of `time.monotonic`."""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass
from itertools import pairwise


@dataclass(frozen=True, slots=True)
class Insert:
    """An insert that PostgreSQL has acknowledged."""

    row: int
    node: str
    timeline: int
    """PostgreSQL's timeline, which rises with every promotion."""
    sent: float
    acknowledged: float


@dataclass(frozen=True)
class FaultWindow:
    """The time from a fault until the cluster is healthy again."""

    name: str
    start: float
    end: float
    may_fail_over: bool


def lost_rows(inserts: Sequence[Insert], stored: Set[int]) -> list[str]:
    if not inserts:
        return ["no insert was acknowledged"]
    return [f"{insert} is lost" for insert in inserts if insert.row not in stored]


def overlapping_primaries(inserts: Sequence[Insert]) -> list[str]:
    """A timeline has one primary, which acknowledges nothing that is sent after a later timeline's first insert.

    The answer to an insert that was sent earlier may arrive late, as from a server that was paused after the commit.
    """
    firsts: dict[int, Insert] = {}
    for insert in sorted(inserts, key=lambda insert: insert.acknowledged):
        firsts.setdefault(insert.timeline, insert)

    return [
        f"{insert} was acknowledged beside {first}"
        for insert in inserts
        for first in firsts.values()
        if (first.timeline == insert.timeline and first.node != insert.node)
        or (first.timeline > insert.timeline and first.acknowledged < insert.sent)
    ]


def needless_failovers(inserts: Sequence[Insert], windows: Sequence[FaultWindow]) -> list[str]:
    """A primary that demotes and is promoted again counts too, and so does one that acknowledges nothing any more."""
    violations = []
    for window in (window for window in windows if not window.may_fail_over):
        seen = around(inserts, window)
        if not seen or seen[0].acknowledged >= window.start or seen[-1].acknowledged <= window.end:
            violations.append(f"{window.name}: no insert was acknowledged before it, or none after it")
        elif has_promotion(seen):
            violations.append(f"{window.name}: a promotion lies between {seen[0]} and {seen[-1]}")
    return violations


def around(inserts: Sequence[Insert], window: FaultWindow) -> list[Insert]:
    """Returns the inserts of a window in order, with the last one before it and the first one after it."""
    ordered = sorted(inserts, key=lambda insert: insert.acknowledged)
    first = sum(insert.acknowledged < window.start for insert in ordered)
    end = sum(insert.acknowledged <= window.end for insert in ordered)
    return ordered[max(first - 1, 0) : end + 1]


def has_promotion(inserts: Sequence[Insert]) -> bool:
    return len({(insert.node, insert.timeline) for insert in inserts}) > 1


def longest_gap(ordered: Sequence[Insert]) -> float:
    return max(later.acknowledged - earlier.acknowledged for earlier, later in pairwise(ordered))
