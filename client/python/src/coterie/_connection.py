"""The connection to the sidecar: calls that are repeated until their deadline, and streams."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, TypeVar
from urllib.parse import urlsplit

import grpc
from google.protobuf.message import Message

from coterie import _fork
from coterie._error import Error, from_status
from coterie._identity import Identities, RequestId
from coterie._stream import Stream, detach
from coterie.v1 import coterie_pb2 as v1

A = TypeVar("A", bound=Message)
T = TypeVar("T")

PAUSE_MIN = 0.01
PAUSE_MAX = 0.25
"""Seconds between two tries of one call, at first and at most."""

AGAIN = frozenset({"unreachable", "disconnected", "waiting_for_management_group", "overloaded", "shutting_down"})
"""After these nothing was done, and a moment later it may be."""

TIMEOUT_MAX = 60.0
"""Seconds. The sidecar answers every call within this time."""

CLEANUP_GRACE = 0.25
"""Seconds that a cancelled call waits for its cleanup, which then continues in the background."""

CHANNEL_OPTIONS: list[tuple[str, int | str]] = [
    # A listing of the largest group stays below this.
    ("grpc.max_receive_message_length", 64 * 1024 * 1024),
    # A silent connection is given up after both; longer than the default session time-out, because closing it ends the
    # memberships that it holds.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    # A sidecar that was restarted is found again soon.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 1_000),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # The sidecar is on this machine.
    ("grpc.enable_http_proxy", 0),
    # Repeating is done here, where it is known what may be repeated.
    ("grpc.enable_retries", 0),
    # Each client has a connection of its own.
    ("grpc.use_local_subchannel_pool", 1),
]


class Connection:
    """To one sidecar. It connects at first use and again after it broke."""

    def __init__(self, endpoint: str, timeout: float) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"timeout: {timeout} s is not above 0 and up to {TIMEOUT_MAX:.0f}")
        self.endpoint = endpoint
        self.timeout = timeout
        self._target = _target(endpoint)
        token = os.environ.get("COTERIE_TOKEN", "").strip()
        # What the sidecar may want to be shown by whoever asks it.
        self._shown = [("authorization", f"Bearer {token}")] if token else []
        self._identities = Identities()
        self._opened: grpc.aio.Channel | None = None
        self._closed = False
        self._cleanups: set[asyncio.Future[Any]] = set()

    async def close(self) -> None:
        """Ends all calls and streams, for good. Cleanups get one time-out to finish."""
        if _fork.is_broken():
            return
        try:
            if self._cleanups:
                await asyncio.wait(self._cleanups, timeout=self.timeout)
        finally:
            self._closed = True
            if self._opened is not None:
                await self._opened.close()
                self._opened = None
                _fork.channel_closed()

    def shield(self, cleanup: Awaitable[T]) -> Awaitable[T]:
        """Runs a cleanup to its end, even if the caller is cancelled."""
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
        """The identity of one write: the caller's own, or a new one."""
        return self._identities.mint() if request is None else nullcontext(request)

    async def read(self, method: str, message: Message, answer: type[A], *, within: float | None = None) -> A:
        """Asks `Service/Method`. Repeated until it is answered, within so many seconds (default: the client's
        time-out)."""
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
        """As `read`, for what changes something: all tries have one identity, so it is applied once."""
        with self.identity(request) as identity:
            return await self.persist(lambda left: self._call(method, message, answer, identity, left), within)

    async def once(self, method: str, message: Message, answer: type[A]) -> A:
        """As `read`, for what must not be done twice: sent again only while no sidecar can have got it."""
        deadline = time.monotonic() + self.timeout
        pause = PAUSE_MIN
        while True:
            try:
                return await self._call(method, message, answer, None, max(deadline - time.monotonic(), 0.001))
            except Error as error:
                if error.code != "unreachable" or time.monotonic() + pause >= deadline:
                    raise
            await asyncio.sleep(pause)
            pause = min(pause * 2, PAUSE_MAX)

    def open(self, method: str, message: Message, answer: type[A], *, within: float | None = None) -> Stream[A]:
        """Opens a stream, in one try. A join that is sent so gets its identity from the sidecar: it ends with its
        stream, so it is never repeated."""
        path = f"/coterie.v1.{method}"
        encode = type(message).SerializeToString
        call = self._channel().unary_stream(path, request_serializer=encode, response_deserializer=answer.FromString)
        return Stream(call(message, metadata=self._shown), self.endpoint, self.timeout if within is None else within)

    def operations(self) -> Stream[v1.ResultBatch]:
        """Opens a stream of operations, in one try."""
        call = self._channel().stream_stream(
            "/coterie.v1.Operations/Stream",
            request_serializer=v1.OperationBatch.SerializeToString,
            response_deserializer=v1.ResultBatch.FromString,
        )
        return Stream(call(metadata=self._shown), self.endpoint, self.timeout)

    async def persist(
        self,
        attempt: Callable[[float], Awaitable[T]],
        within: float | None = None,
        *,
        after_wait: Callable[[], float] | None = None,
    ) -> T:
        """Repeats what may be repeated, until the deadline. An attempt is told how many seconds are left.

        For attempts that wait in a queue, `after_wait` gives the seconds that are left after a long one has failed.
        """
        deadline = time.monotonic() + (self.timeout if within is None else within)
        pause = PAUSE_MIN
        unknown: Error | None = None
        while True:
            began = time.monotonic()
            try:
                return await attempt(max(deadline - began, 0.001))
            except Error as error:
                last = error
            if after_wait is not None and time.monotonic() - began > self.timeout:
                deadline = time.monotonic() + after_wait()
            if last.code == "unknown":
                unknown = last
            elif unknown is not None and last.code == "expired":
                raise unknown
            elif last.code not in AGAIN and not (unknown is not None and last.retry != "never"):
                raise last
            if time.monotonic() + pause >= deadline:
                # What was tried before may have been applied, whatever the last try was told.
                raise unknown or last
            await asyncio.sleep(pause)
            pause = min(pause * 2, PAUSE_MAX)

    async def _call(self, method: str, message: Message, answer: type[A], request: RequestId | None, left: float) -> A:
        # The sidecar is given a little less, so that its answer (which says more than "no answer") can still arrive.
        metadata = [*self._shown, ("coterie-timeout-ms", str(max(int(left * 900), 1)))]
        if request is not None:
            metadata.append(("coterie-client-id", str(request.client)))
            metadata.append(("coterie-request-id", str(request.request)))
        path = f"/coterie.v1.{method}"
        encode = type(message).SerializeToString
        call = self._channel().unary_unary(path, request_serializer=encode, response_deserializer=answer.FromString)
        try:
            answered: A = await call(message, timeout=left, metadata=metadata)
        except grpc.aio.AioRpcError as status:
            raise from_status(status, self.endpoint, request) from None
        return answered

    def _channel(self) -> grpc.aio.Channel:
        _fork.check()
        if self._closed:
            raise Error("closed", "this client was closed")
        # Not before: a channel belongs to the event loop in which it is made.
        if self._opened is None:
            options = CHANNEL_OPTIONS
            if self._target.startswith("unix:"):
                # Else gRPC names the path, which is no authority: sidecars refuse the request.
                options = [*options, ("grpc.default_authority", "localhost")]
            with _fork.opening_channel(self._target):
                self._opened = grpc.aio.insecure_channel(self._target, options=options)
        return self._opened


def _target(endpoint: str) -> str:
    """As gRPC names it."""
    if endpoint.startswith("unix:"):
        return "unix:" + endpoint.removeprefix("unix:").removeprefix("//")
    url = urlsplit(endpoint)
    if url.scheme == "http" and url.hostname:
        return f"dns:///{url.netloc}" if url.port else f"dns:///{url.netloc}:80"
    raise ValueError(f"{endpoint!r} is not an endpoint; use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock")
