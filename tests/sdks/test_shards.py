"""Shards: their work, hand-overs, owners and messages."""

from __future__ import annotations

import asyncio
import itertools
import re
import time
import zlib

import pytest

from protocol import Like, Stream, fails, until
from sdk import Client, Group, ShardCallback
from world import World

HOUR_MS = 3_600_000
SHARDS_MAX = 4_096
EARLIER_RUN_WAIT_MIN = 4.9
"""Seconds: an SDK's 5, less the rounding of its timer."""


@pytest.fixture
async def group(here: Client, name: str) -> Group:
    """A group in which only an SDK's release can move a living owner's shard in time."""
    await here.group(name).create(max_members=10, release_timeout_ms=HOUR_MS)
    return here.group(name)


async def started(owner: Stream[ShardCallback], count: int) -> list[ShardCallback]:
    return sorted(await owner.take(count), key=lambda work: work["index"])


def key_of(shard: int, count: int) -> str:
    return next(key for key in map(str, itertools.count()) if zlib.crc32(key.encode()) % count == shard)


async def test_a_keys_shard_is_its_crc32_modulo_the_count(here: Client) -> None:
    assert await here.shard_of("123456789", 1_000) == 0xCBF43926 % 1_000  # the check value of CRC-32
    for key, count in itertools.product(("a", "tenant-7", "Zürich", "東京", "🦀"), (1, 7, SHARDS_MAX)):
        assert await here.shard_of(key, count) == zlib.crc32(key.encode()) % count


async def test_work_runs_for_each_owned_shard_and_anyone_finds_the_owner(
    group: Group, there: Client, name: str
) -> None:
    observer = there.group(name)
    assert await observer.shards() == Like(count=0, owners=[])
    owner = group.own_shards(3, max_shards=2, metadata={"pod": "a"})
    works = await started(owner, 2)
    [member] = await group.member_ids()
    assert await group.get() == Like(leader=0)

    owners = [{"shard": index, "member": 0, "token": 0, "releasing": False, "metadata": {}} for index in range(3)]
    for work in works:
        owners[work["index"]] |= {"member": member, "token": work["token"], "metadata": {"pod": "a"}}
        assert await work.is_held()
        assert [index for index in range(3) if await work.contains(key_of(index, 3))] == [work["index"]]
    assert await observer.shards() == Like(count=3, rebalance_delay_ms=30_000, owners=owners)
    assert [await observer.owner(key_of(index, 3)) for index in range(3)] == owners

    assert await owner.cancel() is None
    for work in works:
        assert work.cancelled_position and not await work.is_held()
    await until(group.member_ids, [])


async def test_a_wrong_count_or_name_is_refused_and_leaves_no_member(group: Group) -> None:
    await group.own_shards(2).take(2)
    members = await group.member_ids()
    with fails("exists_differently", "2", advice="never"):
        await group.own_shards(3)
    for count in (0, SHARDS_MAX + 1):
        with fails("invalid_argument", advice="never"):
            await group.own_shards(count)
    with fails("invalid_argument", "connection"):
        await group.own_shards(2, receiver="two\nlines")
    with fails("invalid_argument", "key"):
        await group.messages("chat").send_to_owner("", "hello")
    await until(group.member_ids, members)


async def test_the_last_checkpoint_precedes_the_next_owner_and_a_later_one_is_fenced(
    group: Group, here: Client, there: Client, name: str
) -> None:
    works = await started(group.own_shards(2, lingers=True), 2)
    watch = group.watch_shards()
    await watch.next()
    successor = there.group(name).own_shards(2, rebalance_delay_ms=0)
    while not (asked := (await watch.next())["owners"]):
        pass
    assert asked == [Like(releasing=True)]
    moving, staying = works[asked[0]["shard"]], works[1 - asked[0]["shard"]]

    await moving.cancelled()
    await here.map(name).fenced(moving["fence"]).put("checkpoint", "last")
    assert await moving.is_held()
    assert await group.owner(key_of(moving["index"], 2)) == Like(token=moving["token"], releasing=True)
    await moving.returns()

    moved = await successor.next()
    assert moved["index"] == moving["index"] and moved["token"] > moving["token"]
    assert not await moving.is_held()
    await there.map(name).fenced(moved["fence"]).put("checkpoint", "next")
    with fails("stale_term"):
        await here.map(name).fenced(moving["fence"]).put("checkpoint", "late")
    await here.map(name).fenced(staying["fence"]).put("other")
    assert await staying.is_held()


async def test_a_stop_hands_each_shard_over_as_its_work_returns(group: Group, there: Client, name: str) -> None:
    owner = group.own_shards(2, lingers=True, rebalance_delay_ms=HOUR_MS)
    works = await started(owner, 2)
    successor = there.group(name).own_shards(2)

    owner.cancel()
    for work in reversed(works):
        await work.cancelled()
        await until(lambda: group.owner(key_of(0, 2)), Like(token=works[0]["token"], releasing=True))
        assert owner.is_running
        await work.returns()
        assert (await successor.next())["index"] == work["index"]
    assert await owner is None
    assert await group.shards() == Like(rebalance_delay_ms=HOUR_MS)


async def test_work_that_ends_fails_or_panics_runs_again_with_the_same_token(group: Group) -> None:
    owner = group.own_shards(3)
    works = await started(owner, 3)
    await works[0].returns()
    await works[1].fails("the database is starting")
    await works[2].fails("the index is out of range", panics=True)

    again = await started(owner, 3)
    assert [work.event for work in again] == [Like(index=work["index"], token=work["token"]) for work in works]
    await group.driver.logged("the database is starting")
    await group.driver.logged("the index is out of range")


async def test_a_shard_whose_earlier_work_hangs_runs_after_a_wait_and_with_a_higher_token(
    world: World, group: Group, here: Client, name: str
) -> None:
    async def after_a_lost_membership() -> None:
        client, proxy = await world.proxied()
        owner = client.group(name).own_shards(1, lingers=True)
        hung = await owner.next()
        lost_at = time.monotonic()
        proxy.reset()
        await hung.cancelled()

        again = await owner.next()
        assert time.monotonic() - lost_at >= EARLIER_RUN_WAIT_MIN
        assert again["token"] > hung["token"]
        assert await again.is_held() and not await hung.is_held()

        # The hung work delays no release of the later ownership.
        owner.cancel()
        await again.cancelled()
        await again.returns()
        await until(lambda: group.owner("key"), Like(member=0))
        await hung.returns()
        assert await owner is None

    async def after_a_lapse_that_keeps_the_token() -> None:
        client, proxy = await world.proxied()
        owner = client.group(f"{name}-lapsed").own_shards(1, lingers=True)
        hung = await owner.next()
        proxy.hold_all()
        await hung.cancelled()
        restored_at = time.monotonic()
        proxy.restore()

        watch = here.group(f"{name}-lapsed").watch_shards()
        while not any(listed["token"] > hung["token"] for listed in (await watch.next())["owners"]):
            pass
        assert time.monotonic() - restored_at >= EARLIER_RUN_WAIT_MIN
        assert not await hung.is_held()
        await hung.returns()
        assert (await owner.next())["token"] > hung["token"]

    # Together, their waits overlap.
    await asyncio.gather(after_a_lost_membership(), after_a_lapse_that_keeps_the_token())
    await group.driver.logged("earlier shard work hangs")
    uncoloured = re.sub(r"\x1b\[\d+m", "", group.driver.log)
    warnings = [line for line in uncoloured.splitlines() if "earlier shard work hangs" in line]
    assert any(name in line and "shard=0" in line for line in warnings)


async def test_an_evicted_owner_releases_first_and_joins_again(group: Group) -> None:
    owner = group.own_shards(1, lingers=True)
    work = await owner.next()
    [member] = await group.member_ids()
    await group.evict(member)
    await work.cancelled()
    assert await group.owner("key") == Like(member=member, releasing=True)

    await work.returns()
    assert (await owner.next())["token"] > work["token"]
    assert member not in await group.member_ids()


async def test_the_shards_of_a_crashed_owner_move_without_the_delay(world: World, group: Group, name: str) -> None:
    crashing = await world.spawn()
    works = await started(crashing.group(name).own_shards(2, rebalance_delay_ms=HOUR_MS), 2)
    successor = group.own_shards(2)
    await crashing.driver.kill()
    for work, moved in zip(works, await started(successor, 2), strict=True):
        assert moved["token"] > work["token"]


async def test_a_cut_off_owner_stops_by_its_own_clock_and_resumes_with_the_same_token(world: World, name: str) -> None:
    client, proxy = await world.proxied()
    owner = client.group(name).own_shards(1)
    work = await owner.next()
    impatient, silent = await world.proxied(timeout_ms=4_000)
    stopping = impatient.group(f"{name}-stopping").own_shards(1)
    await stopping.next()

    proxy.hold_all()
    silent.hold_all()
    stopping.cancel()
    await work.cancelled()
    assert not await work.is_held()

    proxy.restore()
    again = await owner.next()
    assert again["token"] == work["token"] and await again.is_held()
    assert await stopping is None, "a stop needs no response"


async def test_two_members_divide_more_shards_than_a_stream_has_calls_in_flight(
    group: Group, there: Client, name: str
) -> None:
    count = 1_100
    works = await started(group.own_shards(count), count)
    moved = await there.group(name).own_shards(count, rebalance_delay_ms=0).take(count // 2)
    assert len({work["index"] for work in moved}) == count // 2
    for work in moved:
        assert 0 < works[work["index"]].cancelled_position < work.position


async def test_a_watch_yields_all_owners_then_changes_and_all_again_after_a_break(
    world: World, group: Group, name: str
) -> None:
    client, proxy = await world.proxied()
    with fails("group_unknown"):
        await client.group(f"{name}-missing").watch_shards()
    first = group.own_shards(2, max_shards=1)
    await first.next()
    watch = client.group(name).watch_shards()
    assert await watch.next() == Like(whole=True, count=2, owners=(await group.shards())["owners"])

    second = group.own_shards(2, max_shards=1, metadata={"pod": "b"})
    work = await second.next()
    granted = Like(shard=work["index"], token=work["token"], metadata={"pod": "b"})
    assert await watch.next() == Like(whole=False, owners=[granted])

    proxy.cut()
    await asyncio.gather(first.cancel(), second.cancel())
    await until(group.member_ids, [])
    proxy.restore()
    assert await watch.next() == Like(whole=True, owners=[Like(shard=0), Like(shard=1)])
    await group.delete()
    assert await watch is None


async def test_a_message_reaches_the_owner_of_its_key(group: Group, there: Client, name: str) -> None:
    owners = [each.own_shards(2, max_shards=1, receiver="chat") for each in (group, there.group(name))]
    for owner in owners:
        work = await owner.next()
        key = key_of(work["index"], 2)
        asking = group.messages("chat").send_to_owner(key, "who?")
        slow = await owner.next()
        assert slow.event == Like(index=work["index"], token=work["token"], key=key, value="who?")

        telling = group.messages("chat").send_to_owner(key, "hello")
        await (await owner.next()).returns()
        assert await telling is None
        await slow.returns("me")
        assert await asking == "me"


async def test_a_release_waits_for_handlers_and_later_messages_go_to_the_next_owner(
    group: Group, there: Client, name: str
) -> None:
    chat, owner = group.messages("chat"), group.own_shards(1, receiver="chat")
    work = await owner.next()
    early = chat.send_to_owner("key", "early")
    handler = await owner.next()

    owner.cancel()
    await work.cancelled()
    late = chat.send_to_owner("key", "late")
    successor = there.group(name).own_shards(1, receiver="chat")
    await until(lambda: group.owner("key"), Like(token=work["token"], releasing=True))
    assert await handler.is_held()
    await handler.returns("first owner")
    assert (await early, await owner) == ("first owner", None)

    [handler] = [callback for callback in await successor.take(2) if callback.event.get("key")]
    await handler.returns("next owner")
    assert (handler["value"], await late) == ("late", "next owner")


async def test_messages_wait_until_each_run_is_ready_and_delay_no_other_shard(group: Group) -> None:
    chat, owner = group.messages("chat"), group.own_shards(2, receiver="chat", wait_for_ready=True)
    loading, loaded = await started(owner, 2)
    await loaded.ready()

    for _ in range(2):
        waiting = chat.send_to_owner(key_of(0, 2), "early")
        overtaking = chat.send_to_owner(key_of(1, 2), "late")
        await (await owner.next()).returns("loaded")
        assert await overtaking == "loaded"
        assert waiting.is_running and not owner.unread()

        await loading.ready()
        await (await owner.next()).returns("ready")
        assert await waiting == "ready"
        await loading.fails("the cache is corrupt")
        loading = await owner.next()
