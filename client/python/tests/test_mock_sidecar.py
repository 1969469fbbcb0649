"""What a real sidecar does not do on demand: failing, and showing what it was sent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from copy import deepcopy
from typing import Any
from uuid import UUID

import grpc
import pytest
import pytest_asyncio
from test_cancellation import stay_in
from test_handlers import running

from coterie import Client, Error, Job, Replication, RequestId, map_event
from coterie.v1 import coterie_pb2 as v1

pytestmark = pytest.mark.asyncio(loop_scope="module")  # gRPC's state from an earlier loop disturbs the next

NEXT_NUMBER = 1 << 46
"""Above every number that a client starts from."""


class MockSidecar:
    """Serves puts and locks. It rejects the operations that a test has not added to `respond`."""

    def __init__(self) -> None:
        self.released: list[int] = []
        self.watched_after: list[str] = []
        self.batches: list[v1.OperationBatch] = []
        self.tokens: list[str | None] = []
        self.respond: dict[str, Callable[[v1.Operation], v1.Result | None]] = {
            "put": lambda _: v1.Result(put=v1.PutResponse(revision=1)),
            "acquire": lambda _: v1.Result(acquire=v1.AcquireResponse(token=7, ttl_ms=60_000)),
            "release_lock": self._release,
        }
        """The result of each kind of operation; `None` leaves it in flight."""
        self.tasks: list[v1.Task] = []

    def _release(self, operation: v1.Operation) -> v1.Result:
        self.released.append(operation.release_lock.token)
        return v1.Result(release_lock=v1.ReleaseLockResponse())

    def sent(self, kind: str) -> list[v1.Operation]:
        return [each for batch in self.batches for each in batch.operations if each.WhichOneof("request") == kind]

    async def operations(self, requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        self.tokens.append(dict(context.invocation_metadata()).get("authorization"))
        unknown = failure("invalid_argument")
        async for request in requests:
            self.batches.append(batch := v1.OperationBatch.FromString(request))
            results = []
            for operation in batch.operations:
                if result := self.respond.get(operation.WhichOneof("request") or "", lambda _: unknown)(operation):
                    result.id = operation.id
                    results.append(result)
            yield v1.ResultBatch(results=results).SerializeToString()

    async def end_ephemeral(self, request: bytes, context: Any) -> bytes:
        return b""

    async def get_group(self, request: bytes, context: Any) -> bytes:
        return v1.Group(members=[v1.Member(metadata={"key": "x" * 16_000})] * 300).SerializeToString()

    async def create_map(self, request: bytes, context: Any) -> bytes:
        if UUID(dict(context.invocation_metadata())["coterie-request-id"]).int >> 80 < NEXT_NUMBER:
            metadata = ("coterie-code", "expired"), ("coterie-next-number", str(NEXT_NUMBER))
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "too low", metadata)
        return v1.CreateMapResponse(replication=Replication(backups=1).to_wire()).SerializeToString()

    async def consume(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        for task in self.tasks:
            yield v1.ConsumeResponse(task=task).SerializeToString()
        await asyncio.Future()

    async def watch(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        self.watched_after.append(v1.WatchMapRequest.FromString(request).after)
        yield v1.MapEvent(revision=2, deleted="a", more=True).SerializeToString()
        if len(self.watched_after) > 1:
            yield v1.MapEvent(id="2", revision=2, deleted="b").SerializeToString()


def failure(code: str, message: str = "", retry: str = "never") -> v1.Result:
    return v1.Result(failure=v1.Failure(code=code, message=message, retry=retry))


def refusing_low_numbers(result: v1.Result) -> Callable[[v1.Operation], v1.Result]:
    refusal = v1.Result(failure=v1.Failure(code="expired", retry="never", next_number=NEXT_NUMBER))
    return lambda operation: deepcopy(result if int.from_bytes(operation.request_id[:6]) >= NEXT_NUMBER else refusal)


@pytest.fixture
def mock() -> MockSidecar:
    return MockSidecar()


@pytest_asyncio.fixture(loop_scope="module")
async def client(mock: MockSidecar) -> AsyncIterator[Client]:
    services: dict[str, dict[str, Any]] = {
        "Groups": {"Get": grpc.unary_unary_rpc_method_handler(mock.get_group)},
        "Maps": {
            "Create": grpc.unary_unary_rpc_method_handler(mock.create_map),
            "EndEphemeral": grpc.unary_unary_rpc_method_handler(mock.end_ephemeral),
            "Watch": grpc.unary_stream_rpc_method_handler(mock.watch),
        },
        "Tasks": {"Consume": grpc.unary_stream_rpc_method_handler(mock.consume)},
        "Operations": {"Stream": grpc.stream_stream_rpc_method_handler(mock.operations)},
    }
    handlers = [grpc.method_handlers_generic_handler(f"coterie.v1.{name}", calls) for name, calls in services.items()]
    server = grpc.aio.server(handlers=handlers)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with Client(f"http://127.0.0.1:{port}", timeout=60) as client:
        yield client
    await server.stop(None)


async def test_a_watch_that_breaks_inside_a_transaction_yields_it_once_and_whole(
    client: Client, mock: MockSidecar
) -> None:
    async with client.map("entries").watch(after="1") as watch:
        while isinstance((batch := await watch.next_batch())[0].kind, map_event.Connection):
            pass
    assert [event.kind for event in batch] == [map_event.Deleted("a"), map_event.Deleted("b")]
    assert mock.watched_after == ["1", "1"]


async def until_sent(mock: MockSidecar, kind: str, count: int = 1) -> list[v1.Operation]:
    while len(mock.sent(kind)) < count:
        await asyncio.sleep(0.01)
    return mock.sent(kind)


async def test_concurrent_calls_share_a_batch_and_a_timeout_and_send_the_token(
    client: Client, mock: MockSidecar, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COTERIE_TOKEN", "secret\n")
    async with Client(client.endpoint) as authorized:
        await asyncio.gather(*(authorized.map("entries").put("key", "x") for _ in range(3)))
    assert [len(batch.operations) for batch in mock.batches] == [3]
    assert all(put.timeout_ms % 100 == 0 for put in mock.sent("put"))
    assert mock.tokens == ["Bearer secret"]


async def test_a_write_whose_large_group_cannot_be_read_is_reported_as_applied(
    client: Client, mock: MockSidecar
) -> None:
    mock.respond["step_down"] = lambda _: v1.Result(step_down=v1.Group(name="workers", next_page="first"))
    mock.respond["get_group"] = lambda _: failure("group_unknown")
    with pytest.raises(Error, match=r"incomplete: the change is applied.*group_unknown") as raised:
        await client.group("workers").step_down()
    assert raised.value.retry == "never"


async def test_a_listing_skips_a_large_group_that_is_deleted_before_its_pages_are_read(
    client: Client, mock: MockSidecar
) -> None:
    listed = v1.ListGroupsResponse(groups=[v1.Group(name="large", next_page="first"), v1.Group(name="small")])
    mock.respond["list_groups"] = lambda _: v1.Result(list_groups=listed)
    mock.respond["get_group"] = lambda _: failure("group_unknown")
    assert [group.name for group in await client.groups()] == ["small"]


async def test_a_result_that_is_too_large_for_the_stream_is_read_with_a_unary_call(
    client: Client, mock: MockSidecar
) -> None:
    mock.respond["get_group"] = lambda _: failure("too_large")
    assert len(await client.group("workers").members()) == 300


async def test_concurrent_writes_whose_numbers_are_too_low_are_sent_again_in_order(
    client: Client, mock: MockSidecar
) -> None:
    mock.respond["put"] = refusing_low_numbers(v1.Result(put=v1.PutResponse(revision=1)))
    keys = [str(key) for key in range(600)]
    await asyncio.gather(*(client.map("entries").put(key, "x") for key in keys))
    assert [each.put.key for each in mock.sent("put")] == keys * 2


async def test_a_unary_write_whose_number_is_too_low_is_sent_again(client: Client) -> None:
    assert (await client.map("entries").create()).backups == 1


async def test_an_acquire_whose_number_is_too_low_is_sent_again_although_it_does_not_wait(
    client: Client, mock: MockSidecar
) -> None:
    mock.respond["acquire"] = refusing_low_numbers(v1.Result(acquire=v1.AcquireResponse(token=7, ttl_ms=60_000)))
    async with client.lock("held").acquire(wait=0):
        assert len(mock.sent("acquire")) == 2


async def test_a_write_with_the_callers_request_id_never_gets_another(client: Client, mock: MockSidecar) -> None:
    mock.respond["put"] = refusing_low_numbers(v1.Result(put=v1.PutResponse(revision=1)))
    with pytest.raises(Error, match="expired"):
        await client.map("entries").with_request(RequestId(UUID(int=1), UUID(int=2))).put("key", "x")
    assert len(mock.sent("put")) == 1


async def test_an_expired_settlement_is_logged_and_repeated_under_a_new_id(
    client: Client, mock: MockSidecar, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(_: Job[None]) -> None:
        pass

    mock.tasks = [v1.Task(task=1, attempt=1, heartbeat_timeout_ms=60_000)]
    mock.respond["start"] = lambda _: v1.Result(start=v1.StartResponse())
    results = iter([failure("expired"), v1.Result(ack=v1.SettleResponse())])
    mock.respond["ack"] = lambda _: next(results)
    worker = client.group("workers").worker()
    worker.handle("mail", handle)
    async with running(worker):
        expired, repeated = await until_sent(mock, "ack", 2)
    assert expired.request_id < repeated.request_id
    assert "task request expired, repeating it" in caplog.text


async def test_a_release_waits_neither_behind_stuck_calls_nor_behind_waiters(client: Client, mock: MockSidecar) -> None:
    async with asyncio.TaskGroup() as stuck:
        async with client.lock("held"):
            mock.respond["get"] = mock.respond["acquire"] = lambda _: None
            mock.respond["cancel"] = lambda _: v1.Result(ended=v1.Ended())
            calls: list[asyncio.Task[object]] = [stuck.create_task(client.map("m").get("key")) for _ in range(600)]
            calls += [stuck.create_task(stay_in(client.lock("other").acquire())) for _ in range(600)]
            await until_sent(mock, "acquire", 601)
        assert (mock.released, len(mock.sent("get"))) == ([7], 512)
        for call in calls:
            call.cancel()


async def test_each_call_ends_at_its_own_deadline(client: Client, mock: MockSidecar) -> None:
    mock.respond["put"] = mock.respond["renew_lock"] = lambda _: None
    async with client.lock("held") as held:
        patient = asyncio.create_task(held.renew(within=60))
        await until_sent(mock, "renew_lock")
        with pytest.raises(Error, match="deadline_exceeded"):
            await held.renew(within=0.05)
        assert not patient.done()
        patient.cancel()


async def test_a_wait_is_repeated_after_a_transient_error_and_cancelled_with_its_caller(
    client: Client, mock: MockSidecar
) -> None:
    mock.respond["get"] = lambda _: v1.Result(get=v1.GetEntryResponse())
    results = iter([failure("no_quorum", retry="later"), None])
    mock.respond["take_permits"] = lambda _: next(results)
    waiting = asyncio.create_task(client.map("limits").rate_limiter("key", 1, 1).acquire())
    _, second = await until_sent(mock, "take_permits", 2)
    waiting.cancel()
    assert [cancel.id for cancel in await until_sent(mock, "cancel")] == [second.id]


async def test_a_handler_runs_only_after_its_start_and_until_a_heartbeat_reports_its_loss(
    client: Client, mock: MockSidecar
) -> None:
    async def handle(job: Job[None]) -> None:
        handled.append(job.id)
        await asyncio.Future()

    handled: list[int] = []
    mock.tasks = [v1.Task(task=task, attempt=1, attempts_used=1, max_attempts=5) for task in (1, 2)]
    started, lost = v1.Result(start=v1.StartResponse()), [v1.LostTask(task=2, attempt=1)]
    mock.respond["start"] = lambda operation: started if operation.start.task == 2 else failure("task_unknown")
    mock.respond["heartbeat"] = lambda _: v1.Result(heartbeat=v1.HeartbeatResponse(lost=lost, consumers=1))
    mock.respond["requeue"] = lambda _: failure("task_unknown")
    worker = client.group("workers").worker()
    worker.handle("mail", handle)
    async with running(worker):
        assert [each.requeue.task for each in await until_sent(mock, "requeue", 2)] == [1, 2]
    assert (handled, mock.sent("extend")) == ([2], [])
