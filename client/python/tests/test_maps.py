"""Keys, values, and writes that are applied once."""

from __future__ import annotations

import asyncio

import pytest
from proxy import Proxy

from coterie import Client, Entry, Error, Replication, Revision, map_event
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


async def test_a_write_without_any_response_is_unknown_and_can_be_retried(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    async with Client(proxy.endpoint, timeout=0.5) as client:
        assert await client.map(name).get("key") is None
        proxy.hold_responses()
        with pytest.raises(Error, match="unknown") as lost:
            await client.map(name).put_if_absent("key", b"value")
    assert (lost.value.code, lost.value.retry) == ("unknown", "later")
    assert lost.value.request is not None
    again = clients[1].map(name).with_request(lost.value.request)
    assert await again.put_if_absent("key", b"value") is not None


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


async def test_create_returns_the_replication_and_rejects_overrides_on_disk(clients: list[Client], name: str) -> None:
    client = clients[0]
    assert await client.map(name).create() == await client.lock(name).create() == Replication(2, asynchronous=False)
    for make in (client.map(name).create, client.lock(name).create):
        with pytest.raises(Error, match="replication") as rejected:
            await make(Replication(backups=1))
        assert rejected.value.code == "invalid_argument"
    with pytest.raises(Error, match="replication"):
        await client.group(name).create(replication=Replication(asynchronous=True))


async def test_the_wait_for_a_latch_records_its_fencing_token(clients: list[Client], name: str) -> None:
    entries = clients[0].map(name)
    await entries.latch("ready", 1).count_down()
    async with clients[0].lock(name) as former:
        stale = entries.fenced(former.fence())

    async with clients[0].lock(name) as holder:
        await entries.fenced(holder.fence()).latch("ready", 1).wait()
        with pytest.raises(Error, match="stale_term"):
            await stale.delete("ready")
        with pytest.raises(Error, match="stale_term"):
            await stale.latch("ready", 1).wait()


async def test_a_fenced_read_needs_a_fence(clients: list[Client], name: str) -> None:
    with pytest.raises(Error, match="invalid_argument: fence"):
        await clients[0].map(name).get_fenced("checkpoint")
