"""Replaces all replicas of each example application under load."""

import time

from load import Load
from pod import wait_until

BURST = 120


def stop(pod, load, *, sleeps_in_pre_stop):
    load.burst(BURST)
    if sleeps_in_pre_stop:
        pod.drain()
        load.burst(BURST)
    load.remove(pod)

    with pod.post_in_flight(*load.next_order()):
        pod.application.terminate()
        if not sleeps_in_pre_stop:
            pod.drain()
        wait_until(lambda: not pod.listens(), "the application has begun to stop")
    pod.stop_sidecar()


def test_a_rollout_fails_no_request_loses_no_task_and_halves_no_transaction(start_pod, framework, capsys):
    load = Load()
    # The oldest pod leads, so each stop is a leader's.
    old = [start_pod() for _ in range(3)]
    for pod in old:
        load.add(pod)

    began = time.monotonic()
    with load.running():
        for index, pod in enumerate(old):
            new = start_pod()
            load.add(new)
            stop(pod, load, sleeps_in_pre_stop=index == 1)
    seconds = time.monotonic() - began

    assert load.failures == []
    assert len(load.answered) == 2 * len(old)
    report = load.check_books(new)

    with capsys.disabled():
        print(f"\n{framework}: {seconds:.0f} s, {load.orders} requests, {len(load.failures)} failed, {report}")
