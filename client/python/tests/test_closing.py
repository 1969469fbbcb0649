"""A close and a leave give nothing away that the application still uses."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from coterie import Client, Error, Job, Term, sync

STEPS = 20
"""Calls of the work that is running, each of which a close that did not wait could overtake."""
FOR_EVER = 3_600


@pytest_asyncio.fixture
async def client(endpoints: list[str]) -> AsyncIterator[Client]:
    async with Client(endpoints[0], timeout=30) as client:
        yield client


async def test_a_close_waits_for_a_holder_which_may_take_another_lock(client: Client, name: str) -> None:
    async with client.lock(name) as guard:
        closing = asyncio.create_task(client.close())
        async with client.semaphore(f"{name}-inner", 2):
            await client.map(name).put("last", "")
        assert guard.is_held()
    await closing


def test_a_close_waits_for_another_thread_but_not_for_its_own(endpoints: list[str], name: str) -> None:
    client, inside = sync.Client(endpoints[0]), threading.Event()
    sums: list[int] = []

    def hold() -> None:
        with client.lock(name):
            inside.set()
            sums.extend(client.map(name).counter("steps").add() for _ in range(STEPS))

    with pytest.raises(Error, match="closed"), client.lock(f"{name}-own"):
        threading.Thread(target=hold).start()
        inside.wait()
        client.close(grace=FOR_EVER)
    assert len(sums) == STEPS


async def test_a_close_inside_a_block_does_not_wait_for_itself(client: Client, name: str) -> None:
    with pytest.raises(Error, match="closed"):
        async with client.lock(name):
            await client.close(grace=FOR_EVER)


async def test_a_close_ends_holders_that_keep_coming_between_their_blocks(client: Client, name: str) -> None:
    inside, busy = [], asyncio.Event()

    async def repeat() -> None:
        with pytest.raises(Error, match="closed"):
            while True:
                async with client.semaphore(name, 3) as share:
                    inside.append(share)
                    if await client.map(name).counter("steps").add() == STEPS:
                        busy.set()
                    inside.remove(share)

    holders = asyncio.gather(*(repeat() for _ in range(5)))
    await busy.wait()
    await client.close(grace=FOR_EVER)
    await holders
    assert not inside


async def test_a_holder_that_outlasts_the_grace_loses_its_lock_with_a_warning(
    client: Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(Error, match="closed"):
        async with client.lock(name) as guard:
            await asyncio.create_task(client.close(grace=0.01))
            await guard.lost()
    assert "closing the client while its work runs" in caplog.text


async def test_a_close_lets_a_running_handler_finish(client: Client, clients: list[Client], name: str) -> None:
    started = asyncio.Event()

    async def handle(_: Job[None]) -> int:
        started.set()
        return max([await client.map(name).counter("steps").add() for _ in range(STEPS)])

    worker = client.group(name).worker()
    worker.handle("mail", handle)
    await client.group(name).create()
    running = asyncio.create_task(worker.run())
    task = await clients[1].group(name).queue("mail").typed().submit(None, max_attempts=1)

    await started.wait()
    await client.close()
    assert await task.end() == STEPS
    with pytest.raises(Error, match="closed"):
        await running


async def test_a_handler_that_closes_its_client_does_not_wait_for_itself(client: Client, name: str) -> None:
    await client.group(name).create()
    await client.group(name).queue("mail").submit("")
    worker = client.group(name).worker(grace=FOR_EVER)
    worker.handle("mail", lambda _: client.close(grace=FOR_EVER))
    with pytest.raises(Error, match="closed"):
        await worker.run()


async def test_a_member_leaves_after_its_work_has_stopped(client: Client, name: str) -> None:
    group, started, leaders = client.group(name), asyncio.Event(), set()

    async def work(_: Term) -> None:
        started.set()
        try:
            await asyncio.Future()
        finally:
            for _step in range(STEPS):
                leaders.add((await group.get()).leader)

    async with group.join() as member:
        leading = asyncio.create_task(member.lead(work))
        await started.wait()
    assert await group.members() == ()

    with pytest.raises(Error, match="member_unknown"):
        await leading
    assert leaders == {member.id}
