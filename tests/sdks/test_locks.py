"""Locks, semaphores and read-write locks. test_outages.py has their leases."""

from __future__ import annotations

import asyncio

import pytest

from languages import LANGUAGES
from protocol import PATIENCE, Failure, Like, fails, until
from sdk import Client
from world import World

BATCH = 50
LOCK_WAITERS_MAX = 1_000
MINUTE_MS = 60_000


async def test_tokens_increase_from_holder_to_holder(here: Client, there: Client, name: str) -> None:
    tokens = []

    async def hold(client: Client) -> None:
        for _ in range(3):
            guard = await client.lock(name).acquire()
            tokens.append(guard["token"])
            assert await guard.is_held()
            assert await client.lock(name).get() == Like(token=guard["token"])
            await guard.release()
            assert not await guard.is_held()

    await asyncio.gather(hold(here), hold(here), hold(there))
    assert tokens == sorted(set(tokens))
    assert await here.lock(name).get() == Like(token=0, waiting=0)


async def test_a_bounded_wait_fails_while_the_lock_is_held(here: Client, there: Client, name: str) -> None:
    guard = await here.lock(name).acquire()
    for wait_ms in (0, 100):
        with fails("lock_held"):
            await there.lock(name).acquire(wait_ms=wait_ms)
    await until(here.lock(name).get, Like(waiting=0))
    await guard.release()
    assert (await there.lock(name).acquire(wait_ms=0))["token"] > guard["token"]


async def test_waiters_get_the_lock_in_request_order(here: Client, there: Client, name: str) -> None:
    guard, waiters = await here.lock(name).acquire(), []
    for client in (there, here, there):
        waiters.append(client.lock(name).acquire())
        await until(here.lock(name).get, Like(waiting=len(waiters)))
    for waiter in waiters:
        token = guard["token"]
        await guard.release()
        guard = await waiter
        assert guard["token"] > token


async def test_a_waiter_repeats_its_request_after_a_broken_connection(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    lock = here.lock(name)
    guard, waiter = await lock.acquire(), client.lock(name).acquire()
    await until(lock.get, Like(waiting=1))
    proxy.cut()
    await until(lock.get, Like(waiting=0))
    proxy.restore()
    await until(lock.get, Like(waiting=1))
    await guard.release()
    assert (await waiter)["token"] > guard["token"]


async def test_an_acquire_whose_grant_is_lost_gets_a_grant_that_holds(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    lock = here.lock(name)
    guard, waiter = await lock.acquire(), client.lock(name).acquire()
    await until(lock.get, Like(waiting=1))
    proxy.hold_responses()
    await guard.release()
    lost = (await until(lock.get, Like(waiting=0)))["token"]
    proxy.reset()

    guard = await waiter
    assert guard["token"] >= lost > 0
    assert await lock.get() == Like(token=guard["token"])
    await guard.release()


async def test_a_broken_connection_loses_its_locks_and_shares(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    guards = [await client.lock(name).acquire(), await client.semaphore(f"{name}-shared", of=2).acquire()]
    waiter = here.lock(name).acquire()
    await until(here.lock(name).get, Like(waiting=1))

    # The leases could be renewed on the next connection, so only the break explains a loss.
    proxy.reset()
    assert (await waiter)["token"] > guards[0]["token"]
    assert not await guards[0].is_held()
    for guard in guards:
        await guard.lost()
        assert not await guard.is_held()
        with fails("token_unknown"):
            await guard.release()


async def test_a_lock_and_a_share_with_a_lease_outlast_their_connection(world: World, here: Client, name: str) -> None:
    if world.language is not LANGUAGES["rust"]:
        pytest.skip("this SDK holds every lock by its connection")
    client, proxy = await world.proxied()
    semaphore = client.semaphore(f"{name}-shared", of=3)
    without_lease = await semaphore.acquire(1)
    share = await semaphore.with_lease(MINUTE_MS).acquire(2)
    guard = await client.lock(name).with_lease(MINUTE_MS).acquire()

    proxy.reset()
    await without_lease.lost()
    await until(here.lock(f"{name}-shared").get, Like(shares=1, permits=2, waiting=0))
    assert await here.lock(name).get() == Like(token=guard["token"])
    for leased in (guard, share):
        await until(leased.is_held, True)
        await leased.release()


async def test_a_holder_learns_that_its_lock_was_revoked(world: World, here: Client, name: str) -> None:
    guard = await here.lock(name).acquire()
    await world.sidecars[1].http("POST", f"/v1/locks/{name}/release", {"token": str(guard["token"])})
    await guard.lost()
    assert not await guard.is_held()
    with fails("token_unknown"):
        await guard.release()


async def test_a_semaphore_grants_its_permits_in_request_order(here: Client, there: Client, name: str) -> None:
    near, far = here.semaphore(name, of=4), there.semaphore(name, of=4)
    two, one = await near.acquire(2), await far.acquire(1, wait_ms=0)
    assert await near.get() == Like(token=0, shares=2, permits=3)
    with fails("lock_held"):
        await far.acquire(2, wait_ms=0)

    three = far.acquire(3)
    await until(near.get, Like(waiting=1))
    with fails("lock_held"):
        await near.acquire(1, wait_ms=0)  # One permit is free, but this would overtake.
    await two.release()
    await (await three).release()
    assert (await two.is_held(), await one.is_held()) == (False, True)
    await one.release()
    assert await near.get() == Like(shares=0, permits=0)


async def test_a_semaphore_rejects_impossible_numbers(here: Client, name: str) -> None:
    for permits, of in ((0, 3), (4, 3), (1, 0)):
        for wait_ms in (0, None):
            with fails("invalid_argument"):
                await here.semaphore(name, of=of).acquire(permits, wait_ms=wait_ms)


async def test_readers_share_a_lock_and_do_not_overtake_a_writer(here: Client, there: Client, name: str) -> None:
    readers = [await here.read_lock(name).acquire(), await there.read_lock(name).acquire(wait_ms=0)]
    with fails("lock_held"):
        await there.write_lock(name).acquire(wait_ms=0)
    writing = there.write_lock(name).acquire()
    await until(here.lock(name).get, Like(waiting=1))
    with fails("lock_held"):
        await here.read_lock(name).acquire(wait_ms=0)

    for reader in readers:
        await reader.release()
    writer = await writing
    assert await here.lock(name).get() == Like(token=writer["token"])
    with fails("lock_held"):
        await here.read_lock(name).acquire(wait_ms=0)
    await here.map(name).fenced(writer["fence"]).put("key")


async def test_a_waiter_outlasts_the_full_queue_of_a_lock(here: Client, there: Client, name: str) -> None:
    holder = await here.lock(name).acquire()
    # The holder's renewals wait behind its client's earlier requests. One burst would make this a test of speed.
    batches = []
    for waiting in range(BATCH, LOCK_WAITERS_MAX + 1, BATCH):
        batches.append([here.lock(name).acquire() for _ in range(BATCH)])
        await until(here.lock(name).get, Like(waiting=waiting))

    beyond = there.lock(name).acquire()
    with fails("lock_held"):
        await there.lock(name).acquire(wait_ms=500)

    for batch in batches:
        await asyncio.gather(*(waiter.stop() for waiter in batch))
        await here.lock(name).get()
    await holder.release()
    assert (await beyond)["token"] > holder["token"]


async def test_a_timed_acquire_without_a_sidecar_does_not_wait_for_the_timeout(world: World, name: str) -> None:
    client, proxy = await world.proxied(timeout_ms=int(2 * PATIENCE * 1_000))
    proxy.cut()
    with pytest.raises(Failure):
        await client.lock(name).acquire(wait_ms=200)
