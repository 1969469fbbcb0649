"""The handle to a lock, and the guard of a held lock."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from functools import partial
from types import TracebackType

from coterie import _fork
from coterie._clock import now
from coterie._connection import BACKOFF_MAX, TIMEOUT_MAX
from coterie._error import Error, retry_from_wire
from coterie._handle import Handle
from coterie._map import Fence
from coterie._request_id import RequestId
from coterie._stream import Stream
from coterie._traces import create_untraced_task
from coterie._types import Consistency, Replication, Token, milliseconds, replication_from_wire
from coterie.v1 import coterie_pb2 as v1

WAIT_MAX = 366 * 24 * 3_600
"""The longest wait that a sidecar accepts, in seconds.

An older sidecar returns `lock_held` after an hour, and the request is then repeated.
"""
TTL_DEFAULT = 5.0
"""The default time to live of a lease, in seconds."""
RENEW_INTERVAL_MIN = 0.02
"""The shortest interval between two renewals, in seconds."""
RENEW_TIMEOUT = 1.0
"""The timeout of one renewal, in seconds."""


@dataclass(frozen=True, slots=True)
class LockInfo:
    """The state of a lock."""

    token: Token | None
    """The holder's fencing token; `None` if the lock is free."""
    sidecar: str
    """The name of the holder's sidecar; empty if the lock is free."""
    waiting: int
    """The number of waiters."""


@dataclass(frozen=True, kw_only=True)
class Lock(Handle):
    """A handle to a fair lock.

    The lock has one holder at a time, is granted in request order, and gives each holder a higher fencing token. It is
    not reentrant. `async with lock` is short for `async with lock.acquire()`. Tasks may share a handle.
    """

    _entered: list[tuple[object, AbstractAsyncContextManager[LockGuard]]] = field(
        default_factory=list, init=False, repr=False, compare=False
    )
    """The open contexts with their tasks. A holder that lost the lock may still be inside when the next one enters."""

    async def __aenter__(self) -> LockGuard:
        context = self.acquire()
        guard = await context.__aenter__()
        self._entered.append((asyncio.current_task(), context))
        return guard

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # A forked child that exits gets here without an event loop.
        current = None if _fork.is_broken() else asyncio.current_task()
        own = (index for index, (task, _) in enumerate(self._entered) if task is current)
        _, context = self._entered.pop(max(own, default=0))
        await context.__aexit__(kind, error, trace)

    async def create(self, replication: Replication = Replication()) -> Replication:
        """Creates the lock if it does not exist, and returns its replication settings.

        You need this only to override the settings of the partition group. Fails with `exists_differently` if the lock
        exists with other settings.
        """
        message = v1.CreateLockRequest(
            lock=self.name, partition_group=self.partition_group, replication=replication.to_wire()
        )
        created = await self.connection.write("Locks/Create", message, v1.CreateLockResponse, self.request)
        return replication_from_wire(created.replication)

    @asynccontextmanager
    async def acquire(self, *, wait: float | None = None, ttl: float = TTL_DEFAULT) -> AsyncIterator[LockGuard]:
        """Holds the lock for the duration of the `async with` block.

        - `wait`: how many seconds to wait before failing with `lock_held`. 0: only if the lock is free. `None`: no
          limit.
        - `ttl`: the lease's time to live, 1 to 3,600 seconds. The SDK renews the lease. If this process dies, waiters
          get the lock when the lease expires.

        Cancelling withdraws the request, and releases the lock if it was granted in the meantime. If the lock was lost,
        the block ends with `token_unknown`: your work may have overlapped with the next holder's.
        """
        guard = await self._acquire(math.inf if wait is None else time.monotonic() + wait, ttl or TTL_DEFAULT)
        renewing = create_untraced_task(self.connection.tracer, guard.keep())
        try:
            yield guard
        except BaseException:
            renewing.cancel()
            # If the release fails, the lease expires.
            with suppress(Error):
                await guard.release()
            raise
        renewing.cancel()
        if not guard._is_released:
            await guard.release()

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> LockInfo:
        """Reads the lock's holder and its number of waiters."""
        message = v1.GetLockRequest(lock=self.name, partition_group=self.partition_group, consistency=consistency.value)
        return lock_from_wire(await self.connection.read("Locks/Get", message, v1.Lock))

    async def _acquire(self, until: float, ttl: float) -> LockGuard:
        own = self.request
        while True:
            try:
                with self.connection.identity(own) as request:
                    return await self._request(request, until, ttl)
            except Error as error:
                # After the last three codes, the lock request has ended with the connection or the sidecar's session.
                is_retryable = error.code in ("lock_held", "token_unknown", "session_unknown", "expired")
                if not is_retryable or time.monotonic() >= until:
                    raise
                if error.code != "lock_held":
                    await asyncio.sleep(BACKOFF_MAX)
            own = None

    async def _request(self, request: RequestId, until: float, ttl: float) -> LockGuard:
        """Acquires the lock with one request ID, across broken connections."""
        connection, sent_at = self.connection, now()

        def time_left() -> float:
            return min(until - time.monotonic() + connection.timeout, TIMEOUT_MAX)

        result = await connection.persist(
            partial(self._attempt, request, until, ttl), time_left(), after_wait=time_left
        )
        if not result.HasField("acquire"):
            raise _rejection(result.failure, request)
        valid_for = result.acquire.ttl_ms / 1_000
        guard = LockGuard(self, Token(result.acquire.token), sent_at + valid_for)
        if now() - sent_at > valid_for / 3:
            # Validity counts from the request, so after a long wait little of it is left.
            try:
                await guard.renew(within=connection.timeout)
            except BaseException:
                await connection.undo(guard.release())
                raise
        return guard

    async def _attempt(self, request: RequestId, until: float, ttl: float, within: float) -> v1.Result:
        """Sends one acquire request, and returns the grant or `lock_held`.

        It uses an operations stream, because a unary call ends within a minute, and cancelling one loses a grant that
        is already in flight.
        """
        wait = min(max(until - time.monotonic(), 0), WAIT_MAX)
        acquire = v1.AcquireRequest(
            lock=self.name, partition_group=self.partition_group, wait_ms=milliseconds(wait), ttl_ms=milliseconds(ttl)
        )
        operation = v1.Operation(
            timeout_ms=milliseconds(within * 0.9),
            client_id=request.client.bytes,
            request_id=request.request.bytes,
            acquire=acquire,
        )
        with self.connection.span("Locks/Acquire") as span:
            operation.traceparent = span.traceparent
            result = await self._send(operation, request, wait + self.connection.timeout)
            if result.HasField("failure"):
                span.fail(result.failure.code)
        return result

    async def _send(self, operation: v1.Operation, request: RequestId, within: float) -> v1.Result:
        """Sends an acquire on a stream of its own, and withdraws it unless its result arrives."""
        stream, sent = self.connection.operations(), False
        try:
            if sent := await stream.opened():
                stream.send(v1.OperationBatch(operations=[operation]))
            async with asyncio.timeout(within):
                batch = await stream.next()
            if batch is None:
                raise Error("disconnected", "the sidecar ended the stream", "later")
        except BaseException as error:
            if not sent:
                stream.close()
                raise
            await self.connection.undo(self._withdraw(stream))
            if isinstance(error, Error | TimeoutError):
                raise Error("unknown", str(error) or "no response in time", "later", request) from None
            raise
        stream.close()
        result = batch.results[0]
        if result.HasField("failure") and result.failure.code != "lock_held":
            raise _rejection(result.failure, request)
        return result

    async def _withdraw(self, stream: Stream[v1.ResultBatch]) -> None:
        """Cancels an acquire, and releases the lock if the grant came first."""
        with closing(stream):
            stream.send(v1.OperationBatch(operations=[v1.Operation(cancel=v1.Cancel())]))
            async with asyncio.timeout(self.connection.timeout):
                batch = await stream.next()
        if batch is not None and (token := batch.results[0].acquire.token):
            await LockGuard(self, Token(token), 0).release()


def _rejection(failure: v1.Failure, request: RequestId) -> Error:
    retry = retry_from_wire(failure.retry)
    return Error(failure.code, failure.message, retry, request if failure.code == "unknown" else None)


def lock_from_wire(lock: v1.Lock) -> LockInfo:
    return LockInfo(Token(lock.token) if lock.token else None, lock.sidecar, lock.waiting)


class LockGuard:
    """A held lock, returned by `Lock.acquire`."""

    def __init__(self, lock: Lock, token: Token, until: float) -> None:
        self._lock = lock
        self._until = until
        self._lost = asyncio.Event()
        self._is_released = False
        self.token = token
        """The fencing token. Pass it to the resource that the lock protects."""

    def is_held(self) -> bool:
        """Returns whether the lock is guaranteed to be held at this moment. Check it immediately before you act.

        While this returns true, the lock is granted to no other process, provided that clocks run at about the same
        rate. If your process is paused *after* the check, only the fencing token protects the resource.
        """
        return not self._lost.is_set() and now() < self._until and not _fork.is_broken()

    def fence(self) -> Fence:
        """Returns the fence of this holder, for `Map.fenced`."""
        return Fence(lock=self._lock.name, partition_group=self._lock.partition_group, token=self.token)

    async def lost(self) -> None:
        """Waits until the lock is lost."""
        _fork.check()
        await self._lost.wait()

    async def renew(self, *, within: float = RENEW_TIMEOUT) -> None:
        """Renews the lease once. `Lock.acquire` does this for you. The new validity counts from before the request."""
        sent_at = now()
        lock = self._lock
        message = v1.RenewLockRequest(lock=lock.name, partition_group=lock.partition_group, token=self.token)
        renewed = await lock.connection.read("Locks/Renew", message, v1.RenewLockResponse, within=within)
        self._until = sent_at + renewed.ttl_ms / 1_000

    async def keep(self) -> None:
        """Renews the lease until the lock is lost. `Lock.acquire` runs this for you."""
        while (left := self._until - now()) > 0:
            await asyncio.sleep(min(max(left / 3, RENEW_INTERVAL_MIN), left))
            try:
                async with asyncio.timeout(self._until - now()):
                    await self.renew()
            except TimeoutError:
                break
            except Error as error:
                if error.code == "token_unknown":
                    break
        self._lost.set()

    async def release(self) -> None:
        """Releases the lock before its block ends. Fails with `token_unknown` if the lock was already lost."""
        _fork.check()
        self._until = 0
        lock = self._lock
        message = v1.ReleaseLockRequest(lock=lock.name, partition_group=lock.partition_group, token=self.token)
        await lock.connection.shield(lock.connection.write("Locks/Release", message, v1.ReleaseLockResponse))
        self._is_released = True
