"""Maps: conditions, listings, watches, fences, entries that end, and transactions."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable

import pytest

from protocol import Failure, Like, fails
from sdk import Client
from world import World

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS


async def test_a_conditional_write_succeeds_only_at_the_expected_revision(
    here: Client, there: Client, name: str
) -> None:
    near, far = here.map(name), there.map(name)
    assert await near.get("mode") is None
    created = await near.put("mode", "fast", if_revision=0)
    assert await far.get("mode") == {"key": "mode", "value": "fast", "revision": created}
    changed = await far.put("mode", "slow", if_revision=created)
    assert changed > created

    for stale in (0, created):
        with fails("revision_mismatch"):
            await near.put("mode", "idle", if_revision=stale)
    with fails("revision_mismatch"):
        await near.delete("mode", if_revision=created)
    assert await near.get("mode") == Like(value="slow", revision=changed)
    await near.delete("mode", if_revision=changed)
    await near.delete("mode")
    assert await far.get("mode") is None


async def test_concurrent_compare_and_set_loses_no_increment(here: Client, there: Client, name: str) -> None:
    async def count(client: Client) -> None:
        counted = 0
        while counted < 5:
            entry = await client.map(name).get("count")
            try:
                await client.map(name).put("count", str(int(entry["value"]) + 1), if_revision=entry["revision"])
                counted += 1
            except Failure as failure:
                assert failure.code == "revision_mismatch"

    await here.map(name).put("count", "0")
    await asyncio.gather(count(here), count(here), count(there))
    assert await here.map(name).get("count") == Like(value="15")


async def test_more_writes_than_a_stream_takes_are_all_applied_and_listed(here: Client, name: str) -> None:
    entries, keys = here.map(name), [f"key/{number:04}" for number in range(1_100)]
    revisions = await asyncio.gather(*map(entries.put, [*reversed(keys), "other"]))
    assert len(set(revisions)) == len(keys) + 1
    assert [entry["key"] for entry in await entries.entries("key/")] == keys


async def test_a_listing_shows_no_half_of_a_transaction(here: Client, there: Client, name: str) -> None:
    # Each of these values fills a page.
    await asyncio.gather(*(here.map(name).put(key, "x" * 600_000) for key in "bcd"))

    async def write_both_ends() -> None:
        for number in itertools.count():
            await there.map(name).transact([], [{"kind": "put", "key": key, "value": str(number)} for key in "ae"])

    await here.map(name).transact([], [{"kind": "put", "key": key, "value": ""} for key in "ae"])
    writer = asyncio.create_task(write_both_ends())
    try:
        for _ in range(5):
            listed = await here.map(name).entries()
            assert listed[-1] == Like(key="e", value=listed[0]["value"])
    finally:
        writer.cancel()


async def test_more_bytes_than_a_batch_takes_are_all_written_and_read(here: Client, name: str) -> None:
    entries, keys, large = here.map(name), list("abcde"), "x" * 1_000_000
    await asyncio.gather(*(entries.put(key, large) for key in keys))
    for found in (await asyncio.gather(*map(entries.get, keys)), await entries.entries()):
        assert [(entry["key"], len(entry["value"])) for entry in found] == [(key, len(large)) for key in keys]


async def test_a_value_that_is_too_large_fails_alone(here: Client, name: str) -> None:
    guard = await here.lock(name).acquire()
    large, small = here.map(name).put("large", "x" * (5 << 20)), here.map(name).put("small")
    with fails("too_large", advice="never"):
        await large
    await small
    assert await guard.is_held()


async def test_a_watch_yields_the_entries_and_then_every_change(
    world: World, here: Client, there: Client, name: str
) -> None:
    entries = here.map(name)
    first = {"key": "a/1", "value": "one", "revision": await entries.put("a/1", "one")}
    await entries.put("b/1")
    watch = there.map(name).watch("a/")
    assert await watch.next() == [Like(kind="entries", entries=[first], first=True, last=True)]

    await entries.put("b/2")
    second = {"key": "a/2", "value": "two", "revision": await entries.put("a/2", "two")}
    await entries.delete("a/1")
    await world.sidecars[0].http("DELETE", f"/v1/maps/{name}?confirm={name}")
    assert await watch is None
    assert watch.unread() == [
        [Like(kind="put", entry=second)],
        [Like(kind="deleted", key="a/1", expired=False)],
        [Like(kind="dropped")],
    ]


async def test_a_map_watch_resumes_after_its_last_event(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    await here.map(name).put("seen")
    watch = client.map(name).watch()
    [snapshot] = await watch.next()
    proxy.cut()
    assert await watch.next() == [Like(kind="connection", state="suspended")]

    missed = [Like(kind="put", revision=await here.map(name).put("missed"))]
    proxy.restore()
    assert await watch.take(2) == [[Like(kind="connection", state="live")], missed]
    await watch.stop()
    assert await client.map(name).watch(after=snapshot["position"]).next() == missed


async def test_a_fenced_map_rejects_a_former_leader(here: Client, there: Client, name: str) -> None:
    first, second, plans = await here.group(name).join(), await there.group(name).join(), here.map(name)
    await first.elected()
    former = plans.fenced(await first.fence())
    await former.put("next", "old")
    await first.leave()
    await second.elected()
    assert await first.fence() is None

    await plans.fenced(await second.fence()).put("next", "new")
    with fails("stale_term"):
        await former.delete("next")
    assert await plans.get("next") == Like(value="new")


async def test_every_write_of_a_fenced_map_carries_the_fence(here: Client, name: str) -> None:
    holders = []
    for _ in range(2):
        guard = await here.lock(name).acquire()
        holders.append(here.map(name).fenced(guard["fence"]))
        await holders[-1].put("key", "1", ttl_ms=HOUR_MS)
        await guard.release()
    former = holders[0]
    for write in (
        former.put("key"),
        former.put("key", ttl_ms=HOUR_MS),
        former.touch("key"),
        former.counter("key").add(1),
        former.transact([], [{"kind": "delete", "key": "key"}]),
    ):
        with fails("stale_term"):
            await write


@pytest.mark.parametrize("read", ["get", "expiry", "counter", "latch", "list", "watch"])
async def test_a_read_of_a_fenced_map_shuts_out_the_former_holder(
    here: Client, there: Client, name: str, read: str
) -> None:
    first = await here.lock(name).acquire()
    former = here.map(name).fenced(first["fence"])
    await former.put("balance", "0")
    await first.release()

    present = there.map(name).fenced((await there.lock(name).acquire())["fence"])
    reads: dict[str, Callable[[], Awaitable[object]]] = {
        "get": lambda: present.get("balance"),
        "expiry": lambda: present.expiry("balance"),
        "counter": lambda: present.counter("balance").get(),
        "latch": present.latch("balance", 0).wait,
        "list": present.entries,
        "watch": lambda: present.watch().next(),
    }
    await reads[read]()

    with fails("stale_term"):
        await former.put("balance", "1")


async def test_a_watch_reports_that_an_entry_expired(here: Client, there: Client, name: str) -> None:
    entries, watch = here.map(name), there.map(name).watch()
    await watch.next()
    await entries.put("brief", ttl_ms=100)
    assert await watch.take(2) == [[Like(kind="put")], [Like(kind="deleted", key="brief", expired=True)]]
    assert await entries.expiry("brief") is None
    with fails("entry_unknown"):
        await entries.touch("brief")


async def test_a_touch_moves_the_expiry_and_a_plain_put_ends_it(here: Client, name: str) -> None:
    entries = here.map(name)
    revision = await entries.put("key", "value", ttl_ms=HOUR_MS, ephemeral=True)
    assert await entries.touch("key") == HOUR_MS
    with fails("revision_mismatch"):
        await entries.touch("key", if_revision=revision + 1)
    assert await entries.touch("key", ttl_ms=3 * HOUR_MS, if_revision=revision) == 3 * HOUR_MS
    assert await entries.get("key") == Like(value="value", revision=revision)
    in_three_hours = pytest.approx(time.time() * 1_000 + 3 * HOUR_MS, abs=10 * MINUTE_MS)
    assert await entries.expiry("key") == {"at_ms": in_three_hours, "ephemeral": True}

    await entries.put("key")
    assert await entries.expiry("key") == {"at_ms": 0, "ephemeral": False}


async def test_a_put_with_a_lifetime_keeps_its_condition(here: Client, name: str) -> None:
    entries = here.map(name)
    revision = await entries.put("key", if_revision=0, ttl_ms=HOUR_MS)
    await entries.put("key", if_revision=revision, ttl_ms=HOUR_MS)
    for stale in (0, revision):
        with fails("revision_mismatch"):
            await entries.put("key", if_revision=stale, ephemeral=True)
    with fails("invalid_argument"):
        await entries.put("key", ttl_ms=50)


async def test_a_transaction_reaches_watchers_together_at_one_revision(here: Client, there: Client, name: str) -> None:
    old = await here.map(name).put("old", "x")
    watch = there.map(name).watch()
    await watch.next()
    done = await here.map(name).transact(
        [
            {"kind": "revision", "key": "old", "if_revision": old},
            {"kind": "present", "key": "old"},
            {"kind": "value", "key": "old", "value": "x"},
            {"kind": "absent", "key": "new"},
        ],
        [
            {"kind": "put", "key": "new", "value": "y"},
            {"kind": "add", "key": "count", "by": 5},
            {"kind": "delete", "key": "old"},
        ],
    )
    assert [(result["previous"], result["sum"]) for result in done["results"]] == [(0, 0), (0, 5), (old, 0)]
    events = await watch.next()
    assert sorted(event["kind"] for event in events) == ["deleted", "put", "put"]
    assert [event["revision"] for event in events] == [done["revision"]] * 3
    assert [bool(event["position"]) for event in events] == [False, False, True]


async def test_a_transaction_reaches_a_watcher_whole_and_once_if_the_connection_breaks_inside_it(
    world: World, here: Client, name: str
) -> None:
    client, proxy = await world.proxied()
    watch = client.map(name).watch("in/")
    await watch.next()
    value, watched = "x" * 65_536, [f"in/{number}" for number in range(8)]
    puts = [{"kind": "put", "key": key, "value": value} for key in [*watched, "out"]]

    for values_before_the_break in (1, 3, 5, 7):
        proxy.reset_after(values_before_the_break * len(value))
        done = await here.map(name).transact([], puts)
        assert await watch.take(2) == [[Like(kind="connection", state=state)] for state in ("suspended", "live")]
        events = await watch.next()
        assert events == [Like(entry=Like(key=key), revision=done["revision"]) for key in watched]
        assert [event for event in events if event["position"]] == events[-1:]


async def test_a_rejected_transaction_changes_nothing(here: Client, name: str) -> None:
    entries, witness = here.map(name), {"kind": "put", "key": "witness", "value": ""}
    revision = await entries.put("key", "1")
    for condition in (
        {"kind": "revision", "key": "key", "if_revision": revision + 1},
        {"kind": "absent", "key": "key"},
        {"kind": "present", "key": "other"},
        {"kind": "value", "key": "key", "value": ""},
    ):
        with fails("revision_mismatch", "conditions[1]"):
            await entries.transact([{"kind": "present", "key": "key"}, condition], [witness])
    for code, change in (
        ("out_of_range", {"kind": "add", "key": "key", "by": -2, "min": 0}),
        ("out_of_range", {"kind": "add", "key": "key", "by": 1, "max": 1}),
        ("invalid_argument", {"kind": "delete", "key": "witness"}),
    ):
        with fails(code):
            await entries.transact([], [change, witness])
    assert await entries.get("witness") is None


async def test_dropping_a_map_removes_its_entries_unless_the_fence_is_stale(here: Client, name: str) -> None:
    entries = here.map(name)
    earlier = await here.lock(name).acquire()
    await earlier.release()
    later = await here.lock(name).acquire()
    await entries.fenced(later["fence"]).put("key")
    with fails("stale_term"):
        await entries.fenced(earlier["fence"]).drop()

    await entries.drop()

    assert (await entries.entries(), await here.maps(name)) == ([], [])
    await entries.drop()  # A missing map is no error.
