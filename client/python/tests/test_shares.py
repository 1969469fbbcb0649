"""Semaphores and read-write locks."""

from __future__ import annotations

import pytest
from test_cancellation import cancel_at_many_moments, stay_in

from coterie import Client, Error


async def test_a_semaphore_grants_its_permits_and_renews_them(clients: list[Client], name: str) -> None:
    one, two = clients[0].semaphore(name, 3), clients[1].semaphore(name, 3)
    async with one.acquire(2, ttl=2) as first, two as second:
        info = await one.get()
        assert (info.token, info.shares, info.permits) == (None, 2, 3)
        with pytest.raises(Error, match="lock_held"):
            await stay_in(two.acquire(wait=2.5))
        assert first.is_held() and second.is_held()
        assert not hasattr(first, "token") and not hasattr(first, "fence")
    assert not first.is_held()
    assert (await one.get()).shares == 0


async def test_cancelled_acquires_leave_no_share(clients: list[Client], name: str) -> None:
    await cancel_at_many_moments(lambda: clients[0].semaphore(name, 2).acquire(ttl=3_600))
    async with clients[0].lock(name).acquire(wait=20):
        pass
