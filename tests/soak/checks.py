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
REJECTIONS = {"no_quorum", "overloaded", "shutting_down", "unreachable", "waiting_for_management_group"}
"""The errors which promise that a write was not applied."""
STOPPING_FAULTS = {"upgrade", "roll pods", "kill application"}
"""These end their victims' applications, whose calls in flight then have neither an answer nor an error."""
FAULTS_PER_RESYNC = 4
"""A burst or a snapshot may cause a `resync`. A watch that cannot resume has one after nearly every fault."""
TURN_SECONDS_MAX = 300
"""A worker that waits longer for the leadership hangs. Its turn comes twice a minute."""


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


def highest_before(events: list[Event], field: str) -> Callable[[float], float]:
    times = [event.at for event in events]
    highest = list(accumulate((getattr(event, field) for event in events), max, initial=0))
    return lambda time: highest[bisect_left(times, time)]


def excuses_at(history: History, time: float) -> list[Event]:
    since = max((recovery.at for recovery in history["recovery"] if recovery.at < time), default=-math.inf)
    return [excuse for excuse in history["excuse"] if since < excuse.at <= time]


def is_victim(history: History, pod: str, time: float) -> bool:
    return any(pod in excuse.pods for excuse in excuses_at(history, time))


def is_rebalanced(history: History, event: Event, claim: str) -> bool:
    """A victim that returns takes shards from the other pods of its tenant."""
    return claim.startswith("shard") and any(event.tenant in each.tenants for each in excuses_at(history, event.at))


def unanswered_increments(history: History, increments: list[Event]) -> list[tuple[float, float]]:
    """Returns from when to when each may have applied, ordered by the end. A worker has one increment in flight."""
    errors = [error for error in history["error"] if error.activity == "count" and error.code not in REJECTIONS]
    abandoned = [(error.at, error.pod) for error in errors]
    for recovery in (each for each in history["recovery"] if each.name in STOPPING_FAULTS):
        abandoned += [(excuse.at, pod) for excuse in excuses_at(history, recovery.at) for pod in excuse.pods]

    last_answer = {pod: highest_before(each, "at") for (pod,), each in grouped(increments, "pod").items()}
    return [
        (last_answer[pod](time), next((each.at for each in history["recovery"] if each.at > time), math.inf))
        for time, pod in sorted(abandoned)
        if pod in last_answer
    ]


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


@check("increment", "recovery")
def every_sum_has_its_own_increment(history: History) -> Violations:
    """The bound `possible` is not enough: each increment that an outage loses would hide a later duplicate."""
    for increments in grouped(history["increment"], "tenant").values():
        unanswered = unanswered_increments(history, increments)
        for earlier, later in pairwise(sorted(increments, key=lambda increment: increment.sum)):
            # The answers with later sums may still be on their way.
            if later.at > history["recovery"][-1].start:
                break
            for skipped in range(earlier.sum + 1, later.sum):
                causes = [(start, end) for start, end in unanswered if start < later.at and earlier.sent < end]
                if not causes:
                    yield f"no increment explains the sum {skipped} before {later}"
                    break
                unanswered.remove(causes[0])


@check("watched")
def watches_deliver_each_change_once(history: History) -> Violations:
    sent = {(each.tenant, each.sum): each.sent for each in history["increment"]}
    for event in history["watched"]:
        if event.sum != event.previous + 1:
            yield str(event)
        elif event.at < sent.get((event.tenant, event.sum), -math.inf):
            yield f"{event} precedes its increment"

    for (pod,), events in grouped(history["watched"], "pod").items():
        resyncs = [later for earlier, later in pairwise(events) if later.previous != earlier.sum]
        count = sum(not is_victim(history, pod, resync.at) for resync in resyncs)
        if count > len(history["recovery"]) / FAULTS_PER_RESYNC:
            yield f"{pod} got a resync in place of changes {count} times"


@check("delivery", "accepted", "reply")
def sequences_run_whole_and_in_order(history: History) -> Violations:
    for deliveries in grouped(history["delivery"], "sequence").values():
        for earlier, later in pairwise(sorted(deliveries, key=lambda delivery: delivery.token)):
            if later.number < earlier.number or later.token == earlier.token:
                yield f"{later} follows {earlier}"

        # A paused worker reports its delivery late, so only a task's first delivery shows the order in time.
        numbers = list(dict.fromkeys(delivery.number for delivery in deliveries))
        if numbers != sorted(numbers):
            yield f"the tasks started out of order: {deliveries}"

    delivered = grouped(history["delivery"], "tenant", "sequence", "number")
    # The tasks of the last minute may still be waiting.
    settled = history["accepted"][-1].at - 60
    for task in history["accepted"]:
        if task.at < settled and (task.tenant, task.sequence, task.number) not in delivered:
            yield f"{task} was never delivered"
    yield from (f"{each} is another task's" for each in history["reply"] if each.reply != str(each.number))


@check("delivery")
def only_tasks_of_victims_run_again(history: History) -> Violations:
    for deliveries in grouped(history["delivery"], "sequence", "number").values():
        for earlier, later in pairwise(sorted(deliveries, key=lambda delivery: delivery.token)):
            if not any(is_victim(history, earlier.pod, time) for time in (earlier.at, later.at)):
                yield f"{later} repeats {earlier}"


@check("grant", "recovery")
def only_victims_lose_claims(history: History) -> Violations:
    for loss in (loss for loss in history["loss"] if loss.at > history["recovery"][0].start):
        if not is_victim(history, loss.pod, loss.at) and not is_rebalanced(history, loss, loss.claim):
            yield str(loss)


@check("increment", "recovery")
def only_victims_get_errors(history: History) -> Violations:
    for error in (error for error in history["error"] if error.at > history["recovery"][0].start):
        is_outage = error.code in OUTAGE_ERRORS and is_victim(history, error.pod, error.at)
        is_fenced = error.code == "stale_term" and is_rebalanced(history, error, error.activity)
        if not is_outage and not is_fenced:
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


@check("grant", "recovery")
def every_worker_gets_to_lead(history: History) -> Violations:
    """A recovery needs only one leader in each tenant, and the wait for the leadership has no timeout."""
    start, end = history["recovery"][0].start, history["recovery"][-1].at
    for (pod,), grants in grouped(history["grant"], "pod").items():
        turns = [grant.at for grant in grants if grant.claim == "leader"]
        for earlier, later in pairwise([start, *turns, end]):
            if later - earlier > TURN_SECONDS_MAX:
                yield f"{pod} did not lead from {earlier:.0f} to {later:.0f}"


@check("exit", "log")
def no_process_exits_or_panics(history: History) -> Violations:
    yield from (str(event) for event in history["exit"] if event.code != event.expected)
    yield from (f"{log.name}: {line}" for log in history["log"] for line in log.panics)


CHECKS = [value for value in dict(globals()).values() if isinstance(value, Check)]
