"""Mutual exclusion, fencing tokens and leases of locks."""

from __future__ import annotations

import asyncio
import gc
import socket
from typing import Any

import pytest
from proxy import Proxy
from support import until_waiting

from coterie import Client, Error, Fence, Token, sync
from coterie._connection import Connection


async def test_a_lost_lock_is_reported_while_the_sidecar_is_unreachable(proxy: Proxy, name: str) -> None:
    async with Client(proxy.endpoint, timeout=1) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.lock(name).acquire(ttl=1) as guard:
                proxy.cut()
                await guard.lost()


async def test_tasks_share_one_handle_as_a_context(clients: list[Client], name: str) -> None:
    lock = clients[0].lock(name)

    async def hold() -> None:
        async with lock as held:
            assert (await lock.get()).token == held.token
            assert held.fence() == Fence(lock=name, token=held.token)

    await asyncio.gather(hold(), hold(), hold())
    assert (await lock.get()).token is None


async def test_a_waiter_keeps_its_position_beyond_the_longest_call_timeout(
    clients: list[Client], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coterie._lock.TIMEOUT_MAX", 0.2)
    lock = clients[0].lock(name)
    async with lock:
        first = asyncio.create_task(first_token(clients[1], name))
        await until_waiting(lock, 1)
        monkeypatch.undo()
        second = asyncio.create_task(first_token(clients[2], name))
        await until_waiting(lock, 2)
        assert not (await asyncio.wait([first], timeout=0.5))[0]
    assert await first < await second


async def first_token(client: Client, name: str) -> Token:
    async with client.lock(name).acquire() as held:
        return held.token


async def test_a_renewal_that_a_release_overtakes_does_not_bring_the_lock_back(
    clients: list[Client], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with clients[0].lock(name) as held:
        read = Connection.read

        async def release_before_the_response(*arguments: Any, **options: Any) -> Any:
            monkeypatch.undo()
            response = await read(*arguments, **options)
            await held.release()
            return response

        monkeypatch.setattr(Connection, "read", release_before_the_response)
        await held.renew()
        assert not held.is_held()


async def test_a_lock_that_is_released_early_is_not_reported_lost(clients: list[Client], name: str) -> None:
    async with clients[0].lock(name) as held:
        await held.release()
        assert await first_token(clients[1], name) > held.token


async def test_a_broken_connection_frees_a_lock_at_once_and_its_holder_knows(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    async with Client(proxy.endpoint) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.lock(name).acquire(ttl=3_600) as held:
                proxy.reset()
                await held.lost()
                assert await first_token(clients[1], name) > held.token


async def test_a_holder_that_blocks_its_loop_sees_a_broken_connection(clients: list[Client], name: str) -> None:
    async with Client(clients[0].endpoint) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.lock(name).acquire(ttl=3_600) as held:
                assert held.is_held()
                transport = client._connection.link().channel()._transport
                assert transport._socket is not None
                transport._socket.shutdown(socket.SHUT_RDWR)
                assert not held.is_held()


async def test_an_acquire_without_a_block_cannot_pass_for_success(name: str) -> None:
    client, blocking = Client(), sync.Client()
    for block in (
        client.lock(name).acquire(wait=0),
        client.semaphore(name, 1).acquire(wait=0),
        client.read_write_lock(name).read(wait=0),
        client.group(name).join(),
        blocking.lock(name).acquire(wait=0),
        blocking.read_write_lock(name).write(wait=0),
    ):
        with pytest.raises(TypeError, match="does nothing by itself"):
            bool(block)
    with pytest.warns(RuntimeWarning, match=r"Lock.acquire\(\) does nothing by itself"):
        blocking.lock(name).acquire()


async def test_an_acquire_decorates_a_function_for_each_of_its_calls(clients: list[Client], name: str) -> None:
    lock = clients[0].lock(name)

    @lock.acquire()
    async def holder() -> int:
        return (await lock.get()).token or 0

    assert 0 < await holder() < await holder()


@pytest.mark.timeout(180)  # each waiter takes its turn
async def test_more_tasks_wait_than_the_queue_of_a_lock_holds(endpoints: list[str], name: str) -> None:
    async def take() -> None:
        async with lock.acquire(ttl=60):
            pass

    async with Client(endpoints[0], timeout=30) as client, asyncio.TaskGroup() as waiters:
        lock = client.lock(name)
        async with lock.acquire(ttl=60):
            for _ in range(1_020):
                waiters.create_task(take())
            await until_waiting(lock, 1_000)
            with pytest.raises(Error, match="lock_held"):
                async with lock.acquire(wait=1):
                    pass


@pytest.mark.parametrize("code", ["unreachable", "unknown"])
async def test_a_limited_wait_does_not_add_the_clients_timeout(proxy: Proxy, name: str, code: str) -> None:
    async with Client(proxy.endpoint, timeout=60 if code == "unreachable" else 12) as client, asyncio.timeout(11):
        if code == "unreachable":
            proxy.cut()
        else:
            await client.lock(name).get()
            proxy.hold_responses()

        with pytest.raises(Error, match=code):
            async with client.lock(name).acquire(wait=0.1):
                pass
        proxy.cut()


async def test_a_block_that_nobody_can_leave_gives_its_lock_up(clients: list[Client], name: str) -> None:
    await clients[0].lock(name).acquire(ttl=3_600).__aenter__()
    gc.collect()
    async with clients[1].lock(name).acquire(wait=20) as successor:
        assert successor.is_held()


async def test_closing_many_watches_with_unread_events_keeps_a_lock(clients: list[Client], name: str) -> None:
    entries, writer = clients[0].map(name), sync.Client(clients[0].endpoint).map(name)
    watches = [entries.watch() for _ in range(100)]
    await asyncio.gather(*map(anext, watches))

    async with clients[0].lock(name).acquire(ttl=60) as guard:
        # These calls block the loop, so the events stay in the socket.
        for _ in range(25):
            writer.put("key", "")
        for watch in watches:
            await watch.aclose()
        await entries.get("key")
        assert guard.is_held()
