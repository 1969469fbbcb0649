"""The end of a run: what it stops, what it leaves alone, and what is logged."""

from __future__ import annotations

import asyncio
import gc
import pickle
import queue
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import asdict
from typing import Any
from weakref import WeakKeyDictionary

import pytest
from proxy import Proxy
from support import until

from coterie import Client, Error, Fence, Group, Message, Shard, Term, is_cancelled, sync, until_cancelled
from coterie._connection import Connection

each_claim = pytest.mark.parametrize("claim", ["lead", "shard", "task"])


@asynccontextmanager
async def background(call: Coroutine[Any, Any, object]) -> AsyncIterator[None]:
    task = asyncio.create_task(call)
    try:
        yield
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def repeat(claim: str, group: Group, work: Callable[[Fence], Awaitable[object]]) -> None:
    """Runs the work under a claim, and again after it has failed or returned."""
    if claim == "shard":
        await group.own_shards(1, lambda shard: work(shard.fence()))
    elif claim == "task":
        await group.create()
        for _ in range(2):
            await group.queue("mail").submit("null")
        worker = group.worker()
        worker.handle("mail", lambda job: work(job.fence()))
        await worker.run()
    else:

        async def lead(_: Term) -> None:
            await work(member.fence())

        async with group.join() as member:
            while True:
                with suppress(OSError):
                    await member.lead(lead)


async def fail() -> None:
    raise OSError("the disk is full")


@each_claim
async def test_the_rest_of_a_failed_gather_stops_before_the_next_run(
    clients: list[Client], name: str, claim: str
) -> None:
    steps: asyncio.Queue[str] = asyncio.Queue()

    async def pump() -> None:
        steps.put_nowait("starts")
        try:
            await asyncio.Future()
        finally:
            steps.put_nowait("stops")

    async with background(repeat(claim, clients[0].group(name), lambda _: asyncio.gather(pump(), fail()))):
        assert [await steps.get() for _ in range(3)] == ["starts", "stops", "starts"]


async def test_a_release_waits_for_all_tasks_of_a_cancelled_gather(clients: list[Client], name: str) -> None:
    started, was_held = asyncio.Event(), []

    async def pump(shard: Shard) -> None:
        started.set()
        try:
            await asyncio.Future()
        finally:
            await clients[0].map(name).fenced(shard.fence()).put("checkpoint", "last")
            was_held.append(shard.is_held())

    async with background(
        clients[0].group(name).own_shards(1, lambda shard: asyncio.gather(asyncio.Future(), pump(shard)))
    ):
        await started.wait()
    assert was_held == [True]


@each_claim
@pytest.mark.parametrize("fails", [True, False])
async def test_a_task_that_outlives_its_run_learns_of_the_end_and_is_not_cancelled(
    clients: list[Client], name: str, claim: str, fails: bool
) -> None:
    entries = clients[0].map(name)
    left_behind: list[asyncio.Task[bool]] = []
    fences: asyncio.Queue[Fence] = asyncio.Queue()

    async def outlive() -> bool:
        await until_cancelled()
        await entries.put("without a fence", "")
        return is_cancelled()

    async def work(fence: Fence) -> None:
        assert not is_cancelled()
        fences.put_nowait(fence)
        if left_behind:
            await asyncio.Future()
        left_behind.append(asyncio.create_task(outlive()))
        if fails:
            await fail()

    async with background(repeat(claim, clients[0].group(name), work)):
        ended, current = await fences.get(), await fences.get()
        assert await left_behind[0]
        if claim == "shard":
            with pytest.raises(Error, match="stale_term"):
                await entries.fenced(ended).put("checkpoint", "late")
        else:
            await entries.fenced(ended).put("checkpoint", "before any higher token")
        await entries.fenced(current).put("checkpoint", "next")
        assert pickle.loads(pickle.dumps(current)) == Fence(**asdict(current)) == current


def test_the_threads_of_failed_blocking_work_are_cancelled_and_fenced(endpoints: list[str], name: str) -> None:
    runs: queue.SimpleQueue[tuple[Shard, Future[None], Future[None]]] = queue.SimpleQueue()

    def work(shard: Shard) -> None:
        sleeping = threads.submit(copy_context().run, sync.sleep, 3_600)
        runs.put((shard, sleeping, threads.submit(copy_context().run, sync.until_cancelled)))
        raise OSError("the disk is full")

    with ThreadPoolExecutor() as threads, sync.Client(endpoints[0]) as client:
        threads.submit(client.group(name).own_shards, 1, work)
        failed, sleeping, waiting = runs.get()
        assert isinstance(sleeping.exception(), sync.Cancelled)
        waiting.result()

        assert runs.get()[0] == failed and not failed.is_held()
        with pytest.raises(Error, match="stale_term"):
            client.map(name).fenced(failed.fence()).put("checkpoint", "late")


async def test_a_failure_is_reported_after_its_handlers_have_stopped_and_until_the_sidecar_answers(
    clients: list[Client], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    group, read, handling = clients[0].group(name), Connection.read, asyncio.Event()
    shards: list[Shard] = []
    steps: asyncio.Queue[str] = asyncio.Queue()
    errors = [Error("deadline_exceeded", "played by the test", "later")]

    async def lossy_read(connection: Connection, method: str, *arguments: Any, **options: Any) -> Any:
        if method == "Groups/FailShard":
            steps.put_nowait("still held" if any(shard.is_held() for shard in shards) else "report")
            if errors:
                raise errors.pop()
        return await read(connection, method, *arguments, **options)

    async def work(shard: Shard) -> None:
        shards.append(shard)
        steps.put_nowait("run")
        await handling.wait()
        await fail()

    async def handle(shard: Shard, message: Message) -> None:
        shards.append(shard)
        await message.ack()
        handling.set()
        await asyncio.Future()

    async def failures() -> list[str]:
        return [failure.error for failure in (await group.shards()).failures]

    monkeypatch.setattr(Connection, "read", lossy_read)
    monkeypatch.setattr("coterie._ownership.HANDLER_GRACE", 0.1)
    async with background(group.own_shards(1, work, receivers={"chat": handle})):
        assert await steps.get() == "run"
        await group.messages("chat").send_to_owner("key", "")
        assert [await steps.get() for _ in range(3)] == ["report", "report", "run"]
        assert await until(failures) == ["OSError: the disk is full"]


async def test_messages_go_on_after_the_work_has_returned_also_with_its_fence(clients: list[Client], name: str) -> None:
    group = clients[0].group(name)
    runs: asyncio.Queue[Shard] = asyncio.Queue()

    async def handle(shard: Shard, message: Message) -> None:
        await clients[0].map(name).fenced(first.fence()).put(message.key, "")
        await message.reply(f"{first.is_held()} {shard.is_held()}")

    async with background(group.own_shards(1, runs.put, receivers={"chat": handle})):
        first, _ = await runs.get(), await runs.get()
        assert await group.messages("chat").send_to_owner("key", "") == b"False True"


def test_a_handler_gets_the_shard_of_the_work_and_holds_it_beyond_the_next_run(endpoints: list[str], name: str) -> None:
    runs: queue.SimpleQueue[Shard] = queue.SimpleQueue()
    started = threading.Event()

    def work(shard: Shard) -> None:
        runs.put(shard)
        shard.ready()
        started.set()

    def handle(shard: Shard, message: sync.Message) -> None:
        while runs.get_nowait() is not shard:
            pass
        runs.get()
        client.map(name).fenced(shard.fence()).put(message.key, "")
        message.reply(f"inside: {shard.is_held()}, outside: {threads.submit(shard.is_held).result()}")

    with ThreadPoolExecutor() as threads, sync.Client(endpoints[0]) as client:
        group = client.group(name)
        threads.submit(group.own_shards, 1, work, receivers={"chat": handle}, wait_for_ready=True)
        started.wait()
        assert group.messages("chat").send_to_owner("key", "") == b"inside: True, outside: False"


async def test_state_that_is_kept_by_the_shard_outlasts_its_runs(clients: list[Client], name: str) -> None:
    by_shard: WeakKeyDictionary[Shard, int] = WeakKeyDictionary()
    counts: asyncio.Queue[tuple[int, int]] = asyncio.Queue()

    async def work(shard: Any) -> None:
        gc.collect()
        by_shard[shard] = by_shard.get(shard, 0) + 1
        shard.runs = getattr(shard, "runs", 0) + 1
        counts.put_nowait((by_shard[shard], shard.runs))

    async with background(clients[0].group(name).own_shards(1, work)):
        assert [await counts.get() for _ in range(3)] == [(1, 1), (2, 2), (3, 3)]


async def test_a_later_membership_is_suspended_until_the_hung_work_returns(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    terms: asyncio.Queue[Term] = asyncio.Queue()
    may_return = asyncio.Event()

    async def work(term: Term) -> None:
        terms.put_nowait(term)
        try:
            await asyncio.Future()
        finally:
            await may_return.wait()

    async def suspension() -> str:
        return "".join(member.suspension for member in await clients[0].group(name).members())

    async with Client(proxy.endpoint) as client, background(client.group(name).lead(work)):
        hung = await terms.get()
        proxy.reset()
        assert f"term {hung}" in await until(suspension)
        assert terms.empty()
        may_return.set()
        assert await terms.get() > hung


async def test_a_blocked_loop_logs_each_loss_once_and_an_orderly_end_logs_none(
    clients: list[Client], name: str, caplog: pytest.LogCaptureFixture
) -> None:
    client = clients[0]
    runs: asyncio.Queue[Any] = asyncio.Queue()

    async def work(claim: object) -> None:
        runs.put_nowait(claim)
        await asyncio.Future()

    async with client.group(name).join() as member, background(client.group(name).own_shards(2, work)):
        shard, _ = await runs.get(), await runs.get()
        async with background(member.lead(work)):
            await runs.get()
            with pytest.raises(Error, match="token_unknown"):
                async with client.lock(name).acquire() as guard:
                    while shard.is_held() or guard.is_held() or member.guard():
                        time.sleep(0.01)  # noqa: ASYNC251
                    async with client.lock(name):
                        await guard.lost()
            for _ in range(3):
                await runs.get()
    await client.close()

    assert sorted(line.partition(" lost ")[0] for line in caplog.messages) == ["leadership", "lock", "shards"]
    assert all("was blocked for" in line for line in caplog.messages)
