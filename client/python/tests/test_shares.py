"""Semaphores and read-write locks."""

from __future__ import annotations

import asyncio

import pytest
from support import FaultProxy, until_waiting
from test_cancellation import cancel_at_many_moments, stay_in

from coterie import Client, Error, retry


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


async def test_permits_that_would_mean_the_whole_lock_or_never_fit_are_rejected(
    clients: list[Client], name: str
) -> None:
    with pytest.raises(Error, match="invalid_argument: of"):
        clients[0].semaphore(name, 0)
    for permits in (0, 3):
        with pytest.raises(Error, match="invalid_argument: permits"):
            await stay_in(clients[0].semaphore(name, 2).acquire(permits))


async def test_readers_share_and_do_not_overtake_a_writer(clients: list[Client], name: str) -> None:
    one, two = clients[0].read_write_lock(name), clients[1].read_write_lock(name)

    async def write() -> None:
        async with two.write() as held:
            assert held.fence().token == (await one.get()).token

    async with one.read(), two.read(wait=0):
        writing = asyncio.create_task(write())
        await until_waiting(clients[0].lock(name), 1)
        with pytest.raises(Error, match="lock_held"):
            await stay_in(one.read(wait=0))
    await writing


async def test_a_share_learns_of_its_loss(clients: list[Client], proxy: FaultProxy, name: str) -> None:
    async with Client(proxy.endpoint, timeout=2) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.semaphore(name, 1).acquire(ttl=1) as share:
                proxy.cut()
                async with clients[1].semaphore(name, 1):
                    assert not share.is_held()
                await share.lost()
                proxy.restore()
                await retry(client.locks)


async def test_cancelled_acquires_leave_no_share(clients: list[Client], name: str) -> None:
    await cancel_at_many_moments(lambda: clients[0].semaphore(name, 2).acquire(ttl=3_600))
    async with clients[0].lock(name).acquire(wait=20):
        pass
