"""The lease of a held lock or share: its validity, renewal and release."""

import asyncio
from collections.abc import Callable

from coterie._clock import now
from coterie._error import Error, inherited
from coterie._fence import Fence
from coterie._handle import Handle
from coterie._http2 import Call
from coterie._log import quoted
from coterie._monitor import ENDED_BY_SIDECAR, NO_QUORUM, LossLog
from coterie._types import Token
from coterie.v1 import coterie_pb2 as v1

RENEW_INTERVAL_MIN = 0.02
"""The shortest interval between two renewals, in seconds."""
RENEW_TIMEOUT = 1.0
"""The timeout of one renewal, in seconds."""


class Lease:
    """What `LockGuard` and `Share` have in common. It ends at `until`, or with the stream that has granted it."""

    def __init__(self, lock: Handle, grant: v1.AcquireResponse, until: float, stream: Call) -> None:
        self._lock = lock
        self._token = grant.token
        self._share = grant.share
        self._stream = stream
        self._until = until
        self._lost = asyncio.Event()
        self._interrupts: list[Callable[[], object]] = []
        """They stop the holder's work at a loss. A release ends them."""
        self._is_releasing = False
        self._is_released = False
        self._losses = LossLog()
        self._losses.expect_wake(max(until - now(), 0) / 3)
        stream.on_end.add(self._lose)

    def is_held(self) -> bool:
        """Returns whether the lock is guaranteed to be held at this moment. Check it immediately before you act.

        While this returns true, what you hold is granted to no other process, provided that clocks run at about the
        same rate. If your process is paused *after* the check, only a fencing token protects the resource. The same
        holds if something between you and the sidecar resets the connection, which frees the lock at once.
        """
        return not self._lost.is_set() and now() < self._until and self._stream.is_connected()

    async def lost(self) -> None:
        """Waits until the lock is lost."""
        self._check_process()
        await self._lost.wait()

    async def renew(self, *, within: float = RENEW_TIMEOUT) -> None:
        """Renews the lease once. Its block does this for you. The new validity counts from before the request."""
        self._check_process()
        sent_at = now()
        lock = self._lock
        message = v1.RenewLockRequest(
            lock=lock.name, partition_group=lock.partition_group, token=self._token, share=self._share
        )
        renewed = await lock.connection.read("Locks/Renew", message, v1.RenewLockResponse, within=within)
        if not self._is_releasing:
            self._until = sent_at + renewed.ttl_ms / 1_000

    async def keep(self) -> None:
        """Renews the lease until the lock is lost. Its block runs this for you."""
        cause = NO_QUORUM
        while (left := self._until - now()) > 0:
            pause = min(max(left / 3, RENEW_INTERVAL_MIN), left)
            self._losses.expect_wake(pause)
            await asyncio.sleep(pause)
            if not self._stream.is_open():
                break

            try:
                async with asyncio.timeout(self._until - now()):
                    with self._losses.confirming():
                        await self.renew()
            except TimeoutError:
                break
            except Error as error:
                if error.code == "token_unknown":
                    cause = ENDED_BY_SIDECAR
                    break
        self._lose(cause)

    def _lose(self, cause: str = NO_QUORUM) -> None:
        # A lease without validity is being released.
        if self._until and not self._lost.is_set():
            self._losses.warn(f"lock lost lock={quoted(self._lock.name)} token={self._token}", self._stream, cause)
        self._lost.set()
        while self._interrupts:
            self._interrupts.pop()()

    def _on_loss(self, interrupt: Callable[[], object]) -> None:
        if self._lost.is_set():
            interrupt()
        else:
            self._interrupts.append(interrupt)

    def _loss_error(self) -> Error:
        if self._lock.connection._closed:
            return Error("closed", "this client was closed")
        return Error("token_unknown", f"the lock {self._lock.name!r} was lost before its release")

    async def release(self) -> None:
        """Releases the lock before its block ends. Fails with `token_unknown` if the lock was already lost."""
        self._check_process()
        self._interrupts.clear()
        was_open = self._stream.is_connected()
        is_lost = 0 < self._until <= now() or not was_open
        if is_lost:
            self._lose()
        self._until, self._is_releasing = 0, True
        self._stream.on_end.discard(self._lose)

        lock = self._lock
        message = v1.ReleaseLockRequest(
            lock=lock.name, partition_group=lock.partition_group, token=self._token, share=self._share
        )
        lost = self._loss_error()
        try:
            # The sidecar may still hold the lease of a lost lock, so that is released too.
            await lock.connection.shield(lock.connection.write("Locks/Release", message, v1.ReleaseLockResponse))
        except Error as error:
            if is_lost and error.code not in ("token_unknown", "closed"):
                raise lost from error
            # A stream that breaks during the release has released the lock.
            if is_lost or self._stream.is_open():
                raise
        if not was_open and not self._is_released:
            raise lost
        self._is_released = True

    def _check_process(self) -> None:
        if self._stream.is_inherited():
            raise inherited("lock")


class LockGuard(Lease):
    """A held lock, returned by `Lock.acquire` and `ReadWriteLock.write`."""

    def __init__(self, lock: Handle, grant: v1.AcquireResponse, until: float, stream: Call) -> None:
        super().__init__(lock, grant, until, stream)
        self.token = Token(grant.token)
        """The fencing token. Pass it to the resource that the lock protects."""

    def fence(self) -> Fence:
        """Returns the fence of this holder, for `Map.fenced`."""
        return Fence(lock=self._lock.name, partition_group=self._lock.partition_group, token=self.token)


class Share(Lease):
    """Held permits of a lock, returned by `Semaphore.acquire` and `ReadWriteLock.read`.

    Others may hold shares at the same time, so a share has no fencing token.
    """

    def __init__(self, lock: Handle, grant: v1.AcquireResponse, until: float, stream: Call, permits: int) -> None:
        super().__init__(lock, grant, until, stream)
        self.permits = permits
        """The number of permits that this share holds."""
