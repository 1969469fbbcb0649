"""Queues, with producers and raw consumers, and schedules."""

from __future__ import annotations

import asyncio
import time
from datetime import UTC, datetime

import pytest

from languages import LANGUAGES
from protocol import Like, fails, until
from sdk import Client, Queue, ScheduleOptions
from world import World

HOUR_MS = 3_600_000
MORE_THAN_A_PAGE = 102
"""A sidecar lists 100 tasks at a time."""


async def submit_more_than_a_page(queue: Queue) -> list[int]:
    tasks = await asyncio.gather(*(queue.submit("letter") for _ in range(MORE_THAN_A_PAGE)))
    return sorted(task["id"] for task in tasks)


async def test_a_producer_gets_the_reply_to_its_task(queue: Queue, there: Client, name: str) -> None:
    asked, quiet = await queue.submit("1 + 1", complete_when="replied"), await queue.submit("sweep")
    consumer = there.group(name).queue().consume()
    task = await consumer.next()
    assert task.fields == Like(id=asked["id"], value="1 + 1", attempt=1, schedule="", due_ms=0)
    with fails("invalid_argument"):
        await task.ack()
    await task.reply("2")
    with fails("task_unknown"):
        await task.reply("3")
    await (await consumer.next()).ack()

    assert await quiet.end() is None
    assert await (await there.group(name).queue().submitted(asked["id"])).end() == "2"


async def test_a_producer_learns_why_its_task_failed(queue: Queue) -> None:
    submitted = await queue.submit()
    await submitted.end().stop()
    await (await queue.consume().next()).fail("no such number")
    with fails("task_failed", "no such number", advice="never"):
        await submitted.end()
    assert await queue.get() == Like(dead=1)


async def test_a_requeued_task_is_a_dead_letter_after_its_last_attempt(queue: Queue) -> None:
    submitted, consumer = await queue.submit(max_attempts=2), queue.consume()
    for attempt in (1, 2):
        task = await consumer.next()
        assert task["attempt"] == attempt
        await task.requeue()
    with fails("task_failed"):
        await submitted.end()


async def test_a_delivery_counts_its_attempts_and_a_dead_letter_has_the_last_reason(queue: Queue) -> None:
    submitted, consumer = await queue.submit(max_attempts=2), queue.consume()
    for used in (1, 2):
        task = await consumer.next()
        assert task.fields == Like(attempts_used=used, max_attempts=2)
        await task.requeue(reason=f"error {used}")
    with fails("task_failed", "error 2"):
        await submitted.end()
    await queue.redrive()
    assert (await consumer.next()).fields == Like(attempt=3, attempts_used=1, max_attempts=2)


async def test_a_consumer_may_start_and_requeue_with_a_reason_beside_any_sidecar(queue: Queue) -> None:
    submitted, consumer = await queue.submit(), queue.consume()
    task = await consumer.next()
    await task.start()
    await task.requeue(reason="two\nlines " + "ä" * 1_000)
    assert (await consumer.next()).fields == Like(id=submitted["id"], attempt=2)


async def test_the_unsettled_tasks_of_a_closed_consumer_are_redelivered(queue: Queue, there: Client, name: str) -> None:
    submitted = [await queue.submit(value) for value in "123"]
    closing = queue.consume(credit=3)
    held = await closing.take(3)
    await held[0].ack()
    await closing.stop()

    consumer = there.group(name).queue().consume()
    for former in held[1:]:
        task = await consumer.next()
        assert task.fields == Like(value=former["value"], attempt=2)
        with fails("task_unknown"):
            await former.ack()
        await task.ack()
    assert [await task.end() for task in submitted] == [None] * 3


async def test_a_consumer_holds_at_most_its_credit_and_gets_the_highest_priority_first(queue: Queue) -> None:
    for priority in range(4):
        await queue.submit(str(priority), priority=priority)
    consumer = queue.consume(credit=2)
    held = await consumer.take(2)
    assert [task["value"] for task in held] == ["3", "2"]
    assert await queue.get() == Like(ready=2, held=2, consumers=1)
    await held[0].ack()
    assert (await consumer.next())["value"] == "1"


async def test_a_consumer_registers_again_after_a_broken_connection(world: World, queue: Queue, name: str) -> None:
    client, proxy = await world.proxied()
    consumer = client.group(name).queue().consume()
    await until(queue.get, Like(consumers=1))
    proxy.cut()
    await until(queue.get, Like(consumers=0))
    submitted = await queue.submit()
    proxy.restore()
    await (await consumer.next()).reply("done")
    assert await submitted.end() == "done"


async def test_a_consumer_ends_with_its_group(queue: Queue, here: Client, name: str) -> None:
    await queue.submit()
    consumer = queue.consume()
    await (await consumer.next()).ack()
    await here.group(name).delete()
    assert await consumer is None


async def test_a_consumer_without_a_group_fails_its_loop_or_keeps_its_callback(
    world: World, here: Client, name: str
) -> None:
    queue = here.group(name).queue()
    consumer = queue.consume()
    if world.language is LANGUAGES["java"]:
        await here.driver.logged("waiting for the group")
        await here.group(name).create()
        await queue.submit("first")
        assert (await consumer.next())["value"] == "first"
    else:
        with fails("group_unknown"):
            await consumer


async def test_resubmitting_a_finished_task_returns_its_outcome(queue: Queue, here: Client, name: str) -> None:
    first = await queue.submit("pack", key="order 17")
    await (await queue.consume().next()).reply("packed")
    again = await queue.submit("pack", key="order 17")
    await here.group(name).delete()  # The cluster forgets the outcome.
    assert (again["id"], await again.end()) == (first["id"], "packed")
    with fails("task_unknown"):
        await first.end()


async def test_the_outcome_of_a_task_that_completes_when_accepted_is_not_stored(queue: Queue) -> None:
    submitted = await queue.submit(complete_when="accepted")
    await (await queue.consume().next()).ack()
    with fails("task_unknown"):
        await submitted.end()


async def test_dead_letters_are_listed_redriven_and_purged(queue: Queue) -> None:
    ids = await submit_more_than_a_page(queue)
    assert await queue.get() == Like(oldest_ms=pytest.approx(time.time() * 1_000, abs=HOUR_MS))
    consumer = queue.consume(credit=len(ids))
    await asyncio.gather(*(task.fail("no such address") for task in await consumer.take(len(ids))))
    dead = [{"id": task, "value": "letter", "attempts": 1, "reason": "no such address", "sequence": ""} for task in ids]
    assert await queue.dead_letters() == dead

    assert await queue.redrive(ids[0]) == 1
    task = await consumer.next()
    assert task.fields == Like(id=ids[0], attempt=2)
    await task.ack()
    assert (await queue.purge(ids[1]), await queue.purge()) == (1, len(ids) - 2)
    assert await queue.get() == Like(dead=0, oldest_ms=0)


async def test_waiting_tasks_are_listed_cancelled_and_purged(queue: Queue) -> None:
    delayed, held, *ready = await submit_more_than_a_page(queue)
    consumer = queue.consume()
    await (await consumer.next()).requeue(delay_ms=HOUR_MS)
    assert (await consumer.next())["id"] == held
    assert await queue.waiting_tasks() == [
        {"id": delayed, "value": "letter", "attempts": 1, "delayed": True, "sequence": "", "blocked": False},
        *(Like(id=task, value="letter", attempts=0, delayed=False) for task in ready),
    ]

    assert (await queue.cancel(delayed), await queue.cancel(held)) == (True, False)
    with fails("task_failed", "cancelled"):
        await (await queue.submitted(delayed)).end()
    assert await queue.purge_waiting() == len(ready)


async def test_a_keyed_task_is_submitted_once_and_fenced_when_its_hold_expires(
    queue: Queue, here: Client, there: Client, name: str
) -> None:
    first = await queue.submit("work", key="order 17", retention_ms=HOUR_MS, hold_ms=1_000)
    assert (await queue.submit("again", key="order 17"))["id"] == first["id"]
    await queue.submit("later", delay_ms=HOUR_MS)
    assert await queue.get() == Like(ready=1, delayed=1)

    slow, results = await queue.consume().next(), here.map(name)
    assert 0 < await slow.extend(1_100) <= 1_100
    await results.fenced(slow["fence"]).put("result", "half")
    task = await there.group(name).queue().consume().next()
    assert task.fields == Like(id=first["id"], value="work", attempt=2)
    await task.reply("done")
    await results.fenced(task["fence"]).put("result", "whole")

    with fails("task_unknown"):
        await slow.extend()
    with fails("stale_term"):
        await results.fenced(slow["fence"]).put("result", "late")
    assert await first.end() == "done"


async def test_a_task_is_for_one_member_or_for_everyone(queue: Queue, here: Client, name: str) -> None:
    replying, failing, leaving = [await here.group(name).join() for _ in range(3)]
    for_one, for_all = await queue.submit("one", member=failing["id"]), await queue.submit("all", everyone=True)
    await (await queue.consume(member=replying["id"]).next()).reply("reloaded")
    addressed, copy = await queue.consume(credit=2, member=failing["id"]).take(2)
    assert addressed.fields == Like(id=for_one["id"], value="one")
    await copy.fail("no such file")
    await leaving.leave()

    assert await for_all.ends() == [
        Like(member=replying["id"], status="done", reply="reloaded"),
        Like(member=failing["id"], status="failed", reason="no such file"),
        Like(member=leaving["id"], status="left"),
    ]
    with fails("task_failed", "1 of 3 members failed"):
        await for_all.end()


async def test_a_task_for_member_0_is_refused_and_goes_to_no_other(queue: Queue) -> None:
    with fails("invalid_argument", "member"):
        await queue.submit("for the leader of a group that has none", member=0)


async def test_a_schedule_submits_a_task_for_each_due_time(queue: Queue, here: Client, name: str) -> None:
    interval_ms = 100
    schedule = await queue.set_schedule("tick", "all", interval_ms=interval_ms, grace_ms=HOUR_MS)
    first, second = await here.group(name).work(concurrency=2).take(2)
    first, second = sorted((first, second), key=lambda job: job["id"])
    assert first.event == Like(schedule="tick", value="all", due_ms=schedule["next_due_ms"])
    assert second["due_ms"] == first["due_ms"] + interval_ms
    assert (await queue.consume().next()).fields == Like(schedule="tick", value='"all"')

    [listed] = await queue.schedules()
    assert listed["last_due_ms"] >= second["due_ms"] and listed["last_task"] >= second["id"]
    assert [await queue.delete_schedule("tick") for _ in range(2)] == [True, False]


async def test_a_schedule_is_listed_with_its_options(queue: Queue) -> None:
    options = ScheduleOptions(
        cron="30 2 1 1 *",
        time_zone="Europe/Berlin",
        missed="none",
        grace_ms=1_000,
        max_attempts=2,
        priority=3,
        retention_ms=HOUR_MS,
        hold_ms=60_000,
    )
    schedule = await queue.set_schedule("yearly", 0, **options)
    assert schedule == Like(name="yearly", interval_ms=0, last_due_ms=0, last_task=0, **options)
    assert f"{datetime.fromtimestamp(schedule['next_due_ms'] / 1_000, UTC):%m-%d %H:%M}" == "01-01 01:30"
    assert await queue.schedules() == [schedule]
    with fails("invalid_argument"):
        await queue.set_schedule("never", 0)
