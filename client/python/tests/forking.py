"""Forks before, while and after it uses a client, and prints each child's result. Run by `test_package.py`."""

import asyncio
import multiprocessing
import sys
from collections.abc import Callable, Coroutine
from typing import Any

from coterie import Client, Error, LockGuard, Member

ENDPOINT, NAME = sys.argv[1:]


async def write(client: Client) -> str:
    async with client:
        await client.map(NAME).put("key", "value")
    return "works"


async def release(held: LockGuard, member: Member) -> str:
    await member.leave()
    try:
        await held.release()
    except Error as error:
        return f"{held.is_held() or bool(member.guard())} {error.code}"
    return "released"


def fork(work: Callable[[], Coroutine[Any, Any, str]]) -> None:
    child = multiprocessing.get_context("fork").Process(target=lambda: print(asyncio.run(work())))
    child.start()
    child.join(10)
    child.kill()


async def lead(client: Client) -> None:
    async with client, client.group(NAME).join() as member, client.lock(NAME).acquire(ttl=60) as held:
        await member.elected()
        fork(lambda: write(client))
        fork(lambda: write(Client(ENDPOINT)))
        fork(lambda: release(held, member))
        assert (await client.group(NAME).get()).leader == member.id
        assert (await client.lock(NAME).get()).token == held.token


shared = Client(ENDPOINT)
fork(lambda: write(shared))
asyncio.run(lead(shared))
fork(lambda: write(Client(ENDPOINT)))
