"""Ephemeral entries end with their client, and outlast its connections."""

from __future__ import annotations

from functools import partial

from protocol import until
from sdk import Client
from world import World


async def exists(client: Client, name: str, key: str) -> bool:
    return await client.map(name).get(key) is not None


async def test_a_crash_ends_the_entries_of_the_process_and_a_reconnect_ends_none(
    world: World, here: Client, name: str
) -> None:
    sidecar = world.sidecars[2]
    await sidecar.http("PUT", f"/v1/maps/{name}/entries/over-http?ephemeral=true")
    survivor, proxy = await world.proxied()
    crashing = await world.spawn(sidecar.api)
    await crashing.map(name).put("crashed", ephemeral=True)
    await crashing.map(name).put("taken-over", ephemeral=True)
    await survivor.map(name).put("taken-over", ephemeral=True)

    # The survivor makes no further call, and its timeout would end before that of the crashed process.
    proxy.reset()
    await until(proxy.has_connections, True)
    await crashing.driver.kill()

    await until(partial(exists, here, name, "crashed"), False)
    assert await exists(here, name, "taken-over")
    assert await exists(here, name, "over-http")


async def test_a_client_that_stays_away_loses_its_entries_and_can_put_them_again(
    world: World, here: Client, name: str
) -> None:
    client, proxy = await world.proxied()
    await client.map(name).put("key", ephemeral=True)
    proxy.cut()
    await until(partial(exists, here, name, "key"), False)

    proxy.restore()
    await client.map(name).put("key", ephemeral=True)
    assert await exists(here, name, "key")


async def test_a_close_ends_the_entries_before_any_timeout(world: World, here: Client, name: str) -> None:
    absent, absent_proxy = await world.proxied()
    closing, proxy = await world.proxied()
    await absent.map(name).put("absent", ephemeral=True)
    await closing.map(name).put("closed", ephemeral=True)

    absent_proxy.cut()
    await closing.close()
    await until(partial(exists, here, name, "closed"), False)
    assert await exists(here, name, "absent")
    await until(proxy.has_connections, False)
