"""Membership, leadership, group watches and barriers."""

from __future__ import annotations

import asyncio

import pytest

from protocol import Failure, Like, fails, until
from sdk import Client, Group
from world import World


async def until_members(group: Group, count: int) -> list[int]:
    async def size() -> int:
        return len(await group.member_ids())

    await until(size, count)
    return await group.member_ids()


async def test_members_are_listed_in_the_order_of_joining(here: Client, there: Client, name: str) -> None:
    group = here.group(name)
    one = await group.join({"name": "one"}, zone="a")
    two = await there.group(name).join({"name": "two"}, candidate=False)
    assert (await group.get())["members"] == [
        {"id": one["id"], "metadata": {"name": "one"}, "zone": "a", "candidate": True},
        Like(id=two["id"], metadata={"name": "two"}, candidate=False),
    ]
    await one.leave()
    await two.leave()
    assert await group.member_ids() == []


async def test_a_group_of_several_pages_is_read_changed_and_watched_whole(here: Client, name: str) -> None:
    group, metadata = here.group(name), {"large": "x" * 16_000}
    members = [await group.join(metadata, candidate=False) for _ in range(140)]
    expected = [Like(id=member["id"], metadata=metadata) for member in members]
    assert (await group.get())["members"] == expected
    assert (await group.step_down())["members"] == expected
    assert await here.groups(name) == [Like(name=name, members=expected)]

    watch = group.watch()
    assert await watch.next() == Like(kind="snapshot", group=Like(members=expected))
    await members[0].leave()
    assert await watch.next() == Like(kind="left", member=members[0]["id"])
    await watch.stop()
    await group.delete()


async def test_new_metadata_replaces_all_of_the_old(here: Client, there: Client, name: str) -> None:
    member = await here.group(name).join({"address": "old", "role": "reader"})
    for metadata in ({"address": "new"}, {}):
        assert await member.set_metadata(metadata) == Like(id=member["id"], metadata=metadata)
        assert (await there.group(name).get())["members"] == [Like(metadata=metadata)]


async def test_configuring_a_group_keeps_its_other_settings(here: Client, name: str) -> None:
    await here.group(name).create(max_members=3, release_timeout_ms=500)
    assert await here.group(name).configure(max_members=4) == Like(max_members=4, release_timeout_ms=500)


async def test_terms_are_listed_latest_first_with_the_cause_of_their_end(here: Client, name: str) -> None:
    first, second = await here.group(name).join(), await here.group(name).join()
    ended = await first.elected()
    await first.leave()
    lasting = await second.elected()
    assert await here.group(name).terms() == [
        Like(term=lasting, leader=second["id"], cause=""),
        Like(term=ended, leader=first["id"], cause="left"),
    ]


async def test_a_group_is_created_once_and_only_with_the_same_configuration(
    here: Client, there: Client, name: str
) -> None:
    with fails("group_unknown", advice="never"):
        await here.group(name).get()
    for client in (here, there):
        created = await client.group(name).create(max_members=3, release_timeout_ms=500)
        assert created == Like(name=name, max_members=3, release_timeout_ms=500, leader=0, term=0)
    with fails("exists_differently", advice="never"):
        await there.group(name).create(max_members=4, release_timeout_ms=500)
    assert await there.groups(name) == [Like(name=name, max_members=3)]


async def test_the_next_leader_has_a_higher_term_after_the_leader_leaves(
    here: Client, there: Client, name: str
) -> None:
    first = await here.group(name).join()
    term = await first.elected()
    second = await there.group(name).join()
    assert (await first.guard(), await second.guard()) == (term, None)
    await first.leave()
    assert await first.guard() is None
    assert await second.elected() > term
    assert await here.group(name).get() == Like(leader=second["id"], members=[Like(id=second["id"])])


async def test_a_member_is_promoted_and_the_leader_evicted(here: Client, there: Client, name: str) -> None:
    group = here.group(name)
    first, second, last = await group.join(), await group.join(), await there.group(name).join(candidate=False)
    term = await first.elected()
    assert await group.set_candidate(last["id"], candidate=True) == Like(candidate=True)
    await group.promote(last["id"], "its cache is warm")
    assert await group.evict(first["id"], "its disk is failing") == Like(releasing=True)
    await first.release(term)
    assert await first.guard() is None
    assert await last.elected() == term + 1
    assert await group.member_ids() == [second["id"], last["id"]]
    await first.ended()


async def test_work_stops_before_the_next_leader_starts_and_restarts_on_reelection(
    here: Client, there: Client, name: str
) -> None:
    group = here.group(name)
    # Only the SDK's release can end this term in time.
    await group.create(max_members=2, release_timeout_ms=3_600_000)
    first, second = await group.join(), await there.group(name).join()
    leading, following = first.lead(), second.lead()
    work = await leading.next()
    assert await first.guard() == work["term"]

    await group.step_down()
    between = await following.next()
    assert 0 < work.cancelled_position < between.position
    await between.returns("done")
    assert await following == "done"

    again = await leading.next()
    assert (between["term"], again["term"]) == (work["term"] + 1, work["term"] + 2)
    await leading.stop()
    await again.cancelled()
    assert await second.elected() == work["term"] + 3


async def test_the_release_of_a_term_that_has_not_begun_is_ignored(here: Client, there: Client, name: str) -> None:
    first, second = await here.group(name).join(), await there.group(name).join()
    term = await first.elected()
    await second.release(term + 1)
    await first.leave()
    assert await second.elected() == term + 1


async def test_lead_fails_with_its_work_and_releases_leadership(here: Client, name: str) -> None:
    first, second = await here.group(name).join(), await here.group(name).join()
    terms = []
    for member in (first, second, first):
        leading = member.lead()
        work = await leading.next()
        terms.append(work["term"])
        await work.fails("the work went wrong")
        with fails("callback_failed"):
            await leading
    assert terms == [terms[0], terms[0] + 1, terms[0] + 2]


async def test_a_broken_connection_ends_the_membership_and_its_work(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    member = await client.group(name).join()
    leading = member.lead()
    work = await leading.next()
    proxy.cut()
    with fails("member_unknown"):
        await leading
    await work.cancelled()
    await member.ended()
    assert await member.guard() is None
    await until(here.group(name).member_ids, [])


async def test_a_groups_lead_waits_for_its_sidecar_and_joins_again_until_the_work_returns(
    world: World, here: Client, name: str
) -> None:
    client, proxy = await world.proxied(timeout_ms=6_000)
    proxy.cut()
    leading = client.group(name).lead()
    # This join starts later and outlasts the default timeout, so the first join of `lead` has failed by then.
    with pytest.raises(Failure, match=r"unreachable|disconnected"):
        await client.group(name).join()
    proxy.restore()
    first = await leading.next()

    proxy.reset()
    await first.cancelled()
    second = await leading.next()
    assert second["term"] > first["term"]

    await second.returns("done")
    assert await leading == "done"
    assert await here.group(name).member_ids() == []


async def test_a_groups_lead_leaves_when_it_is_cancelled_or_its_work_fails(here: Client, name: str) -> None:
    group = here.group(name)
    leading = group.lead()
    work = await leading.next()
    await leading.stop()
    await work.cancelled()
    await until(group.member_ids, [])

    leading = group.lead()
    await (await leading.next()).fails("the work went wrong")
    with fails("callback_failed"):
        await leading
    assert await group.member_ids() == []

    with fails("invalid_argument"):
        await here.group("").lead()


async def test_a_watch_yields_the_current_state_and_then_every_change(here: Client, there: Client, name: str) -> None:
    group = here.group(name)
    with fails("group_unknown"):
        await group.watch()
    await group.create()
    watch = group.watch()
    assert await watch.next() == Like(kind="snapshot", group=Like(members=[]))

    member = await there.group(name).join()
    term = await member.elected()
    await member.leave()
    await group.delete()
    assert await watch is None
    assert watch.unread() == [
        Like(kind="joined", member=Like(id=member["id"])),
        Like(kind="term", term=term),
        Like(kind="elected", term=term, leader=member["id"]),
        Like(kind="left", member=member["id"], reason="left"),
        Like(kind="vacated", term=term, leader=member["id"]),
        Like(kind="deleted"),
    ]


async def test_a_group_watch_resumes_after_its_last_event(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    await here.group(name).create()
    watch = client.group(name).watch()
    snapshot = await watch.next()
    proxy.cut()
    assert await watch.next() == Like(kind="connection", state="suspended")

    missed = await here.group(name).join()
    await missed.leave()
    proxy.restore()
    joined = Like(kind="joined", member=Like(id=missed["id"]))
    assert await watch.take(2) == [Like(kind="connection", state="live"), joined]
    await watch.stop()
    assert await client.group(name).watch(after=snapshot["position"]).next() == joined


async def test_a_leader_callback_gets_each_leader_in_order_and_outlasts_its_panics_and_the_group(
    here: Client, there: Client, name: str
) -> None:
    group = here.group(name)
    first, second = await group.join(), await group.join()
    term = await first.elected()
    calls = there.group(name).on_leader(panics=True)
    assert await calls.next() == {"leader": first["id"], "term": term}
    await there.driver.logged("the callback panics")

    await first.leave()
    assert await calls.take(2) == [{"leader": 0, "term": term}, {"leader": second["id"], "term": term + 1}]
    await group.delete()
    assert await calls.next() == {"leader": 0, "term": term + 1}
    last = await group.join()
    assert await calls.next() == {"leader": last["id"], "term": await last.elected()}
    await calls.stop()


async def test_a_leader_callback_learns_that_its_group_was_deleted_while_it_was_disconnected(
    world: World, here: Client, name: str
) -> None:
    client, proxy = await world.proxied()
    leader = await here.group(name).join()
    await leader.elected()
    calls = client.group(name).on_leader()
    assert await calls.next() == Like(leader=leader["id"])

    proxy.cut()
    await here.group(name).delete()
    proxy.restore()
    assert await calls.next() == Like(leader=0)


async def test_all_pass_a_barrier_even_if_each_leaves_at_once(here: Client, there: Client, name: str) -> None:
    async def cross(client: Client) -> int:
        member = await client.group(name).enter_barrier(3)
        await member.leave()
        return int(member["id"])

    await here.group(name).create()
    early = [asyncio.create_task(cross(client)) for client in (here, there)]
    await until_members(here.group(name), 2)
    assert not any(crossing.done() for crossing in early)
    assert len(set(await asyncio.gather(*early, cross(here)))) == 3


async def test_an_observer_of_a_barrier_waits_for_the_group_and_its_members(
    here: Client, there: Client, name: str
) -> None:
    waiting = here.group(name).wait_at_barrier(2)
    with fails("group_unknown"):
        await here.group(name).get()
    await (await there.group(name).join()).elected()
    await here.group(name).wait_at_barrier(1)
    assert waiting.is_running
    await there.group(name).join()
    await waiting


async def test_a_wait_at_a_barrier_ends_with_its_membership_and_the_reverse(here: Client, name: str) -> None:
    group = here.group(name)
    await group.create()
    entering = group.enter_barrier(2)
    await until_members(group, 1)
    await entering.stop()
    await until_members(group, 0)

    entering = group.enter_barrier(2)
    [member] = await until_members(group, 1)
    await group.evict(member)
    with fails("member_unknown"):
        await entering


async def test_a_barrier_for_no_members_is_open(here: Client, name: str) -> None:
    member = await here.group(name).enter_barrier(0)
    await here.group(name).wait_at_barrier(0)
    assert await here.group(name).member_ids() == [member["id"]]


async def test_listings_name_groups_maps_locks_and_queues(here: Client, name: str) -> None:
    member = await here.group(name).join()
    await here.map(name).put("key")
    guard = await here.lock(name).acquire()
    queues = [f"mail-{number:03}" for number in range(101)]  # more than a sidecar's default page
    await asyncio.gather(*(here.group(name).queue(queue).submit() for queue in queues))

    assert await here.groups(name) == [Like(name=name, members=[Like(id=member["id"])])]
    assert await here.maps(name) == [{"name": name, "entries": 1}]
    assert await here.locks(name) == [Like(name=name, token=guard["token"])]
    assert await here.queues(name) == [{"name": queue, "ready": 1} for queue in queues]


async def test_the_only_candidate_is_not_elected_again_while_its_work_hangs(here: Client, name: str) -> None:
    group = here.group(name)
    leading = group.lead(lingers=True)
    hung = await leading.next()
    await group.step_down()
    assert await until(group.get, Like(leader=0)) == Like(term=hung["term"])

    await hung.returns()
    assert (await leading.next())["term"] == hung["term"] + 1
