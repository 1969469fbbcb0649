"""A gRPC server that rejects calls on demand, which a real sidecar does not."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Self
from uuid import UUID

import grpc
from coterie.v1 import coterie_pb2 as v1

RESULTS = {
    "put": ("Maps", "Put", v1.PutResponse(revision=1)),
    "get": ("Maps", "Get", v1.GetEntryResponse(revision=1)),
    "step_down": ("Groups", "StepDown", v1.Group(name="group", config=v1.GroupConfig())),
    "start": ("Tasks", "Start", v1.StartResponse()),
    "heartbeat": ("Tasks", "Heartbeat", v1.HeartbeatResponse(consumers=1)),
    "ack": ("Tasks", "Ack", v1.SettleResponse()),
    "requeue": ("Tasks", "Requeue", v1.SettleResponse()),
    "drain": ("Tasks", "Drain", v1.DrainResponse()),
}
"""The service, method and result of each operation that it serves, alone and on the stream."""


class FakeSidecar:
    def __init__(self) -> None:
        self.request_ids: list[tuple[UUID, ...]] = []
        """The client ID and the request ID of each attempt since `reject_with`. Empty for a read."""
        self.is_of_earlier_release = False
        """Whether it lacks `Maps.EndEphemeral`, by which an SDK checks its version."""
        self.check_errors: list[str] = []
        """The codes with which it rejects the next version checks."""
        self.checks = 0
        self._codes: list[str] = []
        self._advice = "later"
        self._next_number = 0
        self._has_rejected = asyncio.Event()

    async def __aenter__(self) -> Self:
        methods: list[tuple[str, str, grpc.RpcMethodHandler[bytes, bytes]]] = [
            (service, method, grpc.unary_unary_rpc_method_handler(self._unary(result.SerializeToString())))
            for service, method, result in RESULTS.values()
        ]
        methods.append(("Operations", "Stream", grpc.stream_stream_rpc_method_handler(self._operations)))
        methods.append(("Tasks", "Consume", grpc.unary_stream_rpc_method_handler(self._consume)))
        methods.append(("Groups", "JoinStream", grpc.unary_stream_rpc_method_handler(self._refuse_join)))
        methods.append(("Maps", "EndEphemeral", grpc.unary_unary_rpc_method_handler(self._check_version)))
        methods.append(("ClusterInfo", "Status", grpc.unary_unary_rpc_method_handler(_status)))
        handlers = [
            grpc.method_handlers_generic_handler(f"coterie.v1.{service}", {method: handler})
            for service, method, handler in methods
        ]
        self._server = grpc.aio.server(handlers=handlers)
        self.endpoint = f"http://127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        await self._server.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._server.stop(None)

    def reject_with(self, codes: list[str], advice: str = "later", *, next_number: int = 0) -> None:
        """Rejects the next attempts with these codes. The attempt after them succeeds.

        `expired` carries the next number, and always has the advice `never`.
        """
        self._codes, self._advice, self._next_number, self.request_ids = list(codes), advice, next_number, []

    def _failure(self, code: str) -> v1.Failure:
        if code == "expired":
            return v1.Failure(code=code, message=code, retry="never", next_number=self._next_number)
        return v1.Failure(code=code, message=code, retry=self._advice)

    def _attempt(self, *ids: UUID) -> str | None:
        self.request_ids.append(ids)
        if not self._codes:
            return None
        self._has_rejected.set()
        return self._codes.pop(0)

    async def _check_version(self, _: bytes, context: Any) -> bytes:
        self.checks += 1
        if self.is_of_earlier_release:
            metadata = ("coterie-code", "not_found"), ("coterie-retry", "never")
            await context.abort(grpc.StatusCode.UNIMPLEMENTED, "", metadata)
        if self.check_errors:
            await _reject(context, self._failure(self.check_errors.pop(0)))
        return b""

    async def _consume(self, _: bytes, context: Any) -> AsyncIterator[bytes]:
        """Delivers task 1 at once, and task 2 after a rejection."""
        for task in (1, 2):
            delivery = v1.Task(task=task, attempt=1, attempts_used=1, max_attempts=1)
            yield v1.ConsumeResponse(task=delivery).SerializeToString()
            await self._has_rejected.wait()
        await asyncio.Future()

    async def _refuse_join(self, _: bytes, context: Any) -> None:
        """Rejects every join, after the given codes with `forbidden`."""
        code = self._attempt(*_ids_in_metadata(context))
        forbidden = v1.Failure(code="forbidden", message="forbidden", retry="never")
        await _reject(context, self._failure(code) if code else forbidden)

    def _unary(self, result: bytes) -> Callable[[bytes, Any], Awaitable[bytes]]:
        async def serve(_: bytes, context: Any) -> bytes:
            if code := self._attempt(*_ids_in_metadata(context)):
                await _reject(context, self._failure(code))
            return result

        return serve

    async def _operations(self, batches: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        await context.send_initial_metadata([("date", "today")])
        async for batch in batches:
            for operation in v1.OperationBatch.FromString(batch).operations:
                ids = (UUID(bytes=part) for part in (operation.client_id, operation.request_id) if part)
                response: dict[str, Any]
                if code := self._attempt(*ids):
                    response = {"failure": self._failure(code)}
                else:
                    kind = str(operation.WhichOneof("request"))
                    response = {kind: RESULTS[kind][2]}
                yield v1.ResultBatch(results=[v1.Result(id=operation.id, **response)]).SerializeToString()


async def _status(_: bytes, context: Any) -> bytes:
    return v1.StatusResponse(member="fake", state="running").SerializeToString()


def _ids_in_metadata(context: Any) -> list[UUID]:
    metadata = dict(context.invocation_metadata())
    return [UUID(metadata[key]) for key in ("coterie-client-id", "coterie-request-id") if key in metadata]


async def _reject(context: Any, failure: v1.Failure) -> None:
    metadata = [("coterie-code", failure.code), ("coterie-retry", failure.retry)]
    if failure.next_number:
        metadata.append(("coterie-next-number", str(failure.next_number)))
    await context.abort(grpc.StatusCode.UNAVAILABLE, failure.message, tuple(metadata))
