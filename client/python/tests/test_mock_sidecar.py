"""What a real sidecar does not do on demand: being older than the SDK, and breaking a watch inside a transaction."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
import pytest_asyncio
from test_cancellation import stay_in

from coterie import Change, Client, Error, map_event
from coterie.v1 import coterie_pb2 as v1


class MockSidecar:
    """Serves puts and whole locks, and ignores newer fields as an older sidecar does. It lacks all newer methods."""

    def __init__(self) -> None:
        self.puts = 0
        self.released: list[int] = []
        self.watched_after: list[str] = []

    async def put(self, request: bytes, context: Any) -> bytes:
        self.puts += 1
        return v1.PutResponse(revision=1).SerializeToString()

    async def operations(self, requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        await context.send_initial_metadata([("date", "today")])
        async for _ in requests:
            grant = v1.AcquireResponse(token=7, ttl_ms=60_000)
            yield v1.ResultBatch(results=[v1.Result(acquire=grant)]).SerializeToString()

    async def release(self, request: bytes, context: Any) -> bytes:
        self.released.append(v1.ReleaseLockRequest.FromString(request).token)
        return b""

    async def watch(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        self.watched_after.append(v1.WatchMapRequest.FromString(request).after)
        yield v1.MapEvent(revision=2, deleted="a", more=True).SerializeToString()
        if len(self.watched_after) > 1:
            yield v1.MapEvent(id="2", revision=2, deleted="b").SerializeToString()


@pytest.fixture
def mock() -> MockSidecar:
    return MockSidecar()


@pytest_asyncio.fixture
async def client(mock: MockSidecar) -> AsyncIterator[Client]:
    services: dict[str, dict[str, Any]] = {
        "Maps": {
            "Put": grpc.unary_unary_rpc_method_handler(mock.put),
            "Watch": grpc.unary_stream_rpc_method_handler(mock.watch),
        },
        "Locks": {"Release": grpc.unary_unary_rpc_method_handler(mock.release)},
        "Operations": {"Stream": grpc.stream_stream_rpc_method_handler(mock.operations)},
    }
    handlers = [grpc.method_handlers_generic_handler(f"coterie.v1.{name}", calls) for name, calls in services.items()]
    server = grpc.aio.server(handlers=handlers)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with Client(f"http://127.0.0.1:{port}") as client:
        yield client
    await server.stop(None)


async def test_an_older_sidecar_never_gets_a_put_whose_lifetime_it_would_ignore(
    client: Client, mock: MockSidecar
) -> None:
    entries = client.map("entries")
    for call in (entries.put("key", "x", ttl=1), entries.put_if_absent("key", "x", ephemeral=True)):
        with pytest.raises(Error, match=r"not_in_this_version: .*time to live.*upgrade"):
            await call
    assert mock.puts == 0
    assert await entries.put("key", "x") == 1


async def test_a_call_that_an_older_sidecar_lacks_names_its_feature(client: Client) -> None:
    entries, queue = client.map("entries"), client.group("workers").queue("mail")
    for feature, call in (
        ("touching", entries.touch("key")),
        ("rate limiters", entries.rate_limiter("key", 1, 1).acquire()),
        ("transactions", entries.transact([], [Change.delete("key")])),
        ("schedules", queue.set_schedule("nightly", cron="@daily")),
        ("schedules", queue.delete_schedule("nightly")),
        ("schedules", anext(queue.schedules())),
    ):
        with pytest.raises(Error, match=f"not_in_this_version: .*{feature}.*upgrade"):
            await call


async def test_a_whole_lock_that_an_older_sidecar_grants_for_a_share_is_released(
    client: Client, mock: MockSidecar
) -> None:
    for share in (client.semaphore("lock", 2).acquire(), client.read_write_lock("lock").read()):
        with pytest.raises(Error, match=r"not_in_this_version: .*shares.*upgrade"):
            await stay_in(share)
    await client.close()
    assert mock.released == [7, 7]


async def test_a_watch_that_breaks_inside_a_transaction_yields_it_once_and_whole(
    client: Client, mock: MockSidecar
) -> None:
    async with client.map("entries").watch(after="1") as watch:
        while isinstance((batch := await watch.next_batch())[0].kind, map_event.Connection):
            pass
    assert [event.kind for event in batch] == [map_event.Deleted("a"), map_event.Deleted("b")]
    assert mock.watched_after == ["1", "1"]
