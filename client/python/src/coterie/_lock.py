"""A handle of one lock, and the proof that it is held."""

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
from coterie._connection import PAUSE_MAX, TIMEOUT_MAX
from coterie._error import Error, retry_from_wire
from coterie._handle import Handle
from coterie._identity import RequestId
from coterie._map import Fence
from coterie._stream import Stream
from coterie._types import Consistency, Replication, Token, milliseconds, replication_from_wire
from coterie.v1 import coterie_pb2 as v1

WAIT_MAX = 366 * 24 * 3_600
"""Seconds that a sidecar lets one request wait. An older one answers `lock_held` after an hour, and is asked again."""
TTL_DEFAULT = 5.0
"""The default lease, in seconds."""
ASK_MIN = 0.02
"""The shortest pause between two renewals, in seconds."""
PATIENCE = 1.0
"""How long one renewal may take, in seconds."""


@dataclass(frozen=True, slots=True)
class LockInfo:
    """A lock at one revision."""

    token: Token | None
    """Of the holder; `None`: it is free."""
    sidecar: str
    """The cluster member that the holder is beside; empty if it is free."""
    waiting: int
    """How many wait for it."""


@dataclass(frozen=True, kw_only=True)
class Lock(Handle):
    """One holder at a time, in the order of asking, each with a fencing token that only rises.

    `async with lock` is short for `async with lock.acquire()`. Tasks may share a handle. The lock is not reentrant.
    """

    _entered: list[tuple[object, AbstractAsyncContextManager[LockGuard]]] = field(
        default_factory=list, init=False, repr=False, compare=False
    )
    """The open contexts with their tasks: a holder that lost the lock may still be inside when the next one enters."""

    async def __aenter__(self) -> LockGuard:
        context = self.acquire()
        guard = await context.__aenter__()
        self._entered.append((asyncio.current_task(), context))
        return guard

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # A forked child that exits passes here without an event loop.
        current = None if _fork.is_broken() else asyncio.current_task()
        own = (index for index, (task, _) in enumerate(self._entered) if task is current)
        _, context = self._entered.pop(max(own, default=0))
        await context.__aexit__(kind, error, trace)

    async def create(self, replication: Replication = Replication()) -> Replication:
        """Makes the lock if there is none, and says how it is replicated. Only needed where that is to be otherwise than its
        partition group has it. Fails with `exists_differently` if there is one that is replicated otherwise."""
        message = v1.CreateLockRequest(
            lock=self.name, partition_group=self.partition_group, replication=replication.to_wire()
        )
        made = await self.connection.write("Locks/Create", message, v1.CreateLockResponse, self.request)
        return replication_from_wire(made.replication)

    @asynccontextmanager
    async def acquire(self, *, wait: float | None = None, ttl: float = TTL_DEFAULT) -> AsyncIterator[LockGuard]:
        """Holds the lock as long as this context. Fails with `lock_held` if it was not granted within `wait` seconds;
        0: only if it is free; `None`: waits however long it takes. Cancelling leaves the queue, and releases a lock
        that was granted meanwhile.

        It is held by a lease of `ttl` seconds, 1 to 3,600, which is renewed; if this process dies, others wait for its
        end. If the lock was lost, the context ends with `token_unknown`: what was done under it may have overlapped
        with what the next holder did.
        """
        guard = await self._ask(math.inf if wait is None else time.monotonic() + wait, ttl or TTL_DEFAULT)
        keeping = asyncio.create_task(guard.keep())
        try:
            yield guard
        except BaseException:
            keeping.cancel()
            # The lease ends by itself.
            with suppress(Error):
                await guard.release()
            raise
        keeping.cancel()
        if not guard._is_released:
            await guard.release()

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> LockInfo:
        """Who holds the lock, and how many wait."""
        message = v1.GetLockRequest(lock=self.name, partition_group=self.partition_group, consistency=consistency.value)
        return lock_from_wire(await self.connection.read("Locks/Get", message, v1.Lock))

    async def _ask(self, until: float, ttl: float) -> LockGuard:
        own = self.request
        while True:
            try:
                with self.connection.identity(own) as request:
                    return await self._request(request, until, ttl)
            except Error as error:
                # After the latter three the place in the queue is gone, with the connection or the sidecar's session.
                again = error.code in ("lock_held", "token_unknown", "session_unknown", "expired")
                if not again or time.monotonic() >= until:
                    raise
                if error.code != "lock_held":
                    await asyncio.sleep(PAUSE_MAX)
            own = None

    async def _request(self, request: RequestId, until: float, ttl: float) -> LockGuard:
        """Acquires under one request id, across broken connections."""
        connection, asked_at = self.connection, now()

        def patience() -> float:
            return min(until - time.monotonic() + connection.timeout, TIMEOUT_MAX)

        result = await connection.persist(partial(self._attempt, request, until, ttl), patience(), after_wait=patience)
        if not result.HasField("acquire"):
            raise _refusal(result.failure, request)
        valid_for = result.acquire.ttl_ms / 1_000
        guard = LockGuard(self, Token(result.acquire.token), asked_at + valid_for)
        if now() - asked_at > valid_for / 3:
            # Validity counts from the request, so after a long wait little of it is left.
            try:
                await guard.renew(within=connection.timeout)
            except BaseException:
                await connection.undo(guard.release())
                raise
        return guard

    async def _attempt(self, request: RequestId, until: float, ttl: float, within: float) -> v1.Result:
        """Returns the grant or `lock_held`. It waits on a stream of operations: a unary call ends within a minute, and
        cancelling one loses a grant that is already on its way."""
        timeout = self.connection.timeout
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
        stream, sent = self.connection.operations(), False
        try:
            if sent := await stream.opened():
                stream.send(v1.OperationBatch(operations=[operation]))
            async with asyncio.timeout(wait + timeout):
                batch = await stream.next()
            if batch is None:
                raise Error("disconnected", "the sidecar ended the stream", "later")
        except BaseException as error:
            if not sent:
                stream.close()
                raise
            await self.connection.undo(self._withdraw(stream))
            if isinstance(error, Error | TimeoutError):
                raise Error("unknown", str(error) or "no answer in time", "later", request) from None
            raise
        stream.close()
        result = batch.results[0]
        if result.HasField("failure") and result.failure.code != "lock_held":
            raise _refusal(result.failure, request)
        return result

    async def _withdraw(self, stream: Stream[v1.ResultBatch]) -> None:
        """Cancels an acquire, and releases the lock if the grant came first."""
        with closing(stream):
            stream.send(v1.OperationBatch(operations=[v1.Operation(cancel=v1.Cancel())]))
            async with asyncio.timeout(self.connection.timeout):
                batch = await stream.next()
        if batch is not None and (token := batch.results[0].acquire.token):
            await LockGuard(self, Token(token), 0).release()


def _refusal(failure: v1.Failure, request: RequestId) -> Error:
    retry = retry_from_wire(failure.retry)
    return Error(failure.code, failure.message, retry, request if failure.code == "unknown" else None)


def lock_from_wire(lock: v1.Lock) -> LockInfo:
    return LockInfo(Token(lock.token) if lock.token else None, lock.sidecar, lock.waiting)


class LockGuard:
    """A lock that is held. Made by `Lock.acquire`."""

    def __init__(self, lock: Lock, token: Token, until: float) -> None:
        self._lock = lock
        self._until = until
        self._lost = asyncio.Event()
        self._is_released = False
        self.token = token
        """The fencing token. Hand it to whatever the lock protects."""

    def is_held(self) -> bool:
        """Whether the lock is surely held right now. Ask at the moment of acting.

        Nobody else is granted it while this says yes, given that clocks run at about the same rate. A process that is
        paused *after* it asked is protected only by the token.
        """
        return not self._lost.is_set() and now() < self._until and not _fork.is_broken()

    def fence(self) -> Fence:
        """The fence of this holder, for `Map.fenced`."""
        return Fence(lock=self._lock.name, partition_group=self._lock.partition_group, token=self.token)

    async def lost(self) -> None:
        """Waits until the lock is lost."""
        _fork.check()
        await self._lost.wait()

    async def renew(self, *, within: float = PATIENCE) -> None:
        """Asks until when it is surely held. Counted from before the question: the answer may come late."""
        asked_at = now()
        lock = self._lock
        message = v1.RenewLockRequest(lock=lock.name, partition_group=lock.partition_group, token=self.token)
        renewed = await lock.connection.read("Locks/Renew", message, v1.RenewLockResponse, within=within)
        self._until = asked_at + renewed.ttl_ms / 1_000

    async def keep(self) -> None:
        """Renews the lease until the lock is lost."""
        while (left := self._until - now()) > 0:
            await asyncio.sleep(min(max(left / 3, ASK_MIN), left))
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
        """Gives it back; the next one in the queue is granted it. Fails with `token_unknown` if it was lost before."""
        _fork.check()
        self._until = 0
        lock = self._lock
        message = v1.ReleaseLockRequest(lock=lock.name, partition_group=lock.partition_group, token=self.token)
        await lock.connection.shield(lock.connection.write("Locks/Release", message, v1.ReleaseLockResponse))
        self._is_released = True
