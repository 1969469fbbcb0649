"""Entries that end, additions, transactions, and the handles that count in an entry."""

from __future__ import annotations

import asyncio
import time
from datetime import timedelta
from typing import Any

import pytest
from support import FaultProxy, until

from coterie import Change, Client, Condition, Entry, Error, Expiry, Revision, map_event


async def test_an_entry_expires_unless_a_put_makes_it_permanent(clients: list[Client], name: str) -> None:
    entries = clients[0].map(name)
    await entries.put("kept", "x", ttl=600, ephemeral=True)
    assert (found := await entries.get_with_expiry("kept")) and found[1].ephemeral
    assert found[1].at == pytest.approx(time.time() + 600, abs=60)
    revision = await entries.put("kept", "y")
    assert await entries.get_with_expiry("kept") == (Entry("kept", b"y", revision), Expiry(None, False))
    async with clients[1].map(name).watch("brief") as watch:
        await anext(watch)
        await entries.put("brief", "x", ttl=0.1)
        await anext(watch)
        assert (await anext(watch)).kind == map_event.Deleted("brief", expired=True)
    assert await entries.get_with_expiry("brief") is None


async def test_a_wrong_duration_or_type_is_named_as_the_caller_wrote_it(clients: list[Client], name: str) -> None:
    entries, queue = clients[0].map(name), clients[0].group(name).queue("q")
    wrong: Any
    for wrong in (0, -1, 0.05, 400 * 24 * 3_600):
        with pytest.raises(Error, match=f"invalid_argument.*ttl: is {wrong} seconds; give 0.1 seconds"):
            await entries.put("k", "x", ttl=wrong)
    with pytest.raises(Error, match="period: is 0 seconds"):
        await entries.rate_limiter("k", 1, 0).try_acquire()
    with pytest.raises(Error, match="interval: is 0 seconds"):
        await queue.set_schedule("s", interval=0)
    wrong = timedelta(minutes=1)
    with pytest.raises(TypeError, match=r"ttl: must be a number of seconds.*total_seconds"):
        await entries.add("k", ttl=wrong)
    with pytest.raises(TypeError, match="key: must be str, not timedelta"):
        entries.rate_limiter(wrong, 1, 1)
    with pytest.raises(TypeError, match="key: must be str, not int"):
        await entries.put(5, "x")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="key: must be str, not timedelta"):
        Change.put(wrong, "x")
    with pytest.raises(TypeError, match="period: must be a number of seconds, not None"):
        await entries.rate_limiter("k", 1, None).try_acquire()  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="time_zone: must be str"):
        await queue.set_schedule("s", cron="@daily", time_zone=wrong)
    with pytest.raises(ValueError, match=r'missed: .* give the text "one" or "none"'):
        await queue.set_schedule("s", interval=1, missed=wrong)


async def test_a_put_with_a_ttl_keeps_its_condition(clients: list[Client], name: str) -> None:
    entries = clients[0].map(name)
    assert (revision := await entries.put_if_absent("once", "a", ttl=600))
    assert await entries.put_if_absent("once", "b", ttl=600) is None
    assert await entries.put_if("once", "b", Revision(revision + 1), ephemeral=True) is None
    assert await entries.put_if("once", "b", revision, ttl=600)


async def test_a_touch_restarts_the_ttl_and_keeps_the_revision(clients: list[Client], name: str) -> None:
    entries = clients[0].map(name)
    revision = await entries.put("key", "x", ttl=600)
    assert await entries.touch("key") == 600
    assert await entries.touch("key", ttl=6_000, if_revision=revision) == 6_000
    assert await entries.get("key") == Entry("key", b"x", revision)
    with pytest.raises(Error, match="revision_mismatch"):
        await entries.touch("key", if_revision=Revision(revision + 1))
    with pytest.raises(Error, match="entry_unknown"):
        await entries.touch("other")


async def test_a_transaction_applies_all_changes_or_none_and_arrives_together(clients: list[Client], name: str) -> None:
    entries = clients[0].map(name)
    old = await entries.put("old", "x")
    changes = [Change.put("new", "y"), Change.add("count", 2, max=2), Change.delete("old")]
    async with clients[1].map(name).watch() as watch:
        assert len(await watch.next_batch()) == 1
        with pytest.raises(Error, match=r"revision_mismatch.*conditions\[1\]"):
            await entries.transact([Condition.present("old"), Condition.value("old", "z")], changes)
        done = await entries.transact([Condition.revision("old", old), Condition.absent("new")], changes)
        assert [(result.previous_revision, result.sum) for result in done.results] == [(0, 0), (0, 2), (old, 0)]
        with pytest.raises(Error, match="out_of_range"):
            await entries.transact([], changes)
        batch = await watch.next_batch()
        assert [(event.revision, event.more) for event in batch] == [(done.revision, more) for more in (1, 1, 0)]
        await entries.drop()
        assert [event.kind for event in await watch.next_batch()] == [map_event.Dropped()]
        assert await watch.next_batch() == ()


async def test_an_addition_whose_response_is_lost_counts_once(
    clients: list[Client], proxy: FaultProxy, name: str
) -> None:
    async with Client(proxy.endpoint, timeout=30) as client:
        await client.map(name).get("count")
        proxy.drops_responses = True
        adding = asyncio.create_task(client.map(name).add("count", 5, ttl=600))
        await until(clients[1].map(name).counter("count").get)
        proxy.cut()
        proxy.restore()
        added = await adding
    assert added.value == await clients[1].map(name).counter("count").get() == 5
    assert added.ttl and added.ttl <= 600


async def test_a_counter_gives_out_each_number_once(clients: list[Client], name: str) -> None:
    blocks = await asyncio.gather(*(client.map(name).counter("ids").reserve(10) for client in clients))
    assert sorted(number for block in blocks for number in block) == list(range(1, 31))
    counter = clients[0].map(name).counter("ids")
    assert (await counter.add(0), await counter.add(-30, min=0)) == (30, 0)
    with pytest.raises(Error, match="out_of_range"):
        await counter.add(-1, min=0)
    for written, number in (("2\n", 2), ("\ufeff +1\r\n", 1), ("\n", 0)):
        await clients[0].map(name).put("ids", written)
        assert (await counter.get(), await counter.add(0)) == (number, number)
    await clients[0].map(name).put("ids", "1_0")
    for call in (counter.get(), counter.add(), counter.reserve(0)):
        with pytest.raises(Error, match="invalid_argument"):
            await call
    await counter.reset()
    assert await counter.get() == 0


async def test_a_rate_limiter_grants_its_limit_and_then_waits_for_the_next_window(
    clients: list[Client], name: str
) -> None:
    slow = clients[0].map(name).rate_limiter("slow", 3, 600)
    assert [await slow.try_acquire(permits) for permits in (2, 2, 1, 1)] == [True, False, True, False]
    with pytest.raises(Error, match="invalid_argument"):
        await slow.acquire(4)
    started = time.monotonic()
    await asyncio.gather(*(client.map(name).rate_limiter("fast", 2, 0.2).acquire(2) for client in clients))
    assert time.monotonic() - started >= 0.39


async def test_a_latch_opens_at_its_count_and_ignores_longer_keys(clients: list[Client], name: str) -> None:
    latch = clients[0].map(name).latch("ready", 2)
    waiting = asyncio.create_task(clients[1].map(name).latch("ready", 2).wait())
    await clients[0].map(name).put("ready-too", "7")
    assert await latch.count_down() == await latch.remaining() == 1
    assert not waiting.done()
    await latch.count_down()
    await waiting
    assert await latch.count_down() == 0
    await latch.wait()
    assert await latch.remaining() == 0


async def test_a_latch_for_no_events_is_open(clients: list[Client], name: str) -> None:
    latch = clients[0].map(name).latch("ready", 0)
    await latch.wait()
    assert await latch.count_down() == await latch.remaining() == 0
