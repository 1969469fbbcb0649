"""Which errors an SDK retries, and that a retried write is applied once."""

from __future__ import annotations

import pytest

from protocol import Like, fails, until
from sdk import Client, Policy
from world import World

BRIEF_TIMEOUT_MS = 300
"""For a call that must run into its timeout."""


async def test_a_write_is_repeated_with_its_request_id_after_transient_errors(world: World) -> None:
    client, fake = await world.faked()
    for write in (lambda: client.map("map").put("key"), client.group("group").step_down):
        codes = ["waiting_for_management_group", "overloaded", "shutting_down", "unknown"]
        fake.reject_with(codes)
        await write()
        assert fake.request_ids == [fake.request_ids[0]] * (len(codes) + 1)


async def test_a_read_is_repeated_after_transient_errors(world: World) -> None:
    client, fake = await world.faked()
    fake.reject_with(["waiting_for_management_group", "overloaded", "shutting_down"])
    assert await client.map("map").get("key") is None
    assert len(fake.request_ids) == 4


async def test_other_errors_reach_the_caller_at_once(world: World) -> None:
    client, fake = await world.faked()
    for code in ("no_quorum", "limit_reached", "storage_full"):
        fake.reject_with([code])
        with fails(code, advice="later"):
            await client.map("map").put("key")
        assert len(fake.request_ids) == 1


async def test_a_groups_lead_waits_for_a_quorum_and_for_its_partition_group(world: World) -> None:
    client, fake = await world.faked()
    for code, advice in (("no_quorum", "later"), ("partition_group_unknown", "never")):
        fake.reject_with([code], advice)
        with fails("forbidden"):
            await client.group("group").lead()
        assert len(fake.request_ids) == 2


async def test_a_rejection_after_an_unknown_outcome_does_not_end_the_write(world: World) -> None:
    client, fake = await world.faked()
    fake.reject_with(["unknown", "no_quorum"])
    await client.map("map").put("key")
    assert fake.request_ids == [fake.request_ids[0]] * 3


async def test_writes_whose_responses_are_lost_are_applied_once(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    await client.group(name).create()
    await client.map(name).put("connected")
    proxy.hold_responses()
    put, add = client.map(name).put("key", if_revision=0), client.map(name).counter("count").add(5)
    submit = client.group(name).queue().submit()
    entry = await until(lambda: here.map(name).get("key"), Like())
    await until(here.map(name).counter("count").get, 5)
    await until(here.group(name).queue().get, Like(ready=1))
    proxy.reset()

    assert (await put, await add) == (entry["revision"], 5)
    assert await here.group(name).queue().waiting_tasks() == [Like(id=(await submit)["id"])]
    assert await here.map(name).counter("count").get() == 5


async def test_a_write_to_a_group_whose_response_is_lost_is_applied_once(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    member = await here.group(name).join(candidate=False)
    await client.group(name).set_candidate(member["id"], candidate=False)
    proxy.hold_responses()
    evicting = client.group(name).evict(member["id"])
    await until(here.group(name).member_ids, [])
    proxy.reset()
    # A second eviction would fail with `member_unknown`.
    assert await evicting == Like(members=[])


async def test_a_write_without_any_response_is_unknown(world: World, name: str) -> None:
    client, proxy = await world.proxied(timeout_ms=1_000)
    await client.map(name).put("connected")
    proxy.hold_responses()
    write, read = client.map(name).put("key"), client.map(name).get("key")
    with fails("unknown", advice="later"):
        await write
    with fails("deadline_exceeded", advice="later"):
        await read


async def test_a_call_without_a_sidecar_is_unreachable(world: World, tmp_path_factory: pytest.TempPathFactory) -> None:
    client = await world.connect(f"unix:{tmp_path_factory.mktemp('none')}/socket", timeout_ms=BRIEF_TIMEOUT_MS)
    for call in (client.map("map").put("key"), client.map("map").get("key"), client.group("group").join()):
        with fails("unreachable", advice="later"):
            await call


async def test_a_policy_retries_only_what_was_not_applied_and_may_succeed(here: Client) -> None:
    policy = Policy(first_pause_ms=1, attempts=3)
    for code, advice, attempts in (
        ("no_quorum", "later", 3),
        ("lock_held", "now", 3),
        ("unknown", "later", 1),
        ("stale_term", "never", 1),
    ):
        retrying = here.retry(policy)
        for _ in range(attempts):
            await (await retrying.next()).fails_as_sdk(code, advice)
        with fails(code):
            await retrying

    retrying = here.retry(policy)
    await (await retrying.next()).fails_as_sdk("no_quorum", "later")
    await (await retrying.next()).returns("done")
    assert await retrying == "done"
