"""Steps the wall clock of each example application under load."""

import platform
import time
from contextlib import closing
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection
from pathlib import Path

from coterie import sync

from load import Load
from pod import HOST, PATIENCE, wait_until

HOUR = 3_600
FAKETIME = Path(f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1")


def hours_ahead(pod):
    with closing(HTTPConnection(HOST, pod.port, timeout=PATIENCE)) as connection:
        connection.request("GET", "/healthz")
        date = parsedate_to_datetime(connection.getresponse().headers["Date"])
    return round((date.timestamp() - time.time()) / HOUR)


def test_a_wrong_clock_fails_no_request_and_costs_no_leadership(start_pod, tmp_path):
    assert FAKETIME.exists(), "libfaketime is missing: sudo apt-get install --no-install-recommends libfaketime"
    clock = tmp_path / "clock"

    def set_clock(hours):
        (tmp_path / "next").write_text(f"{hours:+}h")
        (tmp_path / "next").replace(clock)

    set_clock(hours=-3)
    pod = start_pod(
        LD_PRELOAD=str(FAKETIME),
        FAKETIME_TIMESTAMP_FILE=str(clock),
        FAKETIME_NO_CACHE="1",
        FAKETIME_DONT_FAKE_MONOTONIC="1",
        FAKETIME_FORCE_MONOTONIC_FIX="0",
    )
    load = Load()
    load.add(pod)

    with sync.Client(pod.sidecar["api"]) as client:
        group = client.group("billing")
        wait_until(lambda: client.groups() and group.get().leader, "the pod leads")
        before = group.get()

        with load.running():
            for hours in (-3, 5, -24, 0):
                set_clock(hours)
                wait_until(lambda hours=hours: hours_ahead(pod) == hours, "the application's clock has stepped")
                load.burst(60)

        assert load.failures == []
        load.check_books(pod)
        assert (group.get().leader, group.get().term) == (before.leader, before.term)
