"""Barriers, and callbacks for a new leader."""

from __future__ import annotations

import asyncio

from coterie import Client, MemberId, Term


async def test_a_barrier_for_no_members_is_open(clients: list[Client], name: str) -> None:
    barrier = clients[0].group(name).barrier(0)
    await barrier.wait()
    async with barrier.enter() as member:
        assert await clients[0].group(name).members() == (member.info,)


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
