"""Listings of groups, maps, locks and queues."""

import pytest

from coterie import Client


async def test_listings_read_all_pages(clients: list[Client], name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("coterie._client.PAGE", 1)
    client, first, second = clients[0], f"{name}-a", f"{name}-b"
    for each in (first, second):
        await client.group(each).create()
        await client.group(first).queue(each).submit("letter")
        await client.map(each).put("key", "value")
    assert [group.name for group in await client.groups(prefix=name)] == [first, second]
    assert [(item.name, item.entries) for item in await client.maps(prefix=name)] == [(first, 1), (second, 1)]
    assert [(item.name, item.info.ready) for item in await client.queues(group=first)] == [(first, 1), (second, 1)]
    async with client.lock(first) as one, client.lock(second) as two:
        assert [lock.info.token for lock in await client.locks(prefix=name)] == [one.token, two.token]


async def test_the_status_names_the_members_and_their_partitions(clients: list[Client]) -> None:
    status = await clients[0].status()
    voters = [member for member in status.members if member.voter]
    assert (status.state, [member.type for member in voters]) == ("running", 3 * ["persistent"])
    assert set(status.partitions[0].replicas) == {member.name for member in voters}
