"""The checks of safety and progress. Each yields its violations, and may get the history of an unfinished run."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, pairwise

from history import FaultWindow, Insert, lost_rows, needless_failovers, overlapping_primaries

from journal import Event, History, grouped

Violations = Iterator[str]

OUTAGE_ERRORS = {
    *("deadline_exceeded", "disconnected", "no_quorum", "shutting_down", "unknown", "unreachable"),
    *("member_unknown", "not_leader", "session_unknown", "stale_term", "token_unknown", "waiting_for_management_group"),
}
"""What a call may return when its sidecar or the quorum is gone, or its claim is lost."""


@dataclass(frozen=True)
class Check:
    evidence: tuple[str, ...]
    """The kinds of events without which the check would pass for lack of anything to judge."""
    find: Callable[[History], Violations]

    def __call__(self, history: History) -> list[str]:
        missing = [f"the history has no `{kind}`" for kind in self.evidence if not history[kind]]
        return missing or list(self.find(history))


def check(*evidence: str) -> Callable[[Callable[[History], Violations]], Check]:
    return partial(Check, evidence)


def highest_before(events: list[Event], field: str) -> Callable[[float], int]:
    times = [event.at for event in events]
    highest = list(accumulate((getattr(event, field) for event in events), max, initial=0))
    return lambda time: highest[bisect_left(times, time)]


def excuses_at(history: History, time: float) -> list[Event]:
    since = max((recovery.at for recovery in history["recovery"] if recovery.at < time), default=-math.inf)
    return [excuse for excuse in history["excuse"] if since < excuse.at <= time]


def is_excused(history: History, event: Event, activity: str) -> bool:
    """A victim that returns takes shards from the other pods of its tenant."""
    excuses = excuses_at(history, event.at)
    is_rebalanced = activity.startswith("shard") and any(event.tenant in excuse.tenants for excuse in excuses)
    return is_rebalanced or any(event.pod in excuse.pods for excuse in excuses)


def inserts(history: History) -> list[Insert]:
    return [Insert(**fields) for batch in history["inserts"] for fields in batch.inserts]


@check("held", "grant")
def a_claim_has_one_holder(history: History) -> Violations:
    for grants in grouped(history["grant"], "tenant", "claim", "token").values():
        if len({grant.pod for grant in grants}) > 1:
            yield f"two pods have one token: {grants}"

    highest = {key: highest_before(each, "token") for key, each in grouped(history["grant"], "tenant", "claim").items()}
    for held in history["held"]:
        if (token := highest[held.tenant, held.claim](held.sent)) > held.token:
            yield f"{held} follows the grant of token {token}"


@check("write", "fenced")
def fences_reject_former_holders(history: History) -> Violations:
    for writes in grouped(history["write"], "tenant", "claim").values():
        for earlier, later in pairwise(sorted(writes, key=lambda write: write.sum)):
            if later.token < earlier.token or later.sum == earlier.sum:
                yield f"{later} was accepted after {earlier}"


@check("increment")
def increments_apply_once_and_in_order(history: History) -> Violations:
    for increments in grouped(history["increment"], "tenant").values():
        highest, seen = highest_before(increments, "sum"), set()
        for each in increments:
            if each.sum in seen or each.sum <= highest(each.sent):
                yield f"{each} misses an earlier increment"
            if each.sum > each.possible:
                yield f"{each} counts more increments than were sent"
            seen.add(each.sum)


@check("watched")
def watches_deliver_each_change_once(history: History) -> Violations:
    return (str(event) for event in history["watched"] if event.sum != event.previous + 1)


@check("delivery", "accepted", "reply")
def sequences_run_whole_and_in_order(history: History) -> Violations:
    for deliveries in grouped(history["delivery"], "sequence").values():
        for earlier, later in pairwise(sorted(deliveries, key=lambda delivery: delivery.token)):
            if later.number < earlier.number or later.token == earlier.token:
                yield f"{later} follows {earlier}"

    delivered = grouped(history["delivery"], "tenant", "sequence", "number")
    # The tasks of the last minute may still be waiting.
    settled = history["accepted"][-1].at - 60
    for task in history["accepted"]:
        if task.at < settled and (task.tenant, task.sequence, task.number) not in delivered:
            yield f"{task} was never delivered"
    yield from (f"{each} is another task's" for each in history["reply"] if each.reply != str(each.number))


@check("grant", "recovery")
def only_victims_lose_claims(history: History) -> Violations:
    for loss in (loss for loss in history["loss"] if loss.at > history["recovery"][0].start):
        if not is_excused(history, loss, loss.claim):
            yield str(loss)


@check("increment", "recovery")
def only_victims_get_errors(history: History) -> Violations:
    for error in (error for error in history["error"] if error.at > history["recovery"][0].start):
        if error.code not in OUTAGE_ERRORS or not is_excused(history, error, error.activity):
            yield str(error)


@check("burst")
def bursts_are_served(history: History) -> Violations:
    return (str(burst) for burst in history["burst"] if set(burst.outcomes) != {burst.expected})


@check("rows", "inserts")
def postgres_loses_no_row(history: History) -> Violations:
    stored: set[int] = set()
    for rows in history["rows"]:
        stored.update(rows.added)
        stored.difference_update(rows.removed)
    yield from lost_rows([each for each in inserts(history) if each.acknowledged < history["rows"][-1].sent], stored)


@check("inserts")
def postgres_has_one_primary(history: History) -> Violations:
    yield from overlapping_primaries(inserts(history))


@check("recovery", "inserts")
def postgres_fails_over_only_for_cause(history: History) -> Violations:
    windows = [
        FaultWindow(each.name, each.start, each.end, any(excuse.postgres for excuse in excuses_at(history, each.at)))
        for each in history["recovery"]
        if each.at < history["inserts"][-1].at
    ]
    yield from needless_failovers(inserts(history), windows)


@check("effect")
def faults_take_effect(history: History) -> Violations:
    return (str(effect) for effect in history["effect"] if not effect.proof)


@check("recovery")
def all_work_after_each_fault(history: History) -> Violations:
    return (str(recovery) for recovery in history["recovery"] if recovery.stalled)


@check("exit", "log")
def no_process_exits_or_panics(history: History) -> Violations:
    yield from (str(event) for event in history["exit"] if event.code != event.expected)
    yield from (f"{log.name}: {line}" for log in history["log"] for line in log.panics)


CHECKS = [value for value in dict(globals()).values() if isinstance(value, Check)]
