"""Counters, latches and rate limiters."""

from __future__ import annotations

import asyncio
import time

import pytest

from protocol import Like, fails
from sdk import Client, Map
from world import World

HOUR_MS = 3_600_000


async def test_a_counter_adds_within_its_bounds_and_resets(here: Client, name: str) -> None:
    counter = here.map(name).counter("key")
    assert await counter.get() == 0
    assert [await counter.add(by) for by in (-2, 0, 5)] == [-2, -2, 3]
    for by in (1, -4):
        with fails("out_of_range", advice="never"):
            await counter.add(by, at_least=0, at_most=3)
    added = await here.map(name).add("key", 1, ttl_ms=HOUR_MS)
    assert added == Like(sum=4, ttl_ms=pytest.approx(HOUR_MS, rel=0.1))
    assert await here.map(name).get("key") == Like(value="4", revision=added["revision"])
    await counter.reset()
    assert await counter.get() == 0


async def test_a_counter_gives_out_each_number_once(here: Client, there: Client, name: str) -> None:
    blocks = await asyncio.gather(*(client.map(name).counter("ids").reserve(10) for client in (here, here, there)))
    assert sorted(blocks) == [[1, 10], [11, 20], [21, 30]]
    with fails("invalid_argument"):
        await here.map(name).counter("ids").reserve(0)


async def test_a_counter_reads_what_shells_and_editors_write(here: Client, name: str) -> None:
    entries, counter = here.map(name), here.map(name).counter("key")
    for written, number in (("2\n", 2), ("\ufeff +1\r\n", 1), ("\n", 0)):
        await entries.put("key", written)
        assert (await counter.get(), await counter.add(0)) == (number, number)
    await entries.put("key", "1_0")
    for call in (counter.get(), counter.add(1)):
        with fails("invalid_argument"):
            await call


async def test_a_latch_opens_at_its_count_and_stays_open(here: Client, there: Client, name: str) -> None:
    near, far = here.map(name).latch("key", 2), there.map(name).latch("key", 2)
    waiting, cancelled = far.wait(), near.wait()
    await here.map(name).put("key-of-another", "9")
    assert await near.count_down() == await far.remaining() == 1
    await cancelled.stop()
    assert waiting.is_running

    assert await near.count_down() == 0
    await waiting
    assert await near.count_down() == await far.remaining() == 0
    await near.wait()
    assert await here.map(name).counter("key").get() == 2


async def test_a_latch_for_no_events_is_open(here: Client, name: str) -> None:
    latch = here.map(name).latch("key", 0)
    await latch.wait()
    assert await latch.count_down() == await latch.remaining() == 0


async def test_waits_continue_after_a_broken_connection(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    waits = [client.map(name).latch("key", 1).wait(), client.group(name).wait_at_barrier(1)]
    await client.map(name).put("sent")
    proxy.cut()
    await here.map(name).latch("key", 1).count_down()
    await here.group(name).join()
    assert all(wait.is_running for wait in waits)
    proxy.restore()
    await asyncio.gather(*waits)


async def test_a_rate_limiter_fails_without_a_sidecar(world: World, name: str) -> None:
    client = await world.connect(f"unix:/{name}/missing.sock", timeout_ms=500)
    with fails("unreachable"):
        await client.map(name).rate_limiter("key", limit=1, period_ms=HOUR_MS).acquire()


async def test_a_rate_limiter_rejects_what_its_window_lacks(here: Client, name: str) -> None:
    limiter = here.map(name).rate_limiter("key", limit=4, period_ms=HOUR_MS)
    assert [await limiter.try_acquire(permits) for permits in (2, 3, 1)] == [True, False, True]
    await limiter.acquire()
    assert not await limiter.try_acquire()
    without_period = here.map(name).rate_limiter("key", limit=4, period_ms=0)
    for call in (limiter.acquire(5), limiter.acquire(0), limiter.try_acquire(5), without_period.acquire()):
        with fails("invalid_argument"):
            await call


async def test_a_rate_limiter_makes_its_waiters_wait_for_later_windows(here: Client, there: Client, name: str) -> None:
    period_ms, started = 200, time.monotonic()
    limiters = [client.map(name).rate_limiter("key", limit=2, period_ms=period_ms) for client in (here, here, there)]
    await asyncio.gather(*(limiter.acquire(2) for limiter in limiters))
    # The third window starts after two have ended. The partition's clock counts whole milliseconds.
    assert (time.monotonic() - started) * 1_000 >= 2 * period_ms - 10


async def until_handled(entries: Map) -> None:
    """Nothing shows that a waiter has entered or left the line. Later writes of its client take longer than that."""
    for _ in range(3):
        await entries.put("sent")


async def test_a_cancelled_waiter_takes_no_permit(here: Client, name: str) -> None:
    entries = here.map(name)
    limiter = entries.rate_limiter("key", limit=3, period_ms=HOUR_MS)
    await limiter.acquire(3)
    cancelled = limiter.acquire(2)
    await until_handled(entries)
    waiter = limiter.acquire(1)
    await cancelled.stop()
    await until_handled(entries)

    await entries.delete("key")  # ends the window
    await waiter
    assert await entries.counter("key").get() == 1


async def test_waiters_of_several_processes_are_served_in_order(
    world: World, here: Client, there: Client, name: str
) -> None:
    other, waiters = await world.spawn(), []
    await other.map(name).rate_limiter("key", limit=1, period_ms=HOUR_MS).acquire()
    for client in (other, there, here, other, there):
        waiters.append(client.map(name).rate_limiter("key", limit=1, period_ms=HOUR_MS).acquire())
        await until_handled(client.map(name))

    while waiters:
        assert all(waiter.is_running for waiter in waiters)
        await here.map(name).delete("key")  # ends the window
        await waiters.pop(0)


async def test_waiters_cost_at_most_about_one_write_for_each_permit(here: Client, there: Client, name: str) -> None:
    limiters = [client.map(name).rate_limiter("key", limit=20, period_ms=100) for client in (here, there)] * 60
    before = await here.map(name).put("mark")
    await asyncio.gather(*(limiter.acquire() for limiter in limiters))
    # A revision also counts the partition's own writes. Waiters that all write in each window would need 420.
    assert await here.map(name).put("mark") - before <= 1.5 * len(limiters)
