"""Tasks in order for each key."""

from __future__ import annotations

from protocol import Like, fails, until
from sdk import Client, Queue


async def test_a_sequence_keeps_its_order_through_a_retry_and_delays_no_other(queue: Queue) -> None:
    first, second = [(await queue.submit(sequence="ada"))["id"] for _ in range(2)]
    assert await queue.get() == Like(ready=1, blocked=1)
    assert await queue.waiting_tasks() == [
        Like(id=first, sequence="ada", blocked=False),
        Like(id=second, sequence="ada", blocked=True),
    ]

    consumer = queue.consume(credit=4)
    stuck = await consumer.next()
    await queue.submit(sequence="bob")
    assert (await consumer.next())["sequence"] == "bob"
    await queue.submit()
    assert (await consumer.next()).fields == Like(sequence="", sequence_token=0)

    await stuck.requeue(delay_ms=1)
    again = await consumer.next()
    await again.ack()
    following = await consumer.next()
    assert [task["id"] for task in (stuck, again, following)] == [first, first, second]
    assert 0 < stuck["sequence_token"] < again["sequence_token"] < following["sequence_token"]
    await following.fail("no such address")
    assert await queue.dead_letters() == [Like(id=second, sequence="ada")]


async def test_a_handlers_fence_rejects_the_earlier_tasks_of_its_sequence(
    queue: Queue, there: Client, name: str
) -> None:
    worker, calling = there.group(name).work(concurrency=2), queue.call(1, sequence="ada")
    first = await worker.next()
    await queue.submit("2", sequence="ada")
    await there.map(name).fenced(first["fence"]).put("ada", "1")
    assert await queue.get() == Like(held=1, blocked=1)
    await first.returns("done")
    assert await calling == "done"

    second = await worker.next()
    assert second.event == Like(value=2, sequence="ada") and second["sequence_token"] > first["sequence_token"]
    await there.map(name).fenced(second["fence"]).put("ada", "2")
    with fails("stale_term"):
        await there.map(name).fenced(first["fence"]).put("ada", "late")


async def test_a_wrong_sequence_is_refused(queue: Queue) -> None:
    for wrong in ("two\nlines", ""):
        with fails("invalid_argument", "sequence"):
            await queue.submit(sequence=wrong)
    with fails("invalid_argument", "sequence"):
        await queue.submit(sequence="ada", everyone=True)


async def test_a_queue_can_be_told_to_continue_past_a_dead_letter(queue: Queue) -> None:
    await queue.configure(halt_on_dead_letter=False)
    for step in ("mail", "text"):
        await queue.submit(step, sequence="ada")
    consumer = queue.consume(credit=2)
    await (await consumer.next()).fail("no such address")
    assert (await consumer.next())["value"] == "text"


async def test_a_sequence_halts_at_its_dead_letter_until_that_is_redriven_or_purged(queue: Queue) -> None:
    for step in ("order", "pay", "ship"):
        await queue.submit(step, sequence="ada")
    consumer = queue.consume(credit=3)
    await (await consumer.next()).fail("the database is down")
    assert await queue.get() == Like(dead=1, blocked=2, held=0)
    assert await queue.halted_sequences() == 1

    await queue.redrive()
    order = await consumer.next()
    await order.ack()
    pay = await consumer.next()
    await pay.fail("the card has expired")
    await queue.purge()
    assert [task["value"] for task in (order, pay, await consumer.next())] == ["order", "pay", "ship"]
    assert await queue.halted_sequences() == 0


async def test_a_schedule_that_forbids_overlap_skips_due_times_while_its_task_runs(queue: Queue) -> None:
    interval_ms = 100
    await queue.set_schedule("tick", 0, interval_ms=interval_ms, forbid_overlap=True)
    consumer = queue.consume(credit=2)
    first = await consumer.next()

    async def has_skipped() -> bool:
        [schedule] = await queue.schedules()
        return bool(schedule["next_due_ms"] > first["due_ms"] + 2 * interval_ms)

    await until(has_skipped, True)
    assert await queue.get() == Like(held=1, ready=0, blocked=0)
    await first.ack()
    assert (await consumer.next())["due_ms"] > first["due_ms"] + 2 * interval_ms
    await queue.delete_schedule("tick")
