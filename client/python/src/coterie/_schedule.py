"""The schedules of a queue, and their conversion from the wire format."""

from dataclasses import dataclass
from typing import Literal

from coterie._types import limit_from_wire
from coterie.v1 import coterie_pb2 as v1

Missed = Literal["one", "none"]
"""How many tasks a schedule submits for all due times of an outage."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Schedule:
    """A schedule of a queue. `Queue.set_schedule` explains its settings."""

    name: str
    value: bytes
    cron: str
    """Empty if the schedule has an interval."""
    time_zone: str
    interval: float | None
    missed: Missed
    grace: float | None
    max_attempts: int
    priority: int
    retention: float | None
    hold: float | None
    next_due: float | None
    """The next due time, in Unix seconds; `None` if there is none."""
    last_due: float | None
    """The due time of the last task that it submitted, in Unix seconds; `None` before the first."""
    last_task: int | None
    """The ID of that task."""
    forbid_overlap: bool = False


def schedule_from_wire(schedule: v1.Schedule) -> Schedule:
    return Schedule(
        name=schedule.name,
        value=schedule.value,
        cron=schedule.cron,
        time_zone=schedule.time_zone,
        interval=limit_from_wire(schedule.interval_ms),
        missed="none" if schedule.missed == v1.MISSED_NONE else "one",
        grace=limit_from_wire(schedule.grace_ms),
        max_attempts=schedule.max_attempts,
        priority=schedule.priority,
        retention=limit_from_wire(schedule.retention_ms),
        hold=limit_from_wire(schedule.hold_ms),
        next_due=limit_from_wire(schedule.next_due_ms),
        last_due=limit_from_wire(schedule.last_due_ms),
        last_task=schedule.last_task or None,
        forbid_overlap=schedule.forbid_overlap,
    )
