"""Barriers, and callbacks for a new leader."""

from __future__ import annotations

import asyncio

import pytest
from support import until
from test_cancellation import stay_in

from coterie import Client, Error, MemberId, Term


async def test_all_pass_a_barrier_even_if_the_first_leave_at_once(clients: list[Client], name: str) -> None:
    async def cross(client: Client) -> MemberId:
        async with client.group(name).barrier(3).enter() as member:
            return member.id

    assert len(set(await asyncio.gather(*map(cross, clients)))) == 3


async def test_a_barrier_for_no_members_is_open(clients: list[Client], name: str) -> None:
    barrier = clients[0].group(name).barrier(0)
    await barrier.wait()
    async with barrier.enter() as member:
        assert await clients[0].group(name).members() == (member.info,)


async def test_an_observer_waits_for_a_group_that_does_not_exist_yet(clients: list[Client], name: str) -> None:
    waiting = asyncio.create_task(clients[0].group(name).barrier(2).wait())
    with pytest.raises(Error, match="group_unknown"):
        await clients[0].group(name).get()
    async with clients[1].group(name).join() as first:
        await first.elected()
        assert not waiting.done()
        async with clients[2].group(name).join():
            await waiting


async def test_a_wait_at_a_barrier_ends_with_its_membership_and_the_reverse(clients: list[Client], name: str) -> None:
    group = clients[0].group(name)
    await group.create()

    async def is_empty() -> bool:
        return not await group.members()

    entering = asyncio.create_task(stay_in(group.barrier(2).enter()))
    await until(group.members)
    entering.cancel()
    await until(is_empty)
    entering = asyncio.create_task(stay_in(group.barrier(2).enter(candidate=False)))
    await group.evict((await until(group.members))[0].id)
    with pytest.raises(Error, match="member_unknown"):
        await entering


async def test_a_callback_gets_each_leader_in_order_even_after_it_fails(clients: list[Client], name: str) -> None:
    calls: asyncio.Queue[tuple[MemberId | None, Term]] = asyncio.Queue()
    errors = iter([SystemExit(), asyncio.CancelledError(), RuntimeError("the callback failed")])

    async def record(leader: MemberId | None, term: Term) -> None:
        calls.put_nowait((leader, term))
        raise next(errors)

    group = clients[0].group(name)
    async with group.join() as first, group.join() as second:
        term = await first.elected()
        with clients[1].group(name).on_leader(record):
            assert await calls.get() == (first.id, term)
            await first.leave()
            assert [await calls.get(), await calls.get()] == [(None, term), (second.id, term + 1)]
        await group.step_down()
    assert calls.empty()
