"""One client on several event loops, and a connection that falls silent."""

from __future__ import annotations

import asyncio
import gc
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from proxy import Proxy

from coterie import Client, Error, SessionState, map_event


def open_descriptors() -> int:
    gc.collect()
    return len(os.listdir("/dev/fd"))


@pytest.mark.filterwarnings("error")
def test_a_client_works_on_one_loop_after_another_and_leaves_no_connection(endpoints: list[str], name: str) -> None:
    before, client = open_descriptors(), Client(endpoints[0])
    counter = client.map(name).counter("count")
    assert [asyncio.run(counter.add()) for _ in range(3)] == [1, 2, 3]
    assert open_descriptors() <= before

    abandoned = asyncio.new_event_loop()
    abandoned.run_until_complete(counter.add())
    abandoned.close()
    assert asyncio.run(counter.add()) == 5
    assert open_descriptors() <= before


def test_a_watch_continues_on_the_next_loop(endpoints: list[str], name: str) -> None:
    entries = Client(endpoints[0]).map(name)
    watch = entries.watch()

    async def next_change() -> map_event.Kind:
        return (await anext(watch)).kind

    assert isinstance(asyncio.run(next_change()), map_event.Snapshot)
    revision = asyncio.run(entries.put("key", "x"))
    assert asyncio.run(next_change()) == map_event.Put(map_event.Entry("key", b"x", revision))


def test_the_loops_of_several_threads_share_a_client(endpoints: list[str], name: str) -> None:
    counter = Client(endpoints[0]).map(name).counter("count")

    async def count() -> list[int]:
        return await asyncio.gather(*(counter.add() for _ in range(20)))

    with ThreadPoolExecutor(4) as threads:
        counted = [number for numbers in threads.map(lambda _: asyncio.run(count()), range(4)) for number in numbers]
    assert sorted(counted) == list(range(1, 81))


async def test_a_close_on_another_loop_ends_the_calls_of_this_one(clients: list[Client], name: str) -> None:
    async with clients[0].group(name).join() as member:
        waiting = asyncio.create_task(clients[0].map(name).latch("never", 1).wait())
        await asyncio.to_thread(asyncio.run, clients[0].close())
        await member.ended()
        with pytest.raises(Error, match="closed"):
            await waiting


async def test_a_connection_that_answers_no_ping_is_given_up(
    proxy: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coterie._http2.PING_INTERVAL", 0.5)
    async with Client(proxy.endpoint) as client, client.map(name).watch() as watch:
        await anext(watch)
        proxy.hold_responses()
        assert (await anext(watch)).kind == map_event.Connection(SessionState.SUSPENDED)
