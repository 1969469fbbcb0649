"""An SDK refuses a sidecar of an earlier release, which would skip the fields that it does not know."""

from __future__ import annotations

from protocol import fails
from world import World

UPGRADE_STEP = "upgrade the sidecar before the SDK"


async def test_an_earlier_sidecar_gets_no_request_except_for_its_status(world: World) -> None:
    client, fake = await world.faked()
    fake.is_of_earlier_release = True

    assert (await client.status())["member"] == "fake"
    group = client.group("group")
    for call in (
        lambda: client.map("map").put("key"),
        lambda: client.lock("lock").acquire(),
        lambda: group.queue().consume().next(),
        group.step_down,
        group.join,
    ):
        with fails("not_in_this_version", UPGRADE_STEP, advice="never"):
            await call()

    assert (await client.status())["member"] == "fake"
    assert fake.request_ids == []


async def test_a_client_that_was_refused_works_after_the_upgrade_of_its_sidecar(world: World) -> None:
    client, fake = await world.faked()
    fake.is_of_earlier_release = True
    with fails("not_in_this_version"):
        await client.map("map").put("key")

    fake.is_of_earlier_release = False
    await client.map("map").put("key")


async def test_a_check_is_repeated_after_transient_errors_and_not_after_its_success(world: World) -> None:
    client, fake = await world.faked()
    fake.check_errors = ["waiting_for_management_group", "overloaded"]

    for _ in range(3):
        await client.map("map").put("key")
        await client.group("group").step_down()
    assert fake.checks == 3
