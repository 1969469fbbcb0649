"""The checks that nothing grows. They judge each veteran by itself, over the last two thirds of a run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from checks import Violations, check
from journal import Event, History

MINUTES_MIN = 90
"""In a shorter run, caches still fill while the levels are measured."""
SAMPLES_MIN = 100
"""Of each third of the window, which has 240 in a run of 90 minutes."""
COMPACTIONS_MIN = 6
"""Two for each third of the window."""
TOLERANCES = {"memory": (1, 0.1), "files": (2, 0.1), "disk": (17, 0)}
"""By how much a floor may rise: MiB or files, or a part of the first floor. The log grows in segments of 16 MiB."""


@dataclass(frozen=True)
class Level:
    name: str
    resource: str
    thirds: list[list[Event]]

    def floors(self) -> list[float]:
        """A leak lifts the first quartile. A sawtooth does not, nor does the peak or the dip of a fault."""
        # No fault lowers disk use, and its quartile can move by two segments without a leak.
        share = 0 if self.resource == "disk" else 0.25
        return [sorted(each.value for each in third)[int(share * len(third))] for third in self.thirds if third]

    def __str__(self) -> str:
        return f"{self.resource} of {self.name}: " + ", ".join(f"{floor:.1f}" for floor in self.floors())


def seconds(history: History) -> float:
    return float(history["memory"][-1].at - history["start"][0].at)


def thirds(history: History, kind: str, name: str) -> list[list[Event]]:
    end, length = history["memory"][-1].at, seconds(history) * 2 / 9
    events = [event for event in history[kind] if event.name == name]
    return [[event for event in events if (end - event.at) // length == age] for age in (2, 1, 0)]


def levels(history: History) -> Iterator[Level]:
    for resource in TOLERANCES:
        # Only the first veteran, which is the member, has a disk.
        for name in history["start"][0].veterans[: 1 if resource == "disk" else None]:
            yield Level(name, resource, thirds(history, resource, name))


@check("memory", "start")
def memory_files_and_disk_are_level(history: History) -> Violations:
    for level in levels(history):
        floors, (amount, part) = level.floors(), TOLERANCES[level.resource]
        if min(map(len, level.thirds)) < SAMPLES_MIN:
            yield f"{level}, from too few samples"
        elif len({sample.pid for third in level.thirds for sample in third}) > 1:
            yield f"{level}, with a restart"
        elif floors[-1] - floors[0] > max(amount, part * floors[0]):
            yield f"{level}, which rises"


@check("storage", "memory", "start")
def snapshots_and_compaction_cycle(history: History) -> Violations:
    [start] = history["start"]
    samples = [sample for third in thirds(history, "storage", start.veterans[0]) for sample in third]
    for part in ("log", *start.tenants):
        if (count := len({sample.versions.get(part) for sample in samples}) - 1) < COMPACTIONS_MIN:
            yield f"`{part}` was compacted {count} times"


LEVEL_CHECKS = [memory_files_and_disk_are_level, snapshots_and_compaction_cycle]
