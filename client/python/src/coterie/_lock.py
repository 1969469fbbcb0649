"""The handle to a lock, and the acquisition of a lock or a share."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from types import TracebackType

from coterie._block import block
from coterie._clock import now
from coterie._closing import Caller
from coterie._connection import TIMEOUT_MAX, WAIT_MS_MAX
from coterie._error import Error, for_request
from coterie._handle import Handle
from coterie._http2 import Call
from coterie._lease import Lease, LockGuard, Share
from coterie._operations import Operation
from coterie._request_id import RequestId, WriteId, WriteIdentity
from coterie._retry import CALL_BACKOFF
from coterie._traces import create_untraced_task
from coterie._types import Consistency, Replication, Token, milliseconds, replication_from_wire
from coterie.v1 import coterie_pb2 as v1

TTL_DEFAULT = 5.0
"""The default time to live of a lease, in seconds."""
WAIT_OVERRUN_SHARE = 0.2
"""The share of the client's timeout that a connected sidecar gets beyond a limited wait, to report its outcome."""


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
class Acquirable[G: Lease](LockHandle, ABC):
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
        current = None
        # A forked child that exits gets here without an event loop.
        with suppress(RuntimeError):
            current = asyncio.current_task()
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

    @block
    async def acquire(self, *, wait: float | None = None, ttl: float = TTL_DEFAULT) -> AsyncIterator[LockGuard]:
        """Holds the lock for the duration of the `async with` block.

        - `wait`: how many seconds to wait before failing with `lock_held`. 0: only if the lock is free. `None`: no
          limit. Without a sidecar, a wait fails in time, and a silent one gets a further fifth of the client's timeout.
          With 0, the request is retried for the client's timeout, like any call.
        - `ttl`: the lease's time to live, 1 to 3,600 seconds. The SDK renews the lease. If this process is paused,
          waiters get the lock when the lease expires. If it dies or its connection breaks, they get it at once.

        Cancelling withdraws the request, and releases the lock if it was granted in the meantime. If the lock is lost,
        the block's work is cancelled, and the block ends with `token_unknown`: your work may have overlapped with the
        next holder's.
        """
        async with LockAcquisition(self).hold(wait, ttl) as guard:
            yield guard


@dataclass(frozen=True)
class Acquisition[G: Lease](ABC):
    """One request for a lock or a share, from its wait to its release."""

    lock: Handle
    permits: int = 0
    """0: the whole lock."""
    of: int = 0
    """0: no limit."""

    @abstractmethod
    def _accept(self, grant: v1.AcquireResponse, until: float, stream: Call) -> G:
        """Returns the guard of a grant."""

    @asynccontextmanager
    async def hold(self, wait: float | None, ttl: float) -> AsyncIterator[G]:
        """Acquires, renews the lease for the duration of the block, and releases."""
        connection, work = self.lock.connection, self.lock.connection.work
        overrun = connection.timeout * (WAIT_OVERRUN_SHARE if wait and wait > 0 else 1)
        guard = await self._acquire(math.inf if wait is None else now() + wait, overrun, ttl or TTL_DEFAULT)

        caller = Caller()
        user = work.enter(guard._stream.channel.process, lambda: caller.runs_elsewhere() and guard.is_held())
        renewing = create_untraced_task(connection.tracer, guard.keep())
        try:
            if work.refuses_locks:
                raise Error("closed", "this client was closed")
            async with _cancelled_on_loss(guard):
                yield guard
        except asyncio.CancelledError:
            renewing.cancel()
            await connection.undo(guard.release())
            raise
        except BaseException:
            renewing.cancel()
            # If the release fails, the lease expires.
            with suppress(Error):
                await guard.release()
            raise
        else:
            renewing.cancel()
            # A forked child that leaves the block must not release what its parent holds.
            if not guard._is_released and not guard._stream.is_inherited():
                await guard.release()
        finally:
            work.leave(user)

    async def _acquire(self, until: float, overrun: float, ttl: float) -> G:
        own, is_first = self.lock.request, True
        while True:
            try:
                return await self._request(own, until, overrun, ttl)
            except Error as error:
                # After the last three codes, the lock request has ended with the connection or the sidecar's session.
                is_retryable = error.code in ("lock_held", "token_unknown", "session_unknown", "expired")
                has_time = now() < until or (is_first and error.code == "token_unknown")
                if not (is_retryable and has_time):
                    raise
                if error.code != "lock_held":
                    await asyncio.sleep(CALL_BACKOFF.longest_pause)
            own, is_first = None, False

    async def _request(self, own: RequestId | None, until: float, overrun: float, ttl: float) -> G:
        """Acquires the lock, across broken connections."""
        connection, sent_at = self.lock.connection, now()
        connect_by = until if until > sent_at else math.inf

        def time_left() -> float:
            return min(until - now() + overrun, TIMEOUT_MAX)

        async def attempt(within: float) -> tuple[v1.AcquireResponse, Call] | Error:
            try:
                return await self._attempt(write.ids, until, overrun, ttl, within)
            except Error as error:
                # This outcome is final, even after an attempt with an unknown one.
                if error.code == "lock_held":
                    return error
                if error.code == "unreachable" and now() >= connect_by:
                    return error
                raise

        with closing(WriteIdentity(connection.link().slots, own)) as write:
            granted = await connection.persist(attempt, time_left(), after_wait=time_left, write=write)
        if isinstance(granted, Error):
            raise granted

        grant, stream = granted
        valid_for = grant.ttl_ms / 1_000
        guard = self._accept(grant, sent_at + valid_for, stream)
        if now() - sent_at > valid_for / 3:
            # Validity counts from the request, so after a long wait little of it is left.
            try:
                await guard.renew(within=connection.timeout)
            except BaseException:
                # The application has never held the lock, so it has lost nothing.
                guard._until = 0
                await connection.undo(guard.release())
                raise
        return guard

    async def _attempt(
        self, ids: WriteId, until: float, overrun: float, ttl: float, within: float
    ) -> tuple[v1.AcquireResponse, Call]:
        """Sends one acquire request, and withdraws it unless it returns the grant with the stream that holds it."""
        connection = self.lock.connection
        wait = min(max(until - now(), 0), WAIT_MS_MAX / 1_000)
        acquire = v1.AcquireRequest(
            lock=self.lock.name,
            partition_group=self.lock.partition_group,
            wait_ms=milliseconds(wait),
            ttl_ms=milliseconds(ttl),
            permits=self.permits,
            of=self.of,
            ends_with_stream=True,
        )
        operation = Operation("Locks/Acquire", acquire, ids, math.inf, within)
        stream = connection.link().stream("waits")

        async def withdraw() -> None:
            stream.cancel(operation)
            await connection.undo(self._release_late_grant(operation.result, stream.call))

        with connection.span("Locks/Acquire") as span:
            operation.traceparent = span.traceparent
            result = stream.submit(operation)
            try:
                # This wait leaves the result alone when it is cancelled, so that a late grant is seen.
                await asyncio.wait((result,), timeout=wait + overrun)
            except asyncio.CancelledError:
                await withdraw()
                raise
            if result.done() and stream.call.is_open():
                return result.result(), stream.call
            if result.done() and isinstance(error := result.exception(), Error) and error.code != "unknown":
                raise error

            reason = "no response in time" if stream.call.is_open() else "the connection broke during the request"
            await withdraw()
            if not operation.id:
                raise stream.call.channel.unreachable("it does not respond")
            raise for_request(Error("unknown", reason, "later"), ids)

    async def _release_late_grant(self, result: Awaitable[v1.AcquireResponse], stream: Call) -> None:
        await Lease(self.lock, await result, 0, stream).release()


class LockAcquisition(Acquisition[LockGuard]):
    def _accept(self, grant: v1.AcquireResponse, until: float, stream: Call) -> LockGuard:
        return LockGuard(self.lock, grant, until, stream)


class ShareAcquisition(Acquisition[Share]):
    def _accept(self, grant: v1.AcquireResponse, until: float, stream: Call) -> Share:
        return Share(self.lock, grant, until, stream, self.permits)


@asynccontextmanager
async def _cancelled_on_loss(guard: Lease) -> AsyncIterator[None]:
    """Cancels the entering task if the lock is lost while it is inside, and raises the loss in place of that."""
    # A timeout tells its own cancellation from others, and never delivers it after its block.
    limit = asyncio.timeout(None)
    try:
        async with limit:
            guard._on_loss(lambda: limit.reschedule(0))
            try:
                yield
            finally:
                guard._interrupts.clear()
    except TimeoutError:
        if not limit.expired():
            raise

    if limit.expired():
        raise guard._loss_error()


def lock_from_wire(lock: v1.Lock) -> LockInfo:
    return LockInfo(Token(lock.token) if lock.token else None, lock.sidecar, lock.waiting, lock.shares, lock.permits)
