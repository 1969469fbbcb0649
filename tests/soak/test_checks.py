"""Every check passes on a sound history, and fails on a forged one and on an empty one."""

from collections import defaultdict

import pytest

import checks
import levels
from journal import FILE, Event, Journal, read
from plots import gaps

ALL = checks.CHECKS + levels.LEVEL_CHECKS
HOUR = 3_600


def insert(row, at, node="a", timeline=1):
    return {"row": row, "node": node, "timeline": timeline, "sent": at - 0.1, "acknowledged": at}


@pytest.fixture
def history():
    """A member fails from 10 to 20 s, and the pod `go` and the primary from 30 to 40 s."""
    events = defaultdict(list)

    def add(kind, at, **fields):
        events[kind].append(Event(**{"kind": kind, "at": at, "tenant": "shop", "pod": "go", **fields}))

    add("start", 0, veterans=["member", "worker"], tenants=["shop"])
    add("exit", 11, code=-9, expected=-9)
    add("log", 0, name="member.log", panics=[])
    add("effect", 15, proof="it was unreachable")
    add("recovery", 20, name="kill member", start=10, end=19, stalled=[])
    add("excuse", 30, pods=["go"], tenants=["shop"], postgres=True)
    add("loss", 31, claim="leader")
    add("loss", 38, claim="shard-1", pod="java")
    add("error", 31, activity="count", code="unreachable")
    add("error", 38, activity="shard-1", code="stale_term", pod="java")
    add("recovery", 40, name="kill pod", start=30, end=39, stalled=[])

    for number, at, pod in [(1, 1, "go"), (2, 35, "java")]:
        add("grant", at, pod=pod, claim="leader", token=number)
        add("held", at + 2, pod=pod, claim="leader", token=number, sent=at + 1)
        add("write", at + 3, pod=pod, claim="leader", token=number, sum=number)
        add("increment", at + 1, sent=at, sum=number, possible=number)
        add("watched", at, previous=number - 1, sum=number)
        add("accepted", at * 10, sequence="s", number=number)
        add("delivery", at * 10, sequence="s", number=number, token=number)
        add("reply", at * 10, number=number, reply=str(number))
    add("delivery", 29, sequence="redelivered", number=3, token=3)
    add("delivery", 36, sequence="redelivered", number=3, token=4, pod="java")
    add("fenced", 39)
    add("burst", 45, expected="ok", outcomes={"ok": 1_000})

    for each in [insert(1, 5), insert(2, 25), insert(3, 45, "b", 2)]:
        add("inserts", each["acknowledged"], inserts=[each])
    add("rows", 51, sent=50, added=[1, 2, 3], removed=[])

    for at in range(0, 90 * 60, 5):
        sawtooth, warmth = at % 420 / 420, min(at / 1_500, 1)
        add("disk", at, name="member", pid=1, value=48 + 16 * int(5 * sawtooth))
        add("storage", at, name="member", versions={"log": at // 420, "shop": at // 420})
        for name in ("member", "worker"):
            add("memory", at, name=name, pid=1, value=20 * warmth + 15 * sawtooth)
            add("files", at, name=name, pid=1, value=500 if at > 85 * 60 else 20)
    return events


# For each check: the kind and the index of an event, and its forged fields.
FORGERIES = {
    checks.a_claim_has_one_holder: [("grant", 1, {"token": 1}), ("held", 0, {"sent": 36})],
    checks.fences_reject_former_holders: [("write", 0, {"sum": 3}), ("write", 1, {"sum": 1})],
    checks.increments_apply_once_and_in_order: [
        ("increment", 1, {"sum": 1, "sent": 0}),
        ("increment", 1, {"sum": 3}),
        ("increment", 0, {"sum": 3, "possible": 3}),
    ],
    checks.every_sum_has_its_own_increment: [("increment", 1, {"sum": 3, "possible": 9, "sent": 24, "at": 25})],
    checks.watches_deliver_each_change_once: [
        ("watched", 1, {"sum": 1}),
        ("watched", 1, {"sum": 3}),
        ("watched", 1, {"at": 34}),
        ("watched", 1, {"previous": 5, "sum": 6, "at": 45}),
    ],
    checks.only_tasks_of_victims_run_again: [("delivery", 2, {"pod": "rust"}), ("delivery", 3, {"at": 45})],
    checks.every_worker_gets_to_lead: [("recovery", 1, {"at": 320})],
    checks.sequences_run_whole_and_in_order: [
        ("delivery", 0, {"token": 3}),
        ("delivery", 0, {"token": 2}),
        ("delivery", 0, {"tenant": "billing"}),
        ("delivery", 2, {"sequence": "s", "number": 0, "token": 0}),
        ("accepted", 0, {"number": 0}),
        ("reply", 0, {"reply": "2"}),
    ],
    checks.only_victims_lose_claims: [
        ("loss", 0, {"at": 12}),
        ("loss", 0, {"at": 41}),
        ("loss", 0, {"pod": "java"}),
        ("loss", 1, {"tenant": "billing"}),
    ],
    checks.only_victims_get_errors: [
        ("error", 0, {"at": 12}),
        ("error", 0, {"code": "internal"}),
        ("error", 1, {"code": "no_quorum"}),
    ],
    checks.bursts_are_served: [("burst", 0, {"outcomes": {"ok": 999, "no_quorum": 1}})],
    checks.postgres_loses_no_row: [("rows", 0, {"added": [1, 3]}), ("rows", 0, {"removed": [1]})],
    checks.postgres_has_one_primary: [("inserts", 1, {"inserts": [insert(2, 46)]})],
    checks.postgres_fails_over_only_for_cause: [
        ("inserts", 1, {"inserts": [insert(2, 25, "b", 2)]}),
        ("excuse", 0, {"postgres": False}),
    ],
    checks.faults_take_effect: [("effect", 0, {"proof": ""})],
    checks.all_work_after_each_fault: [("recovery", 1, {"stalled": ["go: watch"]})],
    checks.no_process_exits_or_panics: [("exit", 0, {"code": 0, "expected": None}), ("log", 0, {"panics": ["here"]})],
    levels.memory_files_and_disk_are_level: [("memory", -1, {"pid": 2}), ("start", 0, {"veterans": ["unsampled"]})],
    levels.snapshots_and_compaction_cycle: [("start", 0, {"tenants": ["shop", "without-snapshots"]})],
}


@pytest.mark.parametrize("check", ALL, ids=lambda check: check.find.__name__)
def test_a_check_passes_only_on_the_sound_history(check, history):
    assert check(history) == []
    assert check(defaultdict(list))

    for kind, index, fields in FORGERIES[check]:
        forged = list(history[kind])
        forged[index] = Event(**vars(forged[index]) | fields)
        assert check(history | {kind: forged}), forged[index]


@pytest.mark.parametrize(
    ("resource", "name", "per_hour"),
    [("memory", "member", 5), ("memory", "worker", 5), ("files", "worker", 4), ("disk", "member", 30)],
)
def test_a_slow_leak_of_one_process_shows_under_a_sawtooth(history, resource, name, per_hour):
    for sample in history[resource]:
        if sample.name == name:
            sample.value += per_hour * sample.at / HOUR
    [violation] = levels.memory_files_and_disk_are_level(history)
    assert violation.startswith(f"{resource} of {name}") and violation.endswith("rises")


def test_a_log_that_stays_long_between_compactions_is_level(history):
    for sample in history["disk"]:
        if sample.at > HOUR and sample.value > 48:
            sample.value = 112
    assert levels.memory_files_and_disk_are_level(history) == []


@pytest.mark.parametrize(
    ("fault", "code", "skips_at", "violations"),
    [
        ("kill sidecar", "unknown", [33], 0),
        ("kill application", "unreachable", [33], 0),
        ("kill sidecar", "unreachable", [33], 1),
        ("kill sidecar", "unknown", [33, 35], 1),
        ("kill sidecar", "unknown", [25], 1),
        ("kill sidecar", "unknown", [45], 1),
    ],
)
def test_an_unanswered_increment_explains_one_sum_during_its_fault(history, fault, code, skips_at, violations):
    history["recovery"][1].name, history["error"][0].code = fault, code
    history["recovery"].append(Event(name="backup", start=50, at=60))
    history["increment"] = [
        Event(tenant="shop", pod="go", sent=at - 0.1, at=at, sum=at + sum(skip <= at for skip in skips_at))
        for at in range(1, 50)
    ]
    assert len(checks.every_sum_has_its_own_increment(history)) == violations


def test_an_outage_that_never_ends_is_plotted():
    assert gaps([1, 2], end=60) == [(1, 1), (2, 58)]


def test_warnings_are_read_without_their_fields(tmp_path):
    Journal(tmp_path).close()
    (tmp_path / "logs").mkdir()
    lines = ["00Z  INFO a::b: started", "01Z  WARN a::b: member is slow part=link delay_ms=5", "02Z ERROR a: disk full"]
    (tmp_path / "logs/member.log").write_text("\n".join(lines))

    assert read(tmp_path)["log"][0].warnings == ["WARN member is slow", "ERROR disk full"]


def test_the_folder_of_a_killed_run_is_read_with_its_panics(tmp_path):
    Journal(tmp_path).record("exit", code=0, expected=0)
    with (tmp_path / FILE).open("a") as file:
        file.write('{"kind": "ex')
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/member.log").write_text("started\nthread 'main' panicked at a.rs\n")

    assert checks.no_process_exits_or_panics(read(tmp_path)) == ["member.log: thread 'main' panicked at a.rs"]
