"""Workers, typed queues and schedules."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, NoReturn

import pytest
import pytest_asyncio

from coterie import RAW, Client, Codec, Error, Group, Job, PermanentError, RetryPolicy, Worker, json_codec, sync


@dataclass
class Sum:
    left: int
    right: int


@pytest_asyncio.fixture
async def group(clients: list[Client], name: str) -> Group:
    await clients[0].group(name).create()
    return clients[0].group(name)


@asynccontextmanager
async def running(worker: Worker) -> AsyncIterator[asyncio.Task[None]]:
    run = asyncio.create_task(worker.run())
    try:
        yield run
    finally:
        worker.stop()
        await run


async def test_handlers_run_concurrently_and_reply_with_typed_values(group: Group) -> None:
    together = asyncio.Barrier(3)

    async def add(job: Job[Sum]) -> int:
        await together.wait()
        return job.value.left + job.value.right

    async def reverse(job: Job[bytes]) -> bytes:
        return job.value[::-1]

    worker = group.worker()
    worker.handle("sums", add, concurrency=3, codec=json_codec(Sum))
    worker.handle("bytes", reverse, codec=RAW, reply_codec=RAW)
    sums = group.queue("sums").typed(json_codec(Sum), json_codec(int))
    async with running(worker):
        assert await asyncio.gather(*(sums.call(Sum(number, 1)) for number in range(3))) == [1, 2, 3]
        assert await group.queue("bytes").typed(RAW, RAW).call(b"\xff\x00") == b"\x00\xff"


async def test_a_failure_is_retried_and_a_permanent_one_becomes_a_dead_letter(group: Group) -> None:
    async def handle(job: Job[str]) -> Any:
        if job.value == "permanent":
            raise PermanentError("ü" * 200)
        if job.value == "always" or (job.value == "twice" and job.attempt < 3):
            raise OSError("no route")
        return {"twice": job.attempt, "odd": object(), "large": "x" * 1_100_000}[job.value]

    worker, queue = group.worker(), group.queue("mail")
    worker.handle("mail", handle, retry=RetryPolicy(first_pause=0.001, attempts=3))
    async with running(worker):
        assert await queue.typed().call("twice") == 3
        reasons = {"permanent": "ü{126}$", "always": "OSError: no route", "odd": "cannot encode", "large": "rejected"}
        for value, reason in reasons.items():
            with pytest.raises(Error, match=f"task_failed: .*{reason}"):
                await queue.typed().call(value)
        with pytest.raises(Error, match="cannot decode"):
            await (await queue.submit("{")).end()


async def test_a_reply_outlasts_an_outage(group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    async def reject_once(*_: object) -> None:
        monkeypatch.undo()
        raise Error("no_quorum", "played by the test", "later")

    async def handle(job: Job[None]) -> int:
        return job.attempt

    monkeypatch.setattr("coterie.Task.reply", reject_once)
    worker = group.worker()
    worker.handle("mail", handle)
    async with running(worker):
        assert await group.queue("mail").typed().call(None) == 1


async def test_a_plain_function_runs_once_and_its_task_names_the_fix(group: Group) -> None:
    calls: list[object] = []
    worker = group.worker()
    worker.handle("mail", calls.append)  # type: ignore[arg-type]
    async with running(worker):
        with pytest.raises(Error, match="make it `async def`"):
            await group.queue("mail").typed().call(None)
    assert len(calls) == 1


class Unprintable(Exception):
    def __str__(self) -> NoReturn:
        raise SystemExit

    __repr__ = __str__


class UnprintablePermanent(Unprintable, PermanentError):
    pass


class UnprintableBase(BaseException):
    def __repr__(self) -> NoReturn:
        raise ValueError


RAISED: list[Callable[[], BaseException]] = [
    *(BaseException, asyncio.CancelledError, SystemExit, StopIteration, StopAsyncIteration, GeneratorExit),
    *(sync.Cancelled, Unprintable, UnprintablePermanent, UnprintableBase, lambda: OSError("\ud800" * 5_000)),
]


@pytest.mark.parametrize("blocks", [False, True])
async def test_nothing_that_a_handler_raises_stalls_its_worker(
    group: Group, clients: list[Client], blocks: bool
) -> None:
    # On the main thread, KeyboardInterrupt is Ctrl-C, and ends the program.
    raised = [*RAISED, KeyboardInterrupt] if blocks else RAISED

    def handle(job: Job[int]) -> str:
        if job.value < len(raised):
            raise raised[job.value]()
        return "works"

    async def handle_async(job: Job[int]) -> str:
        return handle(job)

    worker, blocking = group.worker(), sync.Client(clients[0].endpoint).group(group.name).worker()
    worker.handle("mail", handle_async)
    blocking.handle("mail", handle)
    run = asyncio.create_task(asyncio.to_thread(blocking.run) if blocks else worker.run())
    try:
        for number in range(len(raised)):
            with pytest.raises(Error, match="task_failed"):
                await group.queue("mail").typed().call(number, max_attempts=1)
        assert await group.queue("mail").typed().call(len(raised)) == "works"
    finally:
        worker.stop()
        blocking.stop()
        await run


async def test_neither_a_handler_that_cancels_itself_nor_a_codec_that_exits_stalls_a_worker(group: Group) -> None:
    async def cancel(_: Job[None]) -> None:
        task = asyncio.current_task()
        assert task is not None
        task.cancel()

    exits: Codec[None] = Codec(str, lambda _: sys.exit())
    worker = group.worker()
    worker.handle("cancels", cancel)
    worker.handle("exits", cancel, codec=exits)
    async with running(worker):
        for queue, reason in (("cancels", "CancelledError"), ("exits", "SystemExit")) * 2:
            with pytest.raises(Error, match=f"task_failed: .*{reason}"):
                await group.queue(queue).typed().call(None, max_attempts=1)


async def test_an_empty_result_is_a_reply(group: Group) -> None:
    async def handle(_: Job[None]) -> Any:
        return None

    worker = group.worker()
    worker.handle("json", handle)
    worker.handle("raw", handle, reply_codec=RAW)
    async with running(worker):
        for queue, reply in (("json", b"null"), ("raw", b"")):
            assert await (await group.queue(queue).submit("", complete_when="replied")).end() == reply
        assert await (await group.queue("json").submit("null", complete_when="acknowledged")).end() is None


async def test_a_handler_may_return_the_result_of_any_call(clients: list[Client], group: Group, name: str) -> None:
    entries, later = clients[0].map(name), group.queue("later")
    blocking = sync.Client(clients[0].endpoint).group(name).queue("later")
    results: list[object] = [await entries.put("key", b"\xff"), await entries.get("key")]
    results += [await entries.add("sum"), await group.get()]
    results += [await later.set_schedule("daily", "", cron="0 7 * * *"), await later.get(), await clients[0].status()]
    tasks: list[Any] = [await later.submit(""), await later.typed().submit(1)]
    tasks += [blocking.submit(""), blocking.typed().submit(1)]
    results += tasks

    worker = group.worker()
    worker.handle("mail", lambda job: asyncio.sleep(0, results[job.value]))
    async with running(worker):
        replies = [await group.queue("mail").typed().call(index) for index in range(len(results))]
    assert [replies[0], *replies[-4:]] == [results[0], *(task.id for task in tasks)]
