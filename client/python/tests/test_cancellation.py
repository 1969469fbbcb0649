"""A cancelled call leaves nothing behind, even while the program keeps its task or exception."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, ExitStack, suppress

import pytest
from proxy import Proxy
from support import until, until_waiting

from coterie import Client, Queue, Term, sync


async def stay_in(context: AbstractAsyncContextManager[object]) -> None:
    async with context:
        await asyncio.Event().wait()


async def cancel_at_many_moments(enter: Callable[[], AbstractAsyncContextManager[object]]) -> list[asyncio.Task[None]]:
    """Cancels tasks at varying moments. Every other task is cancelled repeatedly, as anyio does, even in cleanup."""
    tasks = []
    for number in range(120):
        task = asyncio.create_task(stay_in(enter()))
        await asyncio.wait([task], timeout=number / 10_000)
        while task.cancel():
            await asyncio.wait([task], timeout=0 if number % 2 else None)
        tasks.append(task)
    return tasks


async def until_consumers(queue: Queue, count: int) -> None:
    async def reached() -> bool:
        return (await queue.get()).consumers == count

    await until(reached)


async def test_cancelled_joins_leave_no_member(clients: list[Client], name: str) -> None:
    group = clients[0].group(name)
    tasks = await cancel_at_many_moments(group.join)
    async with group.join() as last:
        await last.elected()
    assert all(task.cancelled() for task in tasks)


async def test_a_join_that_is_cancelled_while_its_response_arrives_leaves_no_member(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    group, tasks = clients[0].group(name), []

    async def is_empty() -> bool:
        return not await group.members()

    async with Client(proxy.endpoint) as client:
        await client.group(name).create()
        for turns in range(16):
            proxy.hold_responses()
            tasks.append(asyncio.create_task(stay_in(client.group(name).join())))
            await until(group.members)
            proxy.restore()
            for _ in range(turns):
                time.sleep(0.002)  # noqa: ASYNC251 - the response arrives while the event loop stands still
                await asyncio.sleep(0)
            tasks[-1].cancel()
            await until(is_empty)


async def test_cancelled_acquires_leave_the_lock_free(clients: list[Client], name: str) -> None:
    lock = clients[0].lock(name)
    tasks = await cancel_at_many_moments(lambda: lock.acquire(ttl=3_600))
    async with lock.acquire(wait=20):
        assert all(task.cancelled() for task in tasks)


async def test_a_grant_that_arrives_after_the_cancellation_is_released_before_the_client_closes(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    lock = clients[0].lock(name)
    async with Client(proxy.endpoint) as client:
        async with lock:
            waiter = asyncio.create_task(stay_in(client.lock(name).acquire(ttl=3_600)))
            await until_waiting(lock, 1)
            proxy.hold_responses()
        await until_waiting(lock, 0)
        waiter.cancel()
        await asyncio.wait([waiter])
        proxy.restore()
    async with lock.acquire(wait=20):
        pass


@pytest.mark.parametrize("blocks", [False, True])
async def test_a_block_that_times_out_does_not_wait_for_a_silent_sidecar(
    clients: list[Client], proxy: Proxy, name: str, blocks: bool
) -> None:
    loop = asyncio.get_running_loop()
    client, blocking = Client(proxy.endpoint, timeout=60), sync.Client(proxy.endpoint, timeout=60)

    async def hold() -> None:
        async with asyncio.timeout(None) as limit, client.lock(name):
            proxy.hold_responses()
            limit.reschedule(0)
            await asyncio.Event().wait()

    def hold_blocking() -> None:
        with ExitStack() as limit, blocking.lock(name):
            loop.call_soon_threadsafe(proxy.hold_responses)
            limit.enter_context(sync.timeout(0))
            sync.sleep(1)

    holding = asyncio.create_task(asyncio.to_thread(hold_blocking) if blocks else hold())
    await asyncio.wait([holding], timeout=20)
    assert isinstance(holding.exception(), TimeoutError)
    proxy.restore()
    async with clients[0].lock(name).acquire(wait=20):
        await client.close()


async def test_a_lead_that_is_cancelled_twice_releases_once_its_work_has_stopped(
    clients: list[Client], name: str
) -> None:
    started, stopping, may_stop = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def work(_: Term) -> None:
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            stopping.set()
            await may_stop.wait()

    group = clients[0].group(name)
    async with group.join() as first, group.join() as second:
        leading = asyncio.create_task(first.lead(work))
        for moment in (started, stopping):
            await moment.wait()
            leading.cancel()
        assert (await group.get()).leader == first.id
        may_stop.set()
        await second.elected()


@pytest.mark.parametrize("fails", [False, True])
async def test_a_consumer_ends_with_its_task(clients: list[Client], name: str, fails: bool) -> None:
    await clients[0].group(name).create()
    queue = clients[0].group(name).queue("mail")

    async def consume() -> None:
        consumer = queue.consume()
        async for _ in consumer:
            raise RuntimeError("the work failed")

    task = asyncio.create_task(consume())
    await until_consumers(queue, 1)
    if fails:
        await queue.submit("letter")
    else:
        task.cancel()
    await until_consumers(queue, 0)
    assert task.cancelled() or task.exception()


async def test_a_consumer_ends_with_a_loop_that_timed_out(clients: list[Client], name: str) -> None:
    await clients[0].group(name).create()
    queue = clients[0].group(name).queue("mail")
    await queue.submit("letter")
    with pytest.raises(TimeoutError) as kept:
        async with asyncio.timeout(None) as limit:
            async for _ in queue.consume():
                limit.reschedule(0)
    await until_consumers(queue, 0)
    assert kept.value.__cause__


async def test_a_consumer_whose_waits_are_cancelled_gets_the_first_attempt(clients: list[Client], name: str) -> None:
    await clients[0].group(name).create()
    queue = clients[0].group(name).queue("mail")
    await queue.submit("letter")
    task = None
    async with queue.consume() as consumer:
        while task is None:
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    task = await anext(consumer)
        assert task.attempt == 1


async def test_two_readers_of_one_consumer_get_different_tasks(clients: list[Client], name: str) -> None:
    await clients[0].group(name).create()
    queue = clients[0].group(name).queue("mail")
    submitted = [(await queue.submit("letter")).id for _ in range(3)]
    async with queue.consume(credit=3) as consumer:
        tasks = [await anext(consumer), *await asyncio.gather(anext(consumer), anext(consumer))]
    assert [task.id for task in tasks] == submitted
