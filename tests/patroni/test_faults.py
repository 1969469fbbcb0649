"""The same faults on Patroni with Coterie and with etcd, side by side."""

from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from threading import Event

import pytest

from faults import FAULTS, Fault, Target, run_faults
from history import around, has_promotion, longest_gap, lost_rows, needless_failovers, overlapping_primaries
from nodes import log_directory
from stores import SIDECAR, coterie_store, etcd_store


def run_side_by_side(stores, faults, seed):
    cancelled = Event()

    def run(name):
        logs = log_directory(f"{name}-{len(faults)}-faults")
        with stores[name](logs) as store:
            return run_faults(store, faults, seed, logs, cancelled)

    with ThreadPoolExecutor() as threads:
        runs = {name: threads.submit(run, name) for name in stores}
        try:
            wait(runs.values(), return_when=FIRST_EXCEPTION)
        finally:
            cancelled.set()
    return {name: run.result() for name, run in runs.items()}


def cell(run, fault):
    seen = around(run.inserts, next(window for window in run.windows if window.name == str(fault)))
    outcome = ", failover" if seen[0].node != seen[-1].node else ", promoted again" if has_promotion(seen) else ""
    return f"{longest_gap(seen):.1f} s{outcome}"


def print_table(runs, faults):
    print(f"\nThe longest time without an acknowledged insert:\n\n| Fault | {' | '.join(runs)} |")
    print("|---" * (len(runs) + 1) + "|")
    for fault in faults:
        print(f"| {fault} | {' | '.join(cell(run, fault) for run in runs.values())} |")

    for name, run in runs.items():
        print(
            f"{name}: {len(run.inserts)} rows acknowledged, {len(lost_rows(run.inserts, run.stored))} lost,",
            f"{len(overlapping_primaries(run.inserts))} beside another primary,",
            f"{len(needless_failovers(run.inserts, run.windows))} promotions for the fault of one member",
        )


@pytest.mark.timeout(3_600)
def test_faults_lose_no_row_and_make_no_second_primary(pytestconfig, capsys):
    seed = pytestconfig.getoption("seed")
    stores, faults = {"coterie": coterie_store, "etcd": etcd_store}, FAULTS
    if pytestconfig.getoption("short"):
        del stores["etcd"]
        faults = [Fault("kill", Target.RAFT_LEADER), Fault("stop", Target.PRIMARY_PATRONI)]

    with capsys.disabled():
        print(f"\n{len(faults)} faults with seed {seed}, on {SIDECAR}")
        runs = run_side_by_side(stores, faults, seed)
        print_table(runs, faults)

    for name, run in runs.items():
        assert has_promotion(run.inserts), f"{name}: the faults had no effect"
        assert lost_rows(run.inserts, run.stored) == [], name
        assert overlapping_primaries(run.inserts) == [], name
    assert needless_failovers(runs["coterie"].inserts, runs["coterie"].windows) == []
