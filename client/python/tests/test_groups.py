"""Membership, leader election and group watches."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Any

import pytest
from proxy import Proxy
from support import first_state, until

from coterie import Client, Error, SessionState, Term, group_event, sync


async def test_a_member_joins_over_the_unix_socket(
    sockets: list[str], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COTERIE_SOCKET", sockets[0])
    async with Client.from_env() as client, client.group(name).join() as member:
        assert client.endpoint.startswith("unix:")
        assert await member.elected() == Term(1)


async def test_a_client_that_is_closed_ends_its_members(clients: list[Client], name: str) -> None:
    client = Client(clients[0].endpoint)
    async with client.group(name).join() as member:
        await member.elected()
        async with asyncio.timeout(5):
            await client.close()
            await member.ended()
        assert member.guard() is None
        with pytest.raises(Error, match="closed"):
            await client.groups()


async def test_waiting_for_the_next_event_may_be_cancelled_and_loses_none(clients: list[Client], name: str) -> None:
    group = clients[0].group(name)
    await group.create()
    async with group.watch() as watch:
        await first_state(watch)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await anext(watch)
        async with group.join() as member:
            assert (await anext(watch)).kind == group_event.Joined(member.info)


async def test_work_runs_while_its_member_leads_and_again_when_it_is_elected_again(
    clients: list[Client], name: str
) -> None:
    running: set[Term] = set()
    started: list[Term] = []
    restarted = asyncio.Event()
    async with clients[0].group(name).join() as first, clients[1].group(name).join() as second:

        async def work(term: Term) -> None:
            assert not running, "the next leader starts only after the previous one has stopped"
            running.add(term)
            started.append(term)
            if len(started) == 2:
                restarted.set()
            with suppress(asyncio.CancelledError):  # the result of cancelled work is discarded
                await asyncio.Event().wait()
            await asyncio.sleep(0.05)  # work that is slow to stop
            running.remove(term)

        async def lead_once(term: Term) -> Term:
            assert not running, "the next leader starts only after the previous one has stopped"
            return term

        leading = asyncio.create_task(first.lead(work))
        term = await first.elected()
        await clients[2].group(name).step_down(term)
        assert await second.lead(lead_once) == term + 1
        assert await first.elected() == term + 2
        await restarted.wait()  # the work starts shortly after the election
        leading.cancel()
        with pytest.raises(asyncio.CancelledError):
            await leading
        assert (started, running) == ([term, term + 2], set())
        assert await second.elected() == term + 3


async def test_work_is_cancelled_when_the_connection_that_holds_the_membership_breaks(
    clients: list[Client], proxy: Proxy, name: str
) -> None:
    cancelled = asyncio.Event()

    async def work(_: Term) -> None:
        try:
            proxy.cut()
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    async with Client(proxy.endpoint) as client, client.group(name).join() as member:
        with pytest.raises(Error, match="member_unknown"):
            await member.lead(work)
        assert cancelled.is_set()
        assert (member.guard(), member.session) == (None, SessionState.LOST)
        await member.ended()

    async def is_empty() -> bool:
        return not await clients[0].group(name).members()

    await until(is_empty)


async def test_an_isolated_leader_stops_its_work(proxy: Proxy, name: str) -> None:
    stopped = asyncio.Event()

    async def work(_: Term) -> None:
        proxy.hold_responses()
        try:
            await asyncio.Event().wait()
        finally:
            stopped.set()

    async with Client(proxy.endpoint) as client, client.group(name).join() as member:
        leading = asyncio.create_task(member.lead(work))
        await stopped.wait()
        assert (member.guard(), member.session) == (None, SessionState.SUSPENDED)
        leading.cancel()


@pytest.mark.parametrize("on_another_loop", [False, True])
async def test_a_close_waits_for_the_last_write_of_a_leader(
    clients: list[Client], name: str, on_another_loop: bool
) -> None:
    client, started = clients[0], asyncio.Event()

    async def work(_: Term) -> None:
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            await client.map(name).put("last", "")

    leading = asyncio.create_task(client.group(name).lead(work))
    await started.wait()
    await (asyncio.to_thread(asyncio.run, client.close()) if on_another_loop else client.close())
    assert await clients[1].map(name).get("last") is not None
    with pytest.raises(Error, match="closed"):
        await leading


async def test_work_that_closes_its_client_does_not_wait_for_itself(clients: list[Client], name: str) -> None:
    async def work(_: Term) -> str:
        await clients[0].close()
        return "done"

    assert await clients[0].group(name).lead(work) == "done"


async def test_work_that_returns_on_a_failed_guard_runs_again(clients: list[Client], name: str) -> None:
    async with clients[0].group(name).join() as member:
        first = await member.elected()

        async def work(term: Term) -> Term:
            while member.guard() == first:
                time.sleep(0.01)  # noqa: ASYNC251 (the blocked loop cannot confirm the term)
            return term

        assert await member.lead(work) > first


def test_changes_of_metadata_and_configuration_keep_their_conditions(endpoints: list[str], name: str) -> None:
    with sync.Client(endpoints[0]) as client, (group := client.group(name)).join({"old": "1"}) as member:
        first = member.elected()
        member.set_metadata({"load": "2"}, if_term=first)
        assert member.info.metadata == group.members()[0].metadata == {"load": "2"}

        revision = group.configure(sync.GroupConfig(max_members=3)).config_revision
        changed = group.configure(sync.GroupConfig(release_timeout=2), if_config_revision=revision)
        assert changed.config == sync.GroupConfig(release_timeout=2, max_members=3)
        with pytest.raises(Error, match="revision_mismatch"):
            group.configure(sync.GroupConfig(max_members=4), if_config_revision=revision)

        member.release(first)
        second = member.elected()
        assert [(record.term, record.ended is None) for record in group.terms()] == [(second, True), (first, False)]
        with pytest.raises(Error, match="stale_term"):
            group.set_metadata(member.id, {}, if_term=first)
        with pytest.raises(Error, match="stale_term"):
            group.configure(sync.GroupConfig(max_members=4), if_term=first)


@pytest.mark.parametrize("missing", [None, 0])
async def test_a_missing_term_or_revision_does_not_lift_a_condition(
    clients: list[Client], name: str, missing: Any
) -> None:
    group, config = clients[0].group(name), sync.GroupConfig(max_members=3)
    async with group.join() as member:
        term = await member.elected()
        for change in (
            group.step_down(missing),
            group.configure(config, if_term=missing),
            group.configure(config, if_config_revision=missing),
            member.set_metadata({"a": "b"}, if_term=missing),
        ):
            with pytest.raises(ValueError, match="leave it out for no condition"):
                await change
        assert member.guard() == term
