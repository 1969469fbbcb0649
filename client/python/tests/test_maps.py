"""Keys, values, and writes that are applied once."""

from __future__ import annotations

import asyncio

import pytest
from support import FaultProxy, until

from coterie import Client, Entry, Error, Fence, Replication, Revision, map_event
from coterie.map_event import Part


async def test_a_conditional_write_succeeds_only_at_the_expected_revision(clients: list[Client], name: str) -> None:
    one, two = clients[0].map(name), clients[1].map(name)
    assert await one.get("mode") is None
    revision = await one.put("mode", b"fast")
    assert await two.get("mode") == Entry("mode", b"fast", revision)
    changed = await two.put_if("mode", b"slow", revision)
    assert changed is not None and changed > revision
    assert await one.put_if("mode", b"idle", revision) is None
    assert await one.put_if_absent("mode", b"idle") is None
    assert await one.delete_if("mode", revision) is False
    assert await one.put_if("mode", b"idle", Revision(0)) is None
    assert await one.delete_if("mode", Revision(0)) is False
    assert await one.get("mode") == Entry("mode", b"slow", changed)
    assert (await one.delete("mode"), await one.delete("mode")) == (True, False)


async def test_concurrent_compare_and_set_loses_no_increment(clients: list[Client], name: str) -> None:
    async def count(client: Client) -> None:
        counts = client.map(name)
        for _ in range(10):
            while (entry := await counts.get("count")) is not None:
                if await counts.put_if("count", b"%d" % (int(entry.value) + 1), entry.revision) is not None:
                    break

    await clients[0].map(name).put("count", b"0")
    await asyncio.gather(*map(count, clients))
    entry = await clients[0].map(name).get("count")
    assert entry is not None and entry.value == b"30"


async def test_entries_are_listed_in_the_order_of_their_keys_over_several_pages(
    clients: list[Client], name: str
) -> None:
    large = bytes(300_000)
    entries = clients[0].map(name)
    await asyncio.gather(*(entries.put(key, large) for key in ("b/3", "b/1", "a", "b/5", "b/2", "b/4")))
    assert [entry.key async for entry in entries.list("b/")] == ["b/1", "b/2", "b/3", "b/4", "b/5"]


async def test_a_watch_yields_the_entries_and_then_every_change(clients: list[Client], name: str) -> None:
    settings = clients[0].map(name)
    revision = await settings.put("a/1", b"x")
    await settings.put("b/1", b"x")
    async with clients[1].map(name).watch("a/") as watch:
        entries = (Entry("a/1", b"x", revision),)
        assert (await anext(watch)).kind == map_event.Snapshot(Part(entries, first=True, last=True))
        revision = await settings.put("a/2", b"y")
        await settings.delete("a/1")
        await settings.drop()
        kinds = [event.kind async for event in watch]
        put = map_event.Put(Entry("a/2", b"y", revision))
        assert kinds == [put, map_event.Deleted("a/1"), map_event.Dropped()]


async def test_a_write_whose_response_is_lost_is_retried_and_applied_once(
    clients: list[Client], proxy: FaultProxy, name: str
) -> None:
    there = clients[1].map(name)
    async with Client(proxy.endpoint) as client:
        assert await client.map(name).get("key") is None
        proxy.drops_responses = True
        writing = asyncio.create_task(client.map(name).put_if_absent("key", b"value"))
        entry = await until(lambda: there.get("key"))
        proxy.cut()
        proxy.restore()
        # A second application would have failed, because the key exists.
        assert await writing == entry.revision


async def test_a_write_without_any_response_is_unknown_and_can_be_retried(
    clients: list[Client], proxy: FaultProxy, name: str
) -> None:
    async with Client(proxy.endpoint, timeout=0.5) as client:
        assert await client.map(name).get("key") is None
        proxy.drops_responses = True
        with pytest.raises(Error, match="unknown") as lost:
            await client.map(name).put_if_absent("key", b"value")
    assert (lost.value.code, lost.value.retry) == ("unknown", "later")
    assert lost.value.request is not None
    again = clients[1].map(name).with_request(lost.value.request)
    assert await again.put_if_absent("key", b"value") is not None


async def test_many_writes_at_once_are_all_applied(clients: list[Client], name: str) -> None:
    counts = clients[0].map(name)
    revisions = await asyncio.gather(*(counts.put(f"{number:04}", b"") for number in range(500)))
    assert len(set(revisions)) == 500
    assert len([entry async for entry in counts.list()]) == 500


async def test_large_values_at_once_are_applied_and_a_larger_one_fails_alone(clients: list[Client], name: str) -> None:
    entries, sizes = clients[0].map(name), [2**20] * 5 + [2**20 + 1, 5 * 2**20]
    results = await asyncio.gather(*(entries.put(str(size), bytes(size)) for size in sizes), return_exceptions=True)
    assert [getattr(result, "code", "") for result in results] == [""] * 5 + ["too_large"] * 2


async def test_a_watch_that_is_not_read_delays_nobody_and_its_events_stay_in_the_sidecar(
    clients: list[Client], name: str
) -> None:
    entries, value = clients[0].map(name), bytes(100_000)
    async with entries.watch() as slow, entries.watch() as fast:
        await asyncio.gather(anext(slow), anext(fast))
        for _ in range(5):
            await entries.put("key", value)
            last = await anext(fast)
        assert slow._stream is not None and len(slow._stream.call._messages) <= 1
        assert [await anext(slow) for _ in range(5)][-1] == last


async def test_a_fenced_map_rejects_a_former_leader(clients: list[Client], name: str) -> None:
    plans = [client.map(name) for client in clients]
    async with clients[0].group(name).join() as first:
        old = await first.elected()
        await plans[0].fenced(Fence(group=name, token=old)).put("next", b"old")
    async with clients[1].group(name).join() as second:
        with pytest.raises(Error, match="not_leader"):
            first.fence()
        await second.elected()
        await plans[1].fenced(second.fence()).put("next", b"new")
        with pytest.raises(Error, match="stale_term"):
            await plans[0].fenced(Fence(group=name, token=old)).delete("next")
        assert (entry := await plans[2].get("next")) and entry.value == b"new"


async def test_create_returns_the_replication_and_rejects_overrides_on_disk(clients: list[Client], name: str) -> None:
    client = clients[0]
    assert await client.map(name).create() == await client.lock(name).create() == Replication(2, asynchronous=False)
    for make in (client.map(name).create, client.lock(name).create):
        with pytest.raises(Error, match="replication") as rejected:
            await make(Replication(backups=1))
        assert rejected.value.code == "invalid_argument"
    with pytest.raises(Error, match="replication"):
        await client.group(name).create(replication=Replication(asynchronous=True))
