"""What the shared scenarios do not reach of shards: cancellation, arguments and threads."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import pytest

from coterie import Client, Error, Shard, shard_of, sync


async def test_a_second_cancellation_does_not_interrupt_the_last_checkpoint(clients: list[Client], name: str) -> None:
    started, stopping, may_write = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def work(shard: Shard) -> None:
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            stopping.set()
            await may_write.wait()
            await clients[0].map(name).fenced(shard.fence()).put("last", "")

    owning = asyncio.create_task(clients[0].group(name).own_shards(1, work))
    for step in (started, stopping):
        await step.wait()
        owning.cancel()
    with pytest.raises(asyncio.CancelledError):
        await owning

    may_write.set()
    await clients[0].close()
    assert await clients[1].map(name).get("last") is not None


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("count", "8"),
        ("max_shards", -1),
        ("max_shards", 1.5),
        ("rebalance_delay", timedelta(1)),
        ("confirm_timeout", 0.5),
    ],
)
async def test_a_wrong_argument_is_refused_by_name(clients: list[Client], name: str, field: str, value: Any) -> None:
    arguments: dict[str, Any] = {"count": 8, "work": None, field: value}
    with pytest.raises(Error, match=f"invalid_argument: {field}"):
        await clients[0].group(name).own_shards(**arguments)


def test_blocking_work_and_handlers_each_get_a_thread_and_a_close_stops_them(
    endpoints: list[str], name: str, caplog: pytest.LogCaptureFixture
) -> None:
    count = 8
    together = threading.Barrier(count + 1)

    def work(_: Shard) -> None:
        together.wait()
        try:
            sync.sleep(60)
        finally:
            raise OSError("the disk is full")

    def answer(shard: Shard, message: sync.Message) -> None:
        message.reply(f"{message.key} is in {shard.index}")

    with ThreadPoolExecutor() as threads, sync.Client(endpoints[0]) as client:
        group = client.group(name)
        owning = threads.submit(group.own_shards, count, work, receivers={"chat": answer})
        together.wait()
        assert group.messages("chat").send_to_owner("ada", "") == f"ada is in {shard_of('ada', count)}".encode()
        assert next(group.watch_shards()).owners == group.shards().owners

    with pytest.raises(Error, match="closed"):
        owning.result()
    assert caplog.text.count("OSError: the disk is full") == count
