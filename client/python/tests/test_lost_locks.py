"""The loss of a lock or a share stops the work inside its block, and nothing else."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, suppress
from typing import Any

import pytest
from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse
from fastapi.testclient import TestClient
from proxy import Proxy

from coterie import Client, Error, sync
from coterie.testing import Sidecar

pytestmark = pytest.mark.usefixtures("programs_in_path")

WORK_SECONDS = 20
"""Work that only a cancellation ends before this time."""
BLOCKS: dict[str, Callable[[Any, str], Any]] = {
    "lock": lambda client, name: client.lock(name),
    "semaphore": lambda client, name: client.semaphore(name, 2),
    "reader": lambda client, name: client.read_write_lock(name).read(),
    "writer": lambda client, name: client.read_write_lock(name).write(),
}


def cancellations() -> int:
    task = asyncio.current_task()
    assert task is not None
    return task.cancelling()


@pytest.mark.parametrize("kind", BLOCKS)
async def test_a_loss_cancels_the_task_inside_the_block(proxy: Proxy, name: str, kind: str) -> None:
    async with Client(proxy.endpoint) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with BLOCKS[kind](client, name):
                proxy.reset()
                await asyncio.sleep(WORK_SECONDS)
                pytest.fail("the work has continued without its lock")
    assert cancellations() == 0


@pytest.mark.parametrize("kind", BLOCKS)
async def test_a_loss_cancels_the_blocking_calls_inside_the_block(proxy: Proxy, name: str, kind: str) -> None:
    loop = asyncio.get_running_loop()

    def work() -> None:
        with sync.Client(proxy.endpoint) as client:
            with pytest.raises(Error, match="token_unknown"), BLOCKS[kind](client, name):
                loop.call_soon_threadsafe(proxy.reset)
                with pytest.raises(sync.Cancelled):
                    sync.sleep(WORK_SECONDS)
                assert sync.is_cancelled()
                with sync.shield():
                    client.map(name).put("shielded", "")
                client.map(name).put("late", "")
            assert [entry.key for entry in client.map(name).list()] == ["shielded"]

    await asyncio.to_thread(work)


async def test_the_loss_of_nested_locks_is_one_error(proxy: Proxy, name: str) -> None:
    async with Client(proxy.endpoint) as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.lock(name), client.lock(f"{name}-inner"):
                proxy.reset()
                await asyncio.sleep(WORK_SECONDS)
    assert cancellations() == 0


async def test_work_that_swallows_its_cancellation_still_fails(coterie_sidecar: Sidecar) -> None:
    async with Client.from_env() as client:
        with pytest.raises(Error, match="token_unknown"):
            async with client.lock("nightly"):
                coterie_sidecar.take_lock("nightly")
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(WORK_SECONDS)


async def test_another_cancellation_outranks_a_loss(coterie_sidecar: Sidecar) -> None:
    async def work(client: Client) -> None:
        async with client.lock("nightly"):
            coterie_sidecar.take_lock("nightly")
            try:
                await asyncio.sleep(WORK_SECONDS)
            finally:
                working.cancel()
                await asyncio.sleep(WORK_SECONDS)

    async with Client.from_env() as client:
        await asyncio.wait([working := asyncio.create_task(work(client))])
    assert working.cancelled()


async def test_a_timeout_inside_a_block_is_no_loss(clients: list[Client], name: str) -> None:
    with pytest.raises(TimeoutError):
        async with clients[0].lock(name), asyncio.timeout(0):
            await asyncio.sleep(WORK_SECONDS)


async def test_work_after_an_early_release_outlasts_the_connection(proxy: Proxy, name: str) -> None:
    async with Client(proxy.endpoint) as client, client.lock(name).acquire(ttl=1) as guard:
        await guard.release()
        proxy.reset()
        await guard.lost()
        assert (await client.lock(name).get()).token is None


def test_a_lost_lock_that_is_left_out_of_order_cancels_nothing_afterwards(coterie_sidecar: Sidecar) -> None:
    with sync.Client.from_env() as client, ExitStack() as first:
        first.enter_context(client.lock("first"))
        with client.lock("second") as second:
            coterie_sidecar.take_lock("first")
            with pytest.raises(Error, match="token_unknown"), first:
                sync.sleep(WORK_SECONDS)
            assert client.lock("second").get().token == second.token


def test_a_request_ends_when_its_dependency_loses_the_lock(coterie_sidecar: Sidecar) -> None:
    app, client, steps = FastAPI(), Client.from_env(), []

    async def locked() -> AsyncIterator[None]:
        async with client.lock("account"):
            yield

    @app.exception_handler(Error)
    async def failed(_: object, error: Error) -> PlainTextResponse:
        return PlainTextResponse(error.code, status_code=503)

    @app.post("/orders", dependencies=[Depends(locked)])
    async def order() -> None:
        coterie_sidecar.take_lock("account")
        await asyncio.sleep(WORK_SECONDS)
        steps.append("stored")

    response = TestClient(app).post("/orders")
    assert (response.status_code, response.text, steps) == (503, "token_unknown", [])
