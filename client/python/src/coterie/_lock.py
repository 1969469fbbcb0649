"""The handle to a lock, and the acquisition of a lock or a share."""

from __future__ import annotations

import asyncio
import math
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from functools import partial
from types import TracebackType
from typing import Generic, TypeVar

from coterie import _fork
from coterie._clock import now
from coterie._connection import TIMEOUT_MAX
from coterie._error import Error, retry_from_wire, unsupported
from coterie._handle import Handle
from coterie._lease import Lease, LockGuard, Share
from coterie._request_id import RequestId
from coterie._retry import CALL_BACKOFF
from coterie._stream import Stream
from coterie._traces import create_untraced_task
from coterie._types import Consistency, Replication, Token, milliseconds, replication_from_wire
from coterie.v1 import coterie_pb2 as v1

G = TypeVar("G", bound=Lease)

WAIT_MAX = 366 * 24 * 3_600
"""The longest wait that a sidecar accepts, in seconds.

An older sidecar returns `lock_held` after an hour, and the request is then repeated.
"""
TTL_DEFAULT = 5.0
"""The default time to live of a lease, in seconds."""


@dataclass(frozen=True, slots=True)
class LockInfo:
    """The state of a lock."""

    token: Token | None
    """The holder's fencing token; `None` if the lock is free or held in shares."""
    sidecar: str
    """The name of the holder's sidecar; empty if the lock is free."""
    waiting: int
    """The number of waiters."""
    shares: int = 0
    """The number of shares that are held."""
    permits: int = 0
    """The permits of those shares, in total."""


@dataclass(frozen=True, kw_only=True)
class LockHandle(Handle):
    """What locks, semaphores and read-write locks have in common. With the same name, they are the same lock."""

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

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> LockInfo:
        """Reads the lock's holder or shares, and its number of waiters."""
        message = v1.GetLockRequest(lock=self.name, partition_group=self.partition_group, consistency=consistency.value)
        return lock_from_wire(await self.connection.read("Locks/Get", message, v1.Lock))


@dataclass(frozen=True, kw_only=True)
class Acquirable(LockHandle, ABC, Generic[G]):
    """A handle for which `async with handle` is short for `async with handle.acquire()`."""

    _entered: list[tuple[object, AbstractAsyncContextManager[G]]] = field(
        default_factory=list, init=False, repr=False, compare=False
    )
    """The open contexts with their tasks. A holder that lost the lock may still be inside when the next one enters."""

    async def __aenter__(self) -> G:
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

    @abstractmethod
    def acquire(self) -> AbstractAsyncContextManager[G]: ...


@dataclass(frozen=True, kw_only=True)
class Lock(Acquirable[LockGuard]):
    """A handle to a fair lock.

    The lock has one holder at a time, is granted in request order, and gives each holder a higher fencing token. It is
    not reentrant. `async with lock` is short for `async with lock.acquire()`. Tasks may share a handle.
    """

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
        async with LockAcquisition(self).hold(wait, ttl) as guard:
            yield guard


@dataclass(frozen=True)
class Acquisition(ABC, Generic[G]):
    """One request for a lock or a share, from its wait to its release."""

    lock: Handle
    permits: int = 0
    """0: the whole lock."""
    of: int = 0
    """0: no limit."""

    @abstractmethod
    async def _accept(self, grant: v1.AcquireResponse, until: float) -> G:
        """Returns the guard of a grant."""

    @asynccontextmanager
    async def hold(self, wait: float | None, ttl: float) -> AsyncIterator[G]:
        """Acquires, renews the lease for the duration of the block, and releases."""
        guard = await self._acquire(math.inf if wait is None else time.monotonic() + wait, ttl or TTL_DEFAULT)
        renewing = create_untraced_task(self.lock.connection.tracer, guard.keep())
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

    async def _acquire(self, until: float, ttl: float) -> G:
        own = self.lock.request
        while True:
            try:
                with self.lock.connection.identity(own) as request:
                    return await self._request(request, until, ttl)
            except Error as error:
                # After the last three codes, the lock request has ended with the connection or the sidecar's session.
                is_retryable = error.code in ("lock_held", "token_unknown", "session_unknown", "expired")
                if not is_retryable or time.monotonic() >= until:
                    raise
                if error.code != "lock_held":
                    await asyncio.sleep(CALL_BACKOFF.longest_pause)
            own = None

    async def _request(self, request: RequestId, until: float, ttl: float) -> G:
        """Acquires the lock with one request ID, across broken connections."""
        connection, sent_at = self.lock.connection, now()

        def time_left() -> float:
            return min(until - time.monotonic() + connection.timeout, TIMEOUT_MAX)

        result = await connection.persist(
            partial(self._attempt, request, until, ttl), time_left(), after_wait=time_left
        )
        if not result.HasField("acquire"):
            raise _rejection(result.failure, request)
        valid_for = result.acquire.ttl_ms / 1_000
        guard = await self._accept(result.acquire, sent_at + valid_for)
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
            lock=self.lock.name,
            partition_group=self.lock.partition_group,
            wait_ms=milliseconds(wait),
            ttl_ms=milliseconds(ttl),
            permits=self.permits,
            of=self.of,
        )
        operation = v1.Operation(
            timeout_ms=milliseconds(within * 0.9),
            client_id=request.client.bytes,
            request_id=request.request.bytes,
            acquire=acquire,
        )
        with self.lock.connection.span("Locks/Acquire") as span:
            operation.traceparent = span.traceparent
            result = await self._send(operation, request, wait + self.lock.connection.timeout)
            if result.HasField("failure"):
                span.fail(result.failure.code)
        return result

    async def _send(self, operation: v1.Operation, request: RequestId, within: float) -> v1.Result:
        """Sends an acquire on a stream of its own, and withdraws it unless its result arrives."""
        stream, sent = self.lock.connection.operations(), False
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
            await self.lock.connection.undo(self._withdraw(stream))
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
            async with asyncio.timeout(self.lock.connection.timeout):
                batch = await stream.next()
        if batch is not None and batch.results[0].HasField("acquire"):
            grant = batch.results[0].acquire
            await Lease(self.lock, grant.token, grant.share, 0).release()


class LockAcquisition(Acquisition[LockGuard]):
    async def _accept(self, grant: v1.AcquireResponse, until: float) -> LockGuard:
        return LockGuard(self.lock, Token(grant.token), until)


class ShareAcquisition(Acquisition[Share]):
    async def _accept(self, grant: v1.AcquireResponse, until: float) -> Share:
        if not grant.share:
            # An older sidecar ignores the permits, and grants the whole lock.
            connection = self.lock.connection
            await connection.undo(Lease(self.lock, grant.token, 0, 0).release())
            raise unsupported(connection.endpoint, "shares of a lock, which semaphores and read locks need")
        return Share(self.lock, grant.share, self.permits, until)


def _rejection(failure: v1.Failure, request: RequestId) -> Error:
    retry = retry_from_wire(failure.retry)
    return Error(failure.code, failure.message, retry, request if failure.code == "unknown" else None)


def lock_from_wire(lock: v1.Lock) -> LockInfo:
    return LockInfo(Token(lock.token) if lock.token else None, lock.sidecar, lock.waiting, lock.shares, lock.permits)
