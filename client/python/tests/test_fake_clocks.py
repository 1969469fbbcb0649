"""The SDK keeps real time while an application's test fakes the clock."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from freezegun import freeze_time
from time_machine import travel

from coterie import Client, Error, sync
from coterie.testing import Sidecar

FakeClock = Callable[[datetime], AbstractContextManager[Any]]

PAST, FUTURE = datetime(2001, 1, 1, tzinfo=UTC), datetime(2101, 1, 1, tzinfo=UTC)
TTL = 2

pytestmark = [
    pytest.mark.usefixtures("programs_in_path"),
    pytest.mark.parametrize("fake", [freeze_time, partial(travel, tick=False)], ids=["freezegun", "time-machine"]),
]


def test_writes_succeed_under_a_fake_clock_and_after_it(endpoints: list[str], name: str, fake: FakeClock) -> None:
    counter = sync.Client(endpoints[0]).map(name).counter("writes")
    for moment in (PAST, FUTURE):
        with fake(moment):
            counter.add()
    assert counter.add() == 3


def test_a_blocking_client_renews_its_lock(endpoints: list[str], name: str, fake: FakeClock) -> None:
    lock = sync.Client(endpoints[0]).lock(name)
    with fake(PAST) as clock, lock.acquire(ttl=TTL) as guard:
        clock.move_to(FUTURE)
        with pytest.raises(Error, match="lock_held"), lock.acquire(wait=TTL + 0.5):
            pass
        assert guard.is_held()


async def test_the_applications_loop_renews_its_lock(coterie_sidecar: Sidecar, fake: FakeClock) -> None:
    lock = Client.from_env().lock("ledger")
    with fake(PAST) as clock:
        async with lock.acquire(ttl=TTL) as guard:
            clock.move_to(FUTURE)
            with pytest.raises(Error, match="lock_held"):
                async with lock.acquire(wait=TTL + 0.5):
                    pass
            assert guard.is_held()


def test_a_call_without_a_sidecar_ends(tmp_path: Path, fake: FakeClock) -> None:
    with fake(PAST), pytest.raises(Error, match="unreachable"):
        sync.Client(f"unix:{tmp_path}/no.sock", timeout=0.1).groups()
