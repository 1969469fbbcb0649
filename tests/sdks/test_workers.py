"""Workers: replies, failures, retry policies, starts and stops. test_outages.py has their holds and crashes."""

from __future__ import annotations

import asyncio

import pytest

from protocol import Like, fails, until
from sdk import Client, Group, Policy, Queue
from world import World

HOUR_MS = 3_600_000


@pytest.fixture
def group(queue: Queue, there: Client, name: str) -> Group:
    """The group of `queue`, through another sidecar."""
    return there.group(name)


async def test_a_worker_replies_through_the_handler_of_each_queue(group: Group) -> None:
    worker = group.work(["sums", "names"])
    for queue, value, reply in (("sums", {"left": 1, "right": 2}, 3), ("names", "ü", ["ü", None])):
        calling = group.queue(queue).call(value)
        job = await worker.next()
        assert job.event == Like(queue=queue, value=value, attempt=1)
        await job.returns(reply)
        assert await calling == reply


async def test_an_empty_value_and_an_empty_result_are_null(queue: Queue, group: Group) -> None:
    submitted = await queue.submit("", complete_when="replied")
    job = await group.work().next()
    assert job["value"] is None
    await job.returns(None)
    assert await submitted.end() == "null"
    assert await queue.get() == Like(dead=0)


async def test_a_worker_runs_as_many_handlers_as_its_concurrency(queue: Queue, group: Group) -> None:
    submitted = [await queue.submit() for _ in range(3)]
    worker = group.work(concurrency=2)
    running = await worker.take(2)
    assert await queue.get() == Like(ready=1, held=2)
    await running[1].returns()
    assert (await worker.next())["id"] == submitted[2]["id"]


async def test_an_error_or_a_panic_is_logged_and_requeues_the_task(queue: Queue, group: Group) -> None:
    calling, worker = queue.call(0), group.work()
    await (await worker.next()).fails("the database is starting")
    await (await worker.next()).fails("the index is out of range", panics=True)
    job = await worker.next()
    await job.returns(job["attempt"])
    assert await calling == 3
    await group.driver.logged("the database is starting")
    await group.driver.logged("the index is out of range")


async def test_a_task_that_cannot_succeed_is_a_dead_letter_at_once(queue: Queue, group: Group) -> None:
    worker = group.work()
    with fails("task_failed", "decode"):
        await (await queue.submit("{")).end()

    calling = queue.call(0)
    await (await worker.next()).fails("2 errors:\n\tto is missing " + "ü" * 200, permanent=True)
    with fails("task_failed", "to is missing üü"):
        await calling

    calling = queue.call(0)
    await (await worker.next()).returns("x" * 1_100_000)
    with fails("task_failed", "reply"):
        await calling
    assert await queue.dead_letters() == [Like(attempts=1)] * 3


async def test_a_dead_letter_has_the_last_error(queue: Queue, group: Group) -> None:
    submitted, worker = await queue.submit(max_attempts=2), group.work()
    await (await worker.next()).fails("no route")
    await (await worker.next()).fails("no such\nmailbox " + "ä" * 100_000)
    with fails("task_failed", "no such mailbox ää"):
        await submitted.end()
    [letter] = await queue.dead_letters()
    assert "no such mailbox ää" in letter["reason"]


async def test_a_policy_gives_the_pauses_and_the_attempts(queue: Queue, group: Group) -> None:
    # The queue's own pauses would add up to more than a minute.
    policy = Policy(first_pause_ms=1, attempts=9)
    submitted, worker = await queue.submit(max_attempts=100), group.work(retry=policy)
    for attempt in range(1, policy["attempts"] + 1):
        await (await worker.next()).fails(f"attempt {attempt} failed")
    with fails("task_failed", "attempt 9 failed"):
        await submitted.end()


async def test_a_policy_counts_the_used_attempts_also_after_a_redrive(queue: Queue, group: Group) -> None:
    await queue.submit(max_attempts=100)
    worker = group.work(retry=Policy(first_pause_ms=1, attempts=2))
    for attempts in ((1, 2), (3, 4)):
        for used, attempt in enumerate(attempts, start=1):
            job = await worker.next()
            assert job.event == Like(attempt=attempt, attempts_used=used, max_attempts=2)
            await job.fails(f"attempt {attempt} failed")
        await until(queue.get, Like(dead=1))
        [letter] = await queue.dead_letters()
        assert f"attempt {attempts[-1]} failed" in letter["reason"]
        await queue.redrive()


async def test_a_pause_longer_than_a_queue_accepts_is_shortened(queue: Queue, group: Group) -> None:
    await queue.submit()
    worker = group.work(retry=Policy(first_pause_ms=1_000 * 24 * HOUR_MS, attempts=2))
    await (await worker.next()).fails("no route")
    assert await until(queue.get, Like(held=0)) == Like(delayed=1, dead=0)


async def test_a_stopping_worker_finishes_its_tasks_and_begins_no_other(queue: Queue, group: Group) -> None:
    running, late = await queue.submit(max_attempts=1), await queue.submit(max_attempts=1)
    worker = group.work(grace_ms=HOUR_MS)
    job = await worker.next()
    worker.cancel()
    await group.get()
    assert worker.is_running
    await job.returns("done")
    assert await worker is None

    assert (await running.end(), worker.unread()) == ('"done"', [])
    assert (await queue.consume().next())["id"] == late["id"]


async def test_after_the_grace_a_handler_is_cancelled_and_its_task_uses_no_attempt(queue: Queue, group: Group) -> None:
    submitted, worker = await queue.submit(max_attempts=1), group.work(grace_ms=50)
    job = await worker.next()
    assert await worker.cancel() is None
    await job.cancelled()
    assert (await queue.consume().next()).fields == Like(id=submitted["id"], attempt=2)


async def test_a_worker_fails_with_its_group_and_cancels_its_handlers_without_grace(queue: Queue, group: Group) -> None:
    await queue.submit()
    worker = group.work(grace_ms=HOUR_MS)
    job = await worker.next()
    await group.delete()
    await job.cancelled()
    with fails("group_unknown"):
        await worker


async def test_a_worker_may_start_before_its_group_exists(here: Client, there: Client, name: str) -> None:
    worker = there.group(name).work()
    await there.driver.logged("waiting for the group")
    assert await here.groups(name) == []

    await here.group(name).create()
    submitted = await here.group(name).queue().submit()

    assert (await worker.next())["id"] == submitted["id"]


async def test_a_worker_stops_while_it_waits_for_its_group(here: Client, name: str) -> None:
    worker = here.group(name).work(grace_ms=HOUR_MS)
    await here.driver.logged("waiting for the group")
    assert await worker.cancel() is None


async def test_a_broken_connection_cancels_the_handler_and_the_worker_continues(
    world: World, queue: Queue, name: str
) -> None:
    client, proxy = await world.proxied()
    calling, worker = queue.call(0), client.group(name).work()
    lost = await worker.next()
    proxy.reset()
    job = await worker.next()
    assert 0 < lost.cancelled_position < job.position
    await job.returns(job["attempt"])
    assert await calling > 1


async def test_a_handler_is_cancelled_before_its_sidecar_is_back_and_has_used_an_attempt(
    world: World, queue: Queue, name: str
) -> None:
    client, proxy = await world.proxied()
    submitted, worker = await queue.submit(), client.group(name).work()
    lost = await worker.next()
    proxy.cut()
    await lost.cancelled()

    proxy.restore()
    assert (await worker.next()).event == Like(id=submitted["id"], attempts_used=2)


async def test_a_worker_skips_a_task_whose_start_is_rejected(world: World) -> None:
    client, fake = await world.faked()
    fake.reject_with(["task_unknown"], "never")
    assert (await client.group("group").work().next())["id"] == 2


async def test_a_worker_runs_the_largest_number_of_handlers_at_once(queue: Queue, group: Group) -> None:
    concurrency = 256
    submitted = await asyncio.gather(*(queue.submit(str(number)) for number in range(concurrency)))
    jobs = await group.work(concurrency=concurrency).take(concurrency)
    await asyncio.gather(*(job.returns(job["value"]) for job in jobs))
    assert await asyncio.gather(*(task.end() for task in submitted)) == [str(number) for number in range(concurrency)]
