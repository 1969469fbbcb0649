"""The table of docs/guarantees.md: who works, and when, after an application is frozen, fails, hangs, is slow or stops.

A scenario's docstring is the text of its cell. Timers that must not be the cause of a move are set to an hour.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from unittest.mock import ANY

import pytest

from protocol import Like, fails, until
from sdk import Client, Group, Guard
from table import Stopwatch
from world import World

cell = pytest.mark.cell

HOUR_MS = 3_600_000
RELEASE_TIMEOUT_MS = 2_000
BLOCKS_MS = 1_000
"""Less than any validity."""
FAILURES_MAX = 3


@pytest.fixture
async def group(here: Client, name: str) -> Group:
    """A group whose release timeout moves nothing."""
    await here.group(name).create(max_members=10, release_timeout_ms=HOUR_MS)
    return here.group(name)


@pytest.fixture
async def impatient(here: Client, name: str) -> Group:
    await here.group(name).create(max_members=10, release_timeout_ms=RELEASE_TIMEOUT_MS)
    return here.group(name)


@pytest.fixture
async def pod(world: World) -> Client:
    """A client of the sidecar that a scenario may drain."""
    return await world.connect(world.sidecars[2].api)


async def suspensions(world: World, name: str) -> list[str]:
    members = (await world.sidecars[0].http("GET", f"/v1/groups/{name}"))["members"]
    return [member["suspension"] for member in members if not member["candidate"]]


@cell("lead", "is frozen")
async def test_a_frozen_leader(world: World, group: Group, name: str, stopwatch: Stopwatch) -> None:
    """The next candidate leads after 5 s. The frozen one is no candidate until it wakes."""
    frozen = await world.spawn()
    leading, debugged = frozen.group(name).lead(), frozen.group(f"{name}-debugged").lead(confirm_timeout_ms=HOUR_MS)
    work, debugged_work = await leading.next(), await debugged.next()
    following = group.lead()
    await until(group.member_ids, [ANY, ANY])

    with stopwatch:
        frozen.driver.pause()
        moved = await following.next()
    await following.stop()
    await until(group.get, Like(leader=0, members=[Like(candidate=False)]))
    [suspension] = await suspensions(world, name)
    assert "confirm" in suspension
    observer = await world.connect(world.sidecars[0].api)
    kept = Like(term=debugged_work["term"], members=[Like(candidate=True)])
    assert await observer.group(f"{name}-debugged").get() == kept

    frozen.driver.resume()
    await work.cancelled()
    assert (await leading.next())["term"] > moved["term"] > work["term"]
    await frozen.driver.logged("leadership lost")


@cell("lead", "fails")
async def test_a_failing_leader(group: Group, there: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next candidate leads at once, and `lead` returns the error."""
    leading = there.group(name).lead(confirm_timeout_ms=HOUR_MS)
    work, following = await leading.next(), group.lead()
    await until(group.member_ids, [ANY, ANY])

    with stopwatch:
        await work.fails("the disk is full")
        assert (await following.next())["term"] == work["term"] + 1
    with fails("callback_failed"):
        await leading


@cell("lead", "ignores cancellation")
async def test_a_hanging_leader(world: World, impatient: Group, there: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next candidate leads after the release timeout. The first is no candidate until its work returns."""
    leading = there.group(name).lead(lingers=True)
    hung, following = await leading.next(), impatient.lead()
    await until(impatient.member_ids, [ANY, ANY])

    with stopwatch:
        await impatient.step_down()
        moved = await following.next()
    assert stopwatch.seconds * 1_000 >= RELEASE_TIMEOUT_MS
    await hung.cancelled()
    [suspension] = await until(lambda: suspensions(world, name), [ANY])
    assert f"term {hung['term']}" in suspension

    await impatient.step_down()
    again = await following.next()
    assert again["term"] == moved["term"] + 1, "no term goes to the member that cannot work"
    await following.stop()
    assert not leading.unread()

    await hung.returns()
    assert (await leading.next())["term"] > again["term"]


@cell("lead", "starts slowly")
async def test_a_slow_leader(world: World, group: Group, here: Client, name: str) -> None:
    """It keeps leading, unless it blocks its event loop for more than about 3 s."""
    leading = group.lead(blocks_ms=BLOCKS_MS)
    work, witness = await leading.next(), await world.spawn()

    # This leadership begins later, so its end shows that the first has outlasted its timeout.
    await witness.group(f"{name}-witness").lead().next()
    witness.driver.pause()
    await here.group(f"{name}-witness").lead().next()
    assert await group.get() == Like(term=work["term"], members=[Like(candidate=True)])
    assert not work.cancelled_position and not leading.unread()


@cell("lead", "stops")
async def test_a_stopping_leader(world: World, group: Group, pod: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next candidate leads as soon as the cancelled work has returned."""
    work, following = await pod.group(name).lead(lingers=True).next(), group.lead()
    await until(group.member_ids, [ANY, ANY])

    draining = world.drain(world.sidecars[2])
    await work.cancelled()
    assert await group.get() == Like(term=work["term"], releasing=True)
    with stopwatch:
        await work.returns()
        assert (await following.next())["term"] == work["term"] + 1
    await draining


@cell("shard", "is frozen")
async def test_a_frozen_owner(world: World, group: Group, name: str, stopwatch: Stopwatch) -> None:
    """Other pods get its shards after 15 to 20 s. It joins again when it wakes."""
    frozen = await world.spawn()
    owner = frozen.group(name).own_shards(1)
    work, idle = await owner.next(), group.own_shards(1)
    _, successor = await until(group.member_ids, [ANY, ANY])

    with stopwatch:
        frozen.driver.pause()
        moved = await idle.next()
    assert await group.member_ids() == [successor], "a member without shards keeps asking"

    is_held = work.is_held()
    frozen.driver.resume()
    assert not await is_held
    await work.cancelled()
    await frozen.driver.logged("shards lost")
    await idle.cancel()
    assert (await owner.next())["token"] > moved["token"] > work["token"]


@cell("shard", "fails")
async def test_a_failing_owner(world: World, group: Group, there: Client, name: str, stopwatch: Stopwatch) -> None:
    """It tries three times. A second later, another pod gets that shard."""
    owner = there.group(name).own_shards(2, rebalance_delay_ms=HOUR_MS)
    work, healthy = await owner.take(2)
    successor = group.own_shards(2)
    await until(group.member_ids, [ANY, ANY])

    with stopwatch:
        for _ in range(FAILURES_MAX - 1):
            await work.fails("the disk is filling")
            failed, work = work, await owner.next()
            assert work.event == Like(index=failed["index"], token=failed["token"])
            assert await work.is_held() and not await failed.is_held()
        await work.fails("the disk is full")
        moved = await successor.next()

    assert moved["index"] == work["index"] and moved["token"] > work["token"]
    assert await healthy.is_held() and not await work.is_held() and not owner.unread()
    [failure] = (await world.sidecars[0].http("GET", f"/v1/groups/{name}/shards"))["failures"]
    assert failure["shard"] == work["index"] and "the disk is full" in failure["error"]


@cell("shard", "ignores cancellation")
async def test_a_hanging_owner(impatient: Group, there: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next owner starts after the release timeout, and its token fences the first."""
    works = await impatient.own_shards(2, lingers=True).take(2)
    with stopwatch:
        moved = await there.group(name).own_shards(2, rebalance_delay_ms=0).next()
    assert stopwatch.seconds * 1_000 >= RELEASE_TIMEOUT_MS

    hung, kept = sorted(works, key=lambda work: work["index"] != moved["index"])
    assert await kept.is_held() and not await hung.is_held()
    assert await there.map(name).fenced(moved["fence"]).get_fenced("checkpoint") is None
    with fails("stale_term"):
        await there.map(name).fenced(hung["fence"]).put("checkpoint")

    await hung.cancelled()
    await hung.returns()
    assert (await impatient.shards())["owners"][moved["index"]] == Like(token=moved["token"], releasing=False)


@cell("shard", "starts slowly")
async def test_a_slow_owner(group: Group, stopwatch: Stopwatch) -> None:
    """It keeps its shards, which start a few at a time."""
    count = 64
    with stopwatch:
        owner = group.own_shards(count, blocks_ms=100)
        works = await owner.take(count)

    assert len({work["index"] for work in works}) == count
    for work in works:
        assert await work.is_held() and not work.cancelled_position


@cell("shard", "stops")
async def test_a_stopping_owner(world: World, group: Group, pod: Client, name: str, stopwatch: Stopwatch) -> None:
    """Another pod gets each shard as soon as its cancelled work has returned."""
    work = await pod.group(name).own_shards(1, lingers=True, rebalance_delay_ms=HOUR_MS).next()
    successor = group.own_shards(1)
    await until(group.member_ids, [ANY, ANY])

    draining = world.drain(world.sidecars[2])
    await work.cancelled()
    await pod.map(name).fenced(work["fence"]).put("checkpoint", "last")
    assert await work.is_held()
    with stopwatch:
        await work.returns()
        moved = await successor.next()
    assert await pod.map(name).fenced(moved["fence"]).get_fenced("checkpoint") == Like(value="last")
    await draining


@cell("lock", "is frozen")
async def test_a_frozen_holder(world: World, here: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next waiter gets it within the lease of 5 s."""
    frozen = await world.spawn()
    guard = await frozen.lock(name).acquire()
    with stopwatch:
        frozen.driver.pause()
        assert (await here.lock(name).acquire())["token"] > guard["token"]

    is_held = guard.is_held()
    frozen.driver.resume()
    assert not await is_held
    await frozen.driver.logged("lock lost")


@pytest.mark.parametrize("of", [None, 4])
async def test_frozen_waiters_cost_one_lease(world: World, here: Client, name: str, of: int | None) -> None:
    frozen = await world.spawn()
    lock, theirs = (client.semaphore(name, of=of) if of else client.lock(name) for client in (here, frozen))
    guards = [await lock.acquire() for _ in range(of or 1)]
    waiters = [theirs.acquire() for _ in range(200)]
    await until(lock.get, Like(waiting=len(waiters)))

    frozen.driver.pause()
    for guard in guards:
        await guard.release()
    guard = await lock.acquire(wait_ms=9_000)
    await guard.release()

    async def use(waiter: Awaitable[Guard]) -> None:
        await (await waiter).release()

    frozen.driver.resume()
    await asyncio.gather(*map(use, waiters))


@cell("lock", "fails")
async def test_a_failing_holder(world: World, here: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next waiter gets it at once, when the holder releases it or its process ends."""
    crashing = await world.spawn()
    guard, waiter = await crashing.lock(name).acquire(), here.lock(name).acquire()
    await until(here.lock(name).get, Like(waiting=1))
    with stopwatch:
        await crashing.driver.kill()
        assert (await waiter)["token"] > guard["token"]


@cell("lock", "ignores cancellation")
async def test_a_hanging_holder(world: World, here: Client, name: str, stopwatch: Stopwatch) -> None:
    """The next waiter gets a lost lock at once, and its token fences the first holder."""
    client, proxy = await world.proxied()
    guard = await client.lock(name).acquire()
    with stopwatch:
        proxy.reset()
        successor = await here.lock(name).acquire()

    await guard.lost()
    await here.map(name).fenced(successor["fence"]).delete("missing")
    with fails("stale_term"):
        await client.map(name).fenced(guard["fence"]).put("late")


@cell("lock", "starts slowly")
async def test_a_slow_holder(world: World, here: Client, there: Client, name: str) -> None:
    """It keeps the lock, unless it blocks its event loop for more than about 3 s."""
    guard, witness = await there.lock(name).acquire(), await world.spawn()
    waiter = here.lock(name).acquire()
    await there.group(name).lead(blocks_ms=BLOCKS_MS).next()

    # This lease begins later, so its end shows that the first has been renewed.
    await witness.lock(f"{name}-witness").acquire()
    witness.driver.pause()
    await here.lock(f"{name}-witness").acquire()
    assert await guard.is_held() and waiter.is_running
    await guard.release()
    await waiter


@cell("lock", "stops")
async def test_a_stopping_holder(world: World, here: Client, pod: Client, name: str, stopwatch: Stopwatch) -> None:
    """It keeps its locks, and gets new ones, until it exits."""
    guard, waiter = await pod.lock(name).acquire(), here.lock(name).acquire()
    await world.drain(world.sidecars[2])

    await (await pod.lock(f"{name}-late").acquire()).release()
    await (await pod.semaphore(f"{name}-shared", of=1).acquire()).release()
    await pod.map(name).rate_limiter("requests", limit=1, period_ms=HOUR_MS).acquire()
    await (await pod.group(name).enter_barrier(1)).leave()
    assert await guard.is_held() and waiter.is_running
    with stopwatch:
        await guard.release()
        await waiter


@cell("task", "is frozen")
async def test_a_frozen_worker(world: World, group: Group, name: str, stopwatch: Stopwatch) -> None:
    """Another worker gets the task after its hold time, or after 15 s if it has none."""
    frozen, submitted = await world.spawn(), await group.queue().submit()
    worker = frozen.group(name).work()
    lost, rival = await worker.next(), group.work()

    with stopwatch:
        frozen.driver.pause()
        moved = await rival.next()
    assert moved.event == Like(id=submitted["id"], attempt=2)
    await moved.returns()
    await submitted.end()
    await rival.cancel()

    frozen.driver.resume()
    await lost.cancelled()
    await frozen.driver.logged("task lost")
    later = await group.queue().submit()
    assert (await worker.next())["id"] == later["id"]


@cell("task", "fails")
async def test_a_failing_worker(group: Group, stopwatch: Stopwatch) -> None:
    """Any worker gets the task after its backoff, until it has used its attempts."""
    submitted, worker = await group.queue().submit(max_attempts=2), group.work()
    first = await worker.next()
    with stopwatch:
        await first.fails("the database is down")
        second = await worker.next()

    assert second.event == Like(id=submitted["id"], attempt=2)
    await second.fails("the database is down")
    await until(group.queue().dead_letters, [Like(id=submitted["id"])])


@cell("task", "ignores cancellation")
async def test_a_hanging_worker(world: World, group: Group, name: str, stopwatch: Stopwatch) -> None:
    """Another worker gets a lost task within about a second. A worker whose handlers all hang takes no tasks."""
    client, proxy = await world.proxied()
    submitted, worker = await group.queue().submit(max_attempts=2), client.group(name).work(lingers=True)
    hung = await worker.next()

    # Until it pauses, the hanging worker is the only one that could get the task.
    with stopwatch:
        proxy.reset()
        await hung.cancelled()
        await client.driver.logged("cancelled work has not returned")
        await until(group.queue().get, Like(consumers=0, held=0, dead=0))
        rival = group.work()
        await (await rival.next()).returns("done")
    assert await submitted.end() == '"done"'
    await rival.cancel()
    assert not worker.unread()

    later = await group.queue().submit()
    await hung.returns()
    assert (await worker.next())["id"] == later["id"]


@cell("task", "starts slowly")
async def test_a_slow_worker(world: World, group: Group, name: str) -> None:
    """It keeps the task, unless it blocks its event loop for as long as a frozen one."""
    timeout_ms = 5 * BLOCKS_MS
    submitted = await group.queue().submit()
    job, witness = await group.work(blocks_ms=BLOCKS_MS, confirm_timeout_ms=timeout_ms).next(), await world.spawn()

    # This task begins later, so its move shows that the first has outlasted its timeout.
    await group.queue("witness").submit()
    await witness.group(name).work(["witness"], confirm_timeout_ms=timeout_ms).next()
    witness.driver.pause()
    await group.queue("witness").consume().next()
    await job.returns("in time")
    assert await submitted.end() == '"in time"'


@cell("task", "stops")
async def test_a_stopping_worker(world: World, group: Group, pod: Client, name: str, stopwatch: Stopwatch) -> None:
    """New tasks go to other workers at once. Running ones may finish within the grace period."""
    running, worker = await group.queue().submit(), pod.group(name).work(concurrency=2, grace_ms=HOUR_MS)
    job = await worker.next()
    await world.drain(world.sidecars[2])

    with stopwatch:
        later = await group.queue().submit()
        assert (await group.work().next()).event == Like(id=later["id"], attempt=1)
    worker.cancel()
    await job.returns("done")
    assert (await running.end(), await worker) == ('"done"', None)
