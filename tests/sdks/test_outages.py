"""Killed and paused applications and sidecars. A lease or a session takes 5 s to end, so each scenario checks much."""

from __future__ import annotations

import asyncio

from protocol import Like, fails, until
from sdk import Client, Queue
from world import World

HOLD_MS = 1_500
"""Six heartbeats."""


async def test_a_crashed_leader_is_followed_by_the_next_member(world: World, here: Client, name: str) -> None:
    crashing = await world.spawn()
    term = await (await crashing.group(name).join()).elected()
    successor = await here.group(name).join()
    await crashing.driver.kill()
    assert await successor.elected() == term + 1
    assert await here.group(name).member_ids() == [successor["id"]]


async def test_the_lock_and_the_share_of_a_crashed_holder_are_free_before_their_leases_end(
    world: World, here: Client, name: str
) -> None:
    paused, crashing = await asyncio.gather(world.spawn(), world.spawn())
    # This lease is not renewed, so it ends before the later ones would.
    witness = await paused.lock(f"{name}-witness").acquire()
    paused.driver.pause()
    await crashing.lock(name).acquire()
    await crashing.semaphore(f"{name}-shared", of=1).acquire()
    await crashing.driver.kill()

    await here.lock(name).acquire()
    await here.semaphore(f"{name}-shared", of=1).acquire()
    assert await here.lock(f"{name}-witness").get() == Like(token=witness["token"])


async def test_a_paused_process_loses_its_lock_share_and_task_while_a_living_one_keeps_them(
    world: World, queue: Queue, here: Client, there: Client, name: str
) -> None:
    paused, living = await world.spawn(), f"{name}-living"
    kept = [await there.lock(living).acquire(), await there.semaphore(f"{living}-shared", of=1).acquire()]
    slow = await here.group(name).queue("slow").submit(hold_ms=HOLD_MS)
    slow_job = await there.group(name).work(["slow"]).next()
    lost = [await paused.lock(name).acquire(), await paused.semaphore(f"{name}-shared", of=1).acquire()]
    submitted = await queue.submit(hold_ms=HOLD_MS)
    worker = paused.group(name).work()
    lost_job = await worker.next()

    paused.driver.pause()
    rival = queue.consume()
    task = await rival.next()
    assert task.fields == Like(id=submitted["id"], attempt=2)
    await task.ack()
    await rival.stop()
    assert (await here.lock(name).acquire())["token"] > lost[0]["token"]
    await here.semaphore(f"{name}-shared", of=1).acquire()

    # These began earlier than those that have just ended.
    for guard in kept:
        assert await guard.is_held()
        await guard.release()
    await slow_job.returns("in time")
    assert await slow.end() == '"in time"'

    # The driver reads these calls as it wakes up, before a background task can have learned of the loss.
    checks = [guard.is_held() for guard in lost]
    paused.driver.resume()
    assert await asyncio.gather(*checks) == [False, False]
    for guard in lost:
        await guard.lost()
        with fails("token_unknown"):
            await guard.release()
    await lost_job.cancelled()
    later = await queue.submit()
    assert (await worker.next())["id"] == later["id"]


async def test_the_crash_of_a_parallel_worker_uses_an_attempt_of_exactly_the_started_tasks(
    world: World, queue: Queue, name: str
) -> None:
    crashing, raw = await world.spawn(), f"{name}-raw"
    ids = [(await queue.submit(max_attempts=1))["id"] for _ in range(4)]
    await crashing.group(name).work(concurrency=3).take(3)

    await crashing.group(raw).create()
    raw_ids = [(await crashing.group(raw).queue().submit(max_attempts=1))["id"] for _ in range(4)]
    for task in (await crashing.group(raw).queue().consume(credit=4).take(4))[1::2]:
        await task.start()
    await crashing.driver.kill()

    observer = await world.connect(world.sidecars[0].api)
    for group, started in ((name, ids[:3]), (raw, raw_ids[1::2])):
        left = observer.group(group).queue()
        await until(left.get, Like(consumers=0, held=0))
        assert [letter["id"] for letter in await left.dead_letters()] == started
        assert (await left.consume().next())["attempts_used"] == 1


async def test_the_hold_time_of_a_finished_task_does_not_shield_a_frozen_worker(
    world: World, queue: Queue, name: str
) -> None:
    frozen = await world.spawn()
    worker = frozen.group(name).work(concurrency=2, confirm_timeout_ms=5_000)
    unlimited = await queue.submit()
    await worker.next()
    finished = await queue.submit(hold_ms=3_600_000)
    await (await worker.next()).returns()
    await finished.end()

    frozen.driver.pause()
    assert (await queue.consume().next())["id"] == unlimited["id"]


async def test_an_isolated_application_stops_acting_before_others_may(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    member = await client.group(name).join()
    leading = member.lead()
    work, guard = await leading.next(), await client.lock(name).acquire()
    proxy.hold_all()

    await here.lock(name).acquire()
    assert not await guard.is_held()
    await guard.lost()
    await work.cancelled()
    assert await member.guard() is None

    # The membership has lasted, but its term is spent.
    proxy.restore()
    assert (await leading.next())["term"] > work["term"]


async def test_the_applications_of_a_paused_sidecar_stop_acting_before_others_may(
    world: World, queue: Queue, here: Client, name: str
) -> None:
    victim = await world.connect(world.sidecars[2].api)
    member = await victim.group(name).join()
    leading = member.lead()
    work, guard = await leading.next(), await victim.lock(name).acquire()
    calling, worker = queue.call(0), victim.group(name).work()
    lost_job = await worker.next()
    following, waiter = (await here.group(name).join()).lead(), here.lock(name).acquire()
    await until(here.lock(name).get, Like(waiting=1))

    world.pause(world.sidecars[2])
    adding = victim.map(name).counter("count").add(1)
    await waiter
    assert not await guard.is_held()
    next_work = await following.next()
    assert await member.guard() is None
    await work.cancelled()
    assert next_work["term"] > work["term"]

    await world.repair()
    with fails("member_unknown"):
        await leading
    await lost_job.cancelled()
    await (await worker.next()).returns("done")
    assert await calling == "done"
    assert await adding == await here.map(name).counter("count").get() == 1


async def test_a_handler_is_cancelled_while_its_sidecar_is_silent(world: World, queue: Queue, name: str) -> None:
    client, proxy = await world.proxied()
    watch = client.map(name).watch("watched")
    await watch.next()
    submitted, worker = await queue.submit(hold_ms=HOLD_MS), client.group(name).work()
    lost_job = await worker.next()
    proxy.hold_all()
    await lost_job.cancelled()

    # The watch would report that the connection has ended, which cancels a handler too.
    proxy.restore()
    revision = await client.map(name).put("watched")
    assert await watch.next() == [Like(kind="put", revision=revision)]
    await (await worker.next()).returns("done")
    assert await submitted.end() == '"done"'


async def test_streams_and_waits_outlast_a_killed_sidecar_and_what_it_held_ends(
    world: World, queue: Queue, here: Client, name: str
) -> None:
    victim = await world.connect(world.sidecars[2].api)
    member, guard = await victim.group(name).join(), await victim.lock(name).acquire()
    watch, latch = victim.map(name).watch("watched"), victim.map(name).latch("latch", 1).wait()
    await watch.next()
    calling, worker = victim.group(name).queue().call(0), victim.group(name).work()
    lost_job = await worker.next()

    world.kill(world.sidecars[2])
    await asyncio.gather(member.ended(), guard.lost(), lost_job.cancelled())
    # The SDK repeats this call until the sidecar is back.
    revision = await victim.map(name).put("watched")
    await here.map(name).latch("latch", 1).count_down()
    await latch
    while (event := await watch.next()) == [Like(kind="connection")]:
        pass
    assert event == [Like(kind="put", revision=revision)]
    await (await worker.next()).returns("done")
    assert await calling == "done"
    assert (await victim.lock(name).acquire())["token"] > guard["token"]


async def test_writes_are_applied_once_across_a_failover(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    counter, count = client.map(name).counter("count"), 150  # more than a partition remembers of one client ID
    await counter.add(0)
    proxy.hold_responses()
    applied = [counter.add(1) for _ in range(count)]
    await until(here.map(name).counter("count").get, count)

    world.kill(await world.cluster.data_leader())
    proxy.reset()
    in_flight = [counter.add(1) for _ in range(count)]
    assert sorted(await asyncio.gather(*applied)) == list(range(1, count + 1))
    assert sorted(await asyncio.gather(*in_flight)) == list(range(count + 1, 2 * count + 1))
    assert await counter.get() == 2 * count


async def test_a_name_adds_no_field_to_the_log_line_of_a_loss(world: World, name: str) -> None:
    client, proxy = await world.proxied()
    guard = await client.lock(f'{name}" token=7').acquire()
    proxy.reset()
    await guard.lost()
    await client.driver.logged(f'"{name}\\" token=7"')
