"""The connection to the sidecar: unary calls with retries, and streams."""

from __future__ import annotations

import asyncio
import os
import time
import weakref
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlsplit

import grpc
from google.protobuf.message import Message

from coterie import _fork
from coterie._error import Error, from_status
from coterie._request_id import ClientIdSlots, RequestId
from coterie._retry import CALL_BACKOFF, pauses
from coterie._stream import Stream, detach
from coterie._traces import UNTRACED, Span, start_span
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from opentelemetry.trace import TracerProvider

A = TypeVar("A", bound=Message)
T = TypeVar("T")

RETRYABLE_CODES = frozenset(
    {"unreachable", "disconnected", "waiting_for_management_group", "overloaded", "shutting_down"}
)
"""The codes after which nothing was applied and a prompt retry may succeed."""

TIMEOUT_MAX = 60.0
"""The longest timeout that a sidecar accepts, in seconds."""

CLEANUP_GRACE = 0.25
"""Seconds that a cancelled call waits for its cleanup, which then continues in the background."""

CHANNEL_OPTIONS: list[tuple[str, int | str]] = [
    # A listing of the largest group stays below this.
    ("grpc.max_receive_message_length", 64 * 1024 * 1024),
    # Together, interval and timeout exceed the default session timeout, because closing the connection ends the
    # memberships that it holds.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    # Reconnect quickly to a restarted sidecar.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 1_000),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # The sidecar is on this machine.
    ("grpc.enable_http_proxy", 0),
    # This module does the retries, because it knows which calls are safe to retry.
    ("grpc.enable_retries", 0),
    # Each client has its own connection.
    ("grpc.use_local_subchannel_pool", 1),
]


class Connection:
    """A connection to one sidecar. It connects on first use and reconnects automatically."""

    def __init__(self, endpoint: str, timeout: float, tracer_provider: TracerProvider | None = None) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"timeout: must be above 0 and at most {TIMEOUT_MAX:.0f} seconds, not {timeout}")
        self.endpoint = endpoint
        self.timeout = timeout
        self._target = _target(endpoint)
        token = os.environ.get("COTERIE_TOKEN", "").strip()
        # The API token that a sidecar may require.
        self._auth_metadata = [("authorization", f"Bearer {token}")] if token else []
        self.tracer = None if tracer_provider is None else tracer_provider.get_tracer("coterie")
        self._slots = ClientIdSlots()
        self._opened: grpc.aio.Channel | None = None
        self._closed = False
        self._cleanups: set[asyncio.Future[Any]] = set()
        self._calls = 0
        self._streams: weakref.WeakSet[Stream[Any]] = weakref.WeakSet()

    async def close(self) -> None:
        """Ends all calls and streams permanently. Pending cleanups get one timeout to finish."""
        if _fork.is_broken():
            return
        try:
            await self.finish_cleanups()
        finally:
            self._closed = True
            await self.disconnect()

    async def finish_cleanups(self) -> None:
        """Waits for the cleanups that continue in the background, for at most one timeout."""
        if self._cleanups:
            await asyncio.wait(self._cleanups, timeout=self.timeout)

    async def disconnect(self) -> None:
        """Closes the channel with its calls and streams. The next call opens another."""
        channel, self._opened = self._opened, None
        if channel is not None:
            await channel.close()
            _fork.channel_closed()

    def has_calls(self) -> bool:
        """Returns whether a unary call is in flight."""
        return self._calls > 0

    def has_streams(self) -> bool:
        """Returns whether a stream is open."""
        return self._opened is not None and any(stream.is_open() for stream in self._streams)

    def forget_parent(self) -> None:
        """Gives a forked child its own client IDs, because the cluster orders the requests of each."""
        self._slots = ClientIdSlots()
        self._cleanups = set()

    def shield(self, cleanup: Awaitable[T]) -> Awaitable[T]:
        """Runs a cleanup to completion, even if the caller is cancelled."""
        return asyncio.shield(self._track(cleanup))

    async def undo(self, cleanup: Awaitable[object]) -> None:
        """Runs the cleanup of a cancelled or failed call. Waits only briefly, and ignores its errors."""
        await asyncio.wait((self._track(cleanup),), timeout=CLEANUP_GRACE)

    def _track(self, cleanup: Awaitable[T]) -> asyncio.Future[T]:
        running = detach(cleanup)
        self._cleanups.add(running)
        running.add_done_callback(self._cleanups.discard)
        return running

    def identity(self, request: RequestId | None) -> AbstractContextManager[RequestId]:
        """Returns a context with the ID of one write: the caller's, or a new one."""
        return self._slots.mint() if request is None else nullcontext(request)

    def span(self, method: str) -> AbstractContextManager[Span]:
        """Returns a context with the span of one request."""
        return start_span(self.tracer, method)

    async def read(self, method: str, message: Message, answer: type[A], *, within: float | None = None) -> A:
        """Sends a read to `Service/Method`, and retries it for `within` seconds (default: the client's timeout)."""
        return await self.persist(lambda left: self._call(method, message, answer, None, left), within)

    async def write(
        self,
        method: str,
        message: Message,
        answer: type[A],
        request: RequestId | None = None,
        *,
        within: float | None = None,
    ) -> A:
        """Sends a write like `read`. All attempts share one request ID, so the cluster applies it once."""
        with self.identity(request) as identity:
            return await self.persist(lambda left: self._call(method, message, answer, identity, left), within)

    async def once(self, method: str, message: Message, answer: type[A]) -> A:
        """Sends a request that the cluster cannot deduplicate. Retries only if it cannot have reached the sidecar."""
        deadline = time.monotonic() + self.timeout
        backoff = pauses(CALL_BACKOFF)
        while True:
            try:
                return await self._call(method, message, answer, None, max(deadline - time.monotonic(), 0.001))
            except Error as error:
                delay = next(backoff)
                if error.code != "unreachable" or time.monotonic() + delay >= deadline:
                    raise
            await asyncio.sleep(delay)

    def open(
        self, method: str, message: Message, answer: type[A], *, within: float | None = None, span: Span = UNTRACED
    ) -> Stream[A]:
        """Opens a server stream, without retries.

        A join stream carries no request ID. The sidecar assigns one, because a join ends with its stream and is never
        resent.
        """
        path = f"/coterie.v1.{method}"
        encode = type(message).SerializeToString
        call = self._channel().unary_stream(path, request_serializer=encode, response_deserializer=answer.FromString)
        metadata = self._auth_metadata + span.metadata
        stream = Stream(call(message, metadata=metadata), self.endpoint, self.timeout if within is None else within)
        self._streams.add(stream)
        return stream

    def operations(self) -> Stream[v1.ResultBatch]:
        """Opens an operations stream, without retries."""
        call = self._channel().stream_stream(
            "/coterie.v1.Operations/Stream",
            request_serializer=v1.OperationBatch.SerializeToString,
            response_deserializer=v1.ResultBatch.FromString,
        )
        stream = Stream(call(metadata=self._auth_metadata), self.endpoint, self.timeout)
        self._streams.add(stream)
        return stream

    async def persist(
        self,
        attempt: Callable[[float], Awaitable[T]],
        within: float | None = None,
        *,
        after_wait: Callable[[], float] | None = None,
    ) -> T:
        """Calls `attempt` with the seconds left, and retries transient failures until the deadline.

        For attempts that wait in a queue, `after_wait` returns the seconds left after a long attempt has failed.
        """
        deadline = time.monotonic() + (self.timeout if within is None else within)
        backoff = pauses(CALL_BACKOFF)
        unknown: Error | None = None
        while True:
            started = time.monotonic()
            try:
                return await attempt(max(deadline - started, 0.001))
            except Error as error:
                last = error
            if after_wait is not None and time.monotonic() - started > self.timeout:
                deadline = time.monotonic() + after_wait()
            if last.code == "unknown":
                unknown = last
            elif unknown is not None and last.code == "expired":
                raise unknown
            elif last.code not in RETRYABLE_CODES and not (unknown is not None and last.retry != "never"):
                raise last
            delay = next(backoff)
            if time.monotonic() + delay >= deadline:
                # An earlier attempt may have been applied, even though the last one was rejected.
                raise unknown or last
            await asyncio.sleep(delay)

    async def _call(self, method: str, message: Message, answer: type[A], request: RequestId | None, left: float) -> A:
        # The sidecar gets a shorter timeout, so that its error, which names the cause, arrives before the client gives
        # up.
        metadata = [*self._auth_metadata, ("coterie-timeout-ms", str(max(int(left * 900), 1)))]
        if request is not None:
            metadata.append(("coterie-client-id", str(request.client)))
            metadata.append(("coterie-request-id", str(request.request)))
        path = f"/coterie.v1.{method}"
        encode = type(message).SerializeToString
        call = self._channel().unary_unary(path, request_serializer=encode, response_deserializer=answer.FromString)
        with self.span(method) as span:
            self._calls += 1
            try:
                response: A = await call(message, timeout=left, metadata=metadata + span.metadata)
            except grpc.aio.AioRpcError as status:
                raise from_status(status, self.endpoint, request, method) from None
            finally:
                self._calls -= 1
        return response

    def _channel(self) -> grpc.aio.Channel:
        _fork.check()
        if self._closed:
            raise Error("closed", "this client was closed")
        # Created on first use, because a channel belongs to the event loop that creates it.
        if self._opened is None:
            options = CHANNEL_OPTIONS
            if self._target.startswith("unix:"):
                # Otherwise gRPC sends the path as the authority, which the sidecar rejects.
                options = [*options, ("grpc.default_authority", "localhost")]
            with _fork.opening_channel(self._target):
                self._opened = grpc.aio.insecure_channel(self._target, options=options)
        return self._opened


def _target(endpoint: str) -> str:
    """Converts an endpoint to a gRPC target."""
    if endpoint.startswith("unix:"):
        return "unix:" + endpoint.removeprefix("unix:").removeprefix("//")
    url = urlsplit(endpoint)
    if url.scheme == "http" and url.hostname:
        return f"dns:///{url.netloc}" if url.port else f"dns:///{url.netloc}:80"
    raise ValueError(
        f"{endpoint!r} is not a valid endpoint; use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock"
    )
