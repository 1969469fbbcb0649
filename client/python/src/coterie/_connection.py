"""A client's way to the sidecar: calls with retries, waits and streams, from any event loop."""

from __future__ import annotations

import asyncio
import math
import os
import re
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractContextManager, closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Any
from uuid import UUID, uuid4

from google.protobuf.message import Message

from coterie import _fork
from coterie._clock import now
from coterie._closing import RunningWork
from coterie._error import Error, for_request, no_response
from coterie._http2 import STREAM_WINDOW, WIDE_WINDOW, Channel, Headers
from coterie._link import Link
from coterie._methods import METHODS
from coterie._operations import OPERATION_BYTES_MAX, Operation, timeout_to_wire
from coterie._request_id import RequestId, WriteId, WriteIdentity
from coterie._retry import CALL_BACKOFF, STREAM_BACKOFF, pauses
from coterie._stream import Stream, detach
from coterie._traces import UNTRACED, Span, start_span
from coterie._transport import parse_endpoint
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from opentelemetry.trace import TracerProvider


RETRYABLE_CODES = frozenset(
    {"unreachable", "disconnected", "waiting_for_management_group", "overloaded", "shutting_down"}
)
"""The codes after which nothing was applied and a prompt retry may succeed."""

TIMEOUT_MAX = 60.0
"""The longest timeout that a sidecar accepts, in seconds."""

WAIT_MS_MAX = 366 * 24 * 3_600 * 1_000
"""The longest wait that a sidecar accepts."""

CLEANUP_GRACE = 0.25
"""Seconds that a cancelled call waits for its cleanup, which then continues in the background."""

END_ENTRIES_TIMEOUT = 1.0
"""Seconds that a close waits for the deletion of the client's ephemeral entries."""


class Connection:
    """Connects to one sidecar on first use, once for each event loop, and reconnects automatically."""

    def __init__(self, endpoint: str, timeout: float, tracer_provider: TracerProvider | None = None) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"timeout: must be above 0 and at most {TIMEOUT_MAX:.0f} seconds, not {timeout}")
        self.timeout = timeout
        self.tracer = None if tracer_provider is None else tracer_provider.get_tracer("coterie")

        self._credentials = _credentials_from_env()
        self._cleanups: set[asyncio.Future[Any]] = set()
        self._links: dict[asyncio.AbstractEventLoop, Link] = {}
        weakref.finalize(self, _close_soon, self._links).atexit = False
        self.generation = 0
        self.reset(endpoint)

    def reset(self, endpoint: str) -> None:
        """Ends the current calls with `closed`, and starts a new generation that calls this sidecar."""
        self.generation += 1
        self._closed = False
        self.work = RunningWork()
        self._owners: dict[_fork.Process, str] = {}
        """The owner's name in each process that has put an ephemeral entry."""
        self._connect = partial(Channel, endpoint, parse_endpoint(endpoint), self._credentials)
        self.endpoint = endpoint
        _close_soon(self._links)
        self._links.clear()

    def link(self) -> Link:
        """Returns the link of the running event loop."""
        link = self._links.get(asyncio.get_running_loop())
        if self._closed:
            raise Error("closed", "this client was closed")
        if link is not None and link.process is _fork.current():
            return link

        # A loop that was closed without `asyncio.run` has left its link behind.
        for other in tuple(self._links.values()):
            if other.loop.is_closed():
                other.close_soon()

        link = Link(self._links, self._connect)
        if owner := self._owners.get(link.process):
            link.keep_entries(owner, self)
        return link

    def keep_entries(self) -> str:
        """Keeps this process's ephemeral entries until the client closes, and returns the name of their owner."""
        link = self.link()
        owner = self._owners.setdefault(link.process, uuid4().hex)
        link.keep_entries(owner, self)
        return owner

    async def _end_entries(self) -> None:
        """After a failure, the sidecar deletes the entries by its timeout."""
        if owner := self._owners.pop(_fork.current(), None):
            message, deadline = v1.EphemeralOwner(owner=owner), now() + END_ENTRIES_TIMEOUT
            with suppress(Error):
                await self._unary("Maps/EndEphemeral", message, v1.EndEphemeralResponse, None, deadline, UNTRACED)

    async def close(self, grace: float | None = None) -> None:
        """Ends all calls and streams of this process permanently. Work and cleanups get `grace` seconds to finish."""
        grace = self.timeout if grace is None else grace
        if not grace >= 0:
            raise ValueError(f"grace: must be at least 0 seconds, not {grace}")

        loop, deadline = asyncio.get_running_loop(), now() + grace
        try:
            if not self._closed:
                await self.work.stop(grace)
            if cleanups := [cleanup for cleanup in tuple(self._cleanups) if cleanup.get_loop() is loop]:
                await asyncio.wait(cleanups, timeout=deadline - now())
            await self._end_entries()
        finally:
            self._closed = True
            for link in tuple(self._links.values()):
                if link.loop is loop or not link.loop.is_running():
                    link.close()
                else:
                    link.close_soon()

    def shield[T](self, cleanup: Awaitable[T]) -> Awaitable[T]:
        """Runs a cleanup to completion, even if the caller is cancelled."""
        return asyncio.shield(self._track(cleanup))

    async def undo(self, cleanup: Awaitable[object]) -> None:
        """Runs the cleanup of a cancelled or failed call. Waits only briefly, and ignores its errors."""
        await asyncio.wait((self._track(cleanup),), timeout=CLEANUP_GRACE)

    def _track[T](self, cleanup: Awaitable[T]) -> asyncio.Future[T]:
        running = detach(cleanup)
        self._cleanups.add(running)
        running.add_done_callback(self._cleanups.discard)
        return running

    def span(self, method: str) -> AbstractContextManager[Span]:
        """Returns a context with the span of one request."""
        return start_span(self.tracer, method)

    def read[A: Message](
        self, method: str, message: Message, answer: type[A], *, within: float | None = None
    ) -> Coroutine[Any, Any, A]:
        """Sends a read to `Service/Method`, and retries it for `within` seconds (default: the client's timeout)."""
        return self._call(method, message, answer, None, within, is_write=False)

    def write[A: Message](
        self,
        method: str,
        message: Message,
        answer: type[A],
        request: RequestId | None = None,
        *,
        within: float | None = None,
    ) -> Coroutine[Any, Any, A]:
        """Sends a write like `read`. The cluster applies it once, because it deduplicates the attempts by their ID."""
        return self._call(method, message, answer, request, within, is_write=True)

    async def once[A: Message](self, method: str, message: Message, answer: type[A]) -> A:
        """Sends a request that the cluster cannot deduplicate. Retries only if it cannot have reached the sidecar."""
        deadline = now() + self.timeout
        backoff = pauses(CALL_BACKOFF)
        while True:
            try:
                return await self._attempt(method, message, answer, None, deadline)
            except Error as error:
                delay = next(backoff)
                if error.code != "unreachable" or now() + delay >= deadline:
                    raise
            await asyncio.sleep(delay)

    async def wait[A: Message](
        self, method: str, message: Message, answer: type[A], check: Callable[[], Awaitable[object]] | None = None
    ) -> A:
        """Sends a wait that has no deadline, and repeats it after every error that may pass, unless `check` fails."""
        backoff = pauses(STREAM_BACKOFF)
        while True:
            try:
                return await self._attempt(method, message, answer, None, math.inf)
            except Error as error:
                if error.retry == "never":
                    raise
            await asyncio.sleep(next(backoff))
            if check is not None:
                await check()

    def open[A: Message](
        self, method: str, message: Message, answer: type[A], *, within: float | None = None, span: Span = UNTRACED
    ) -> Stream[A]:
        """Opens a server stream, without retries.

        A join stream carries no request ID. The sidecar assigns one, because a join ends with its stream and is never
        resent.
        """
        return self._open(method, message, answer, within or self.timeout, span.headers, STREAM_WINDOW)

    def _open[A: Message](  # noqa: PLR0913, PLR0917
        self, method: str, message: Message, answer: type[A], within: float, headers: Headers, window: int
    ) -> Stream[A]:
        changed = asyncio.Event()
        call = self.link().channel().call(method, headers, changed.set, window)
        call.send(message.SerializeToString(), is_last=True)
        return Stream(call, changed, answer, within)

    async def persist[T](
        self,
        attempt: Callable[[float], Awaitable[T]],
        within: float | None = None,
        *,
        after_wait: Callable[[], float] | None = None,
        write: WriteIdentity | None = None,
    ) -> T:
        """Calls `attempt` with the seconds left, and retries transient failures until the deadline.

        For attempts that wait in a queue, `after_wait` returns the seconds left after a long attempt has failed.
        If the attempts have a request ID, each takes it from `write`.
        """
        deadline = now() + (self.timeout if within is None else within)
        retries = _Retries(write)
        while True:
            started = now()
            try:
                return await attempt(max(deadline - started, 0.001))
            except Error as error:
                last = error
            if after_wait is not None and now() - started > self.timeout:
                deadline = now() + after_wait()
            await retries.pause(last, deadline)

    async def _call[A: Message](  # noqa: PLR0913
        self,
        method: str,
        message: Message,
        answer: type[A],
        request: RequestId | None,
        within: float | None,
        *,
        is_write: bool,
    ) -> A:
        """Works like `persist`, without its cost for a call whose first attempt succeeds."""
        deadline = now() + (self.timeout if within is None else within)
        write = WriteIdentity(self.link().slots, request) if is_write else None
        retries = None
        try:
            while True:
                try:
                    return await self._attempt(method, message, answer, write, deadline)
                except Error as error:
                    last = error
                retries = retries or _Retries(write)
                await retries.pause(last, deadline)
        finally:
            if write is not None:
                write.close()

    def _attempt[A: Message](
        self, method: str, message: Message, answer: type[A], write: WriteIdentity | None, deadline: float
    ) -> Awaitable[A]:
        send = self._send if self.tracer is None else self._send_traced
        return send(method, message, answer, write, deadline)

    async def _send_traced[A: Message](
        self, method: str, message: Message, answer: type[A], write: WriteIdentity | None, deadline: float
    ) -> A:
        with self.span(method) as span:
            return await self._send(method, message, answer, write, deadline, span)

    async def _send[A: Message](  # noqa: PLR0913, PLR0917
        self,
        method: str,
        message: Message,
        answer: type[A],
        write: WriteIdentity | None,
        deadline: float,
        span: Span = UNTRACED,
    ) -> A:
        """Sends a request as an operation, or as a unary call if it or its result does not fit a stream."""
        ids = None if write is None else write.ids
        if method not in METHODS:
            return await self._unary(method, message, answer, ids, deadline, span)
        operation = Operation(method, message, ids, deadline, self.timeout if deadline == math.inf else 0)
        if operation.size > OPERATION_BYTES_MAX:
            return await self._unary(method, message, answer, ids, deadline, span)

        operation.traceparent = span.traceparent
        stream = self.link().stream(METHODS[method][1])
        try:
            response: A = await stream.submit(operation)
            return response
        except asyncio.CancelledError:
            if stream.of_waits:
                stream.cancel(operation)
            raise
        except Error as error:
            # A message is never sent twice.
            if error.code != "too_large" or method.startswith("Messages/"):
                raise

        # The operation has been applied if only its result was too large.
        if write is not None:
            write.may_be_applied = True
        try:
            return await self._unary(method, message, answer, ids, deadline, span)
        except Error as error:
            if ids is None or error.retry == "never":
                raise
            raise for_request(Error("unknown", error.message, "later"), ids) from None

    async def _unary[A: Message](  # noqa: PLR0913, PLR0917
        self, method: str, message: Message, answer: type[A], ids: WriteId | None, deadline: float, span: Span
    ) -> A:
        left = min(deadline - now(), TIMEOUT_MAX)
        headers = [("coterie-timeout-ms", str(timeout_to_wire(left))), *span.headers]
        if ids is not None:
            headers += [("coterie-client-id", str(UUID(bytes=ids[0]))), ("coterie-request-id", str(UUID(bytes=ids[1])))]

        with closing(self._open(method, message, answer, left, headers, WIDE_WINDOW)) as stream:
            try:
                async with asyncio.timeout(left):
                    response = await stream.next()
                    # The status follows the response.
                    await stream.next()
                if response is None:
                    raise Error("disconnected", "the sidecar ended the call without a response", "later")
            except TimeoutError:
                raise (no_response(ids) if stream.call.is_started else stream.timed_out()) from None
            except Error as error:
                raise for_request(error, ids) from None
        return response


class _Retries:
    """The failed attempts of one call."""

    def __init__(self, write: WriteIdentity | None) -> None:
        self._write = write
        self._backoff = pauses(CALL_BACKOFF)
        self._unknown: Error | None = None

    async def pause(self, error: Error, deadline: float) -> None:
        """Waits until the next attempt is due. Raises the error of the call if there is none."""
        write, unknown = self._write, self._unknown
        if write is not None and error._next_number and write.renumber(error._next_number):
            if now() >= deadline:
                raise Error("deadline_exceeded", "the write was not applied in time", "later")
            return

        if error.code == "unknown":
            self._unknown = error
            if write is not None:
                write.may_be_applied = True
        elif unknown is not None and error.code == "expired":
            raise unknown
        elif error.code not in RETRYABLE_CODES and not (unknown is not None and error.retry != "never"):
            raise error

        delay = next(self._backoff)
        if now() + delay >= deadline:
            # An earlier attempt may have been applied, even though the last one was rejected.
            raise self._unknown or error
        await asyncio.sleep(delay)


def _credentials_from_env() -> Headers:
    """Returns the header with the API token that a sidecar may require."""
    token = os.environ.get("COTERIE_TOKEN", "").strip()
    if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", token):
        raise ValueError("COTERIE_TOKEN: has a control character; set it to the sidecar's token, on one line")
    return [("authorization", f"Bearer {token}")] if token else []


def _close_soon(links: dict[asyncio.AbstractEventLoop, Link]) -> None:
    for link in tuple(links.values()):
        link.close_soon()
