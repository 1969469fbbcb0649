"""Steps the wall clock of each example application under load."""

import time
from contextlib import closing
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection

from coterie import sync
from fake_clock import FakeClock

from load import Load
from pod import HOST, PATIENCE, wait_until

HOUR = 3_600


def hours_ahead(pod):
    with closing(HTTPConnection(HOST, pod.port, timeout=PATIENCE)) as connection:
        connection.request("GET", "/healthz")
        date = parsedate_to_datetime(connection.getresponse().headers["Date"])
    return round((date.timestamp() - time.time()) / HOUR)


def test_a_wrong_clock_fails_no_request_and_costs_no_leadership(start_pod, tmp_path):
    clock = FakeClock(tmp_path, hours=-3)
    pod = start_pod(**clock.variables)
    load = Load()
    load.add(pod)

    with sync.Client(pod.sidecar["api"]) as client:
        group = client.group("billing")
        wait_until(lambda: client.groups() and group.get().leader, "the pod leads")
        before = group.get()

        with load.running():
            for hours in (-3, 5, -24, 0):
                clock.set(hours=hours)
                wait_until(lambda hours=hours: hours_ahead(pod) == hours, "the application's clock has stepped")
                load.burst(60)

        assert load.failures == []
        load.check_books(pod)
        assert (group.get().leader, group.get().term) == (before.leader, before.term)
