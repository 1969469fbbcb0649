"""The connection to the sidecar: its token, its status, and the streams that share it."""

from __future__ import annotations

import asyncio

import pytest
from coterie.testing import Sidecar

from languages import BIN
from protocol import Like, fails, until
from sdk import Client
from world import World

TOKEN = " base64+/== with spaces,\ta tab, pässwörd and 密码\n"
"""Has every form that a sidecar accepts. A Secret that was made from a file ends in a newline."""
WATCHES_AT_ONCE = 50


async def test_every_token_that_a_sidecar_accepts_is_sent(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COTERIE_TOKEN", TOKEN)
    monkeypatch.setenv("LC_ALL", "C.UTF-8")  # Java decodes its environment by the locale.
    with Sidecar(BIN / "coterie-sidecar") as sidecar:
        without_token = await world.connect(sidecar.endpoint)
        with fails("forbidden"):
            await without_token.map("map").get("key")

        client = await world.spawn(sidecar.endpoint)
        await client.map("map").put("key")
        await client.group("group").join()


async def test_the_status_names_the_sidecar_and_its_state(world: World, here: Client) -> None:
    assert await here.status() == Like(member=world.sidecars[0].name, state="running")


async def test_a_closed_client_leaves_no_connection_open(world: World, name: str) -> None:
    client, proxy = await world.proxied()
    await client.map(name).put("key")
    assert await proxy.has_connections()

    await client.close()
    await until(proxy.has_connections, False)


@pytest.mark.parametrize(("count", "events"), [(100, 25), (1_200, 2)])
async def test_closing_watches_with_unread_events_keeps_the_connection(
    world: World, here: Client, name: str, count: int, events: int
) -> None:
    """HTTP/2 libraries close a connection after about 1,000 frames for cancelled streams."""
    client, proxy = await world.proxied()
    member = await client.group(name).join(candidate=False)

    # Opening all at once would keep a debug sidecar from its keep-alives for seconds.
    watches = []
    for _ in range(count // WATCHES_AT_ONCE):
        opened = [client.map(name).watch() for _ in range(WATCHES_AT_ONCE)]
        await asyncio.gather(*(watch.next() for watch in opened))
        watches += opened

    proxy.hold_responses()
    for _ in range(events):
        await here.map(name).put("key")
    await asyncio.gather(*(watch.stop() for watch in watches))
    proxy.restore()

    await client.map(name).put("key")
    assert await client.group(name).member_ids() == [member["id"]]
