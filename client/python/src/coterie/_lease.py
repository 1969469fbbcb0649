"""The lease of a held lock or share: its validity, renewal and release."""

from __future__ import annotations

import asyncio

from coterie import _fork
from coterie._clock import now
from coterie._error import Error
from coterie._handle import Handle
from coterie._map import Fence
from coterie._types import Token
from coterie.v1 import coterie_pb2 as v1

RENEW_INTERVAL_MIN = 0.02
"""The shortest interval between two renewals, in seconds."""
RENEW_TIMEOUT = 1.0
"""The timeout of one renewal, in seconds."""


class Lease:
    """What `LockGuard` and `Share` have in common. Either `token` or `share` is 0."""

    def __init__(self, lock: Handle, token: int, share: int, until: float) -> None:
        self._lock = lock
        self._token = token
        self._share = share
        self._until = until
        self._lost = asyncio.Event()
        self._is_releasing = False
        self._is_released = False

    def is_held(self) -> bool:
        """Returns whether the lock is guaranteed to be held at this moment. Check it immediately before you act.

        While this returns true, what you hold is granted to no other process, provided that clocks run at about the
        same rate. If your process is paused *after* the check, only a fencing token protects the resource.
        """
        return not self._lost.is_set() and now() < self._until and not _fork.is_broken()

    async def lost(self) -> None:
        """Waits until the lock is lost."""
        _fork.check()
        await self._lost.wait()

    async def renew(self, *, within: float = RENEW_TIMEOUT) -> None:
        """Renews the lease once. Its block does this for you. The new validity counts from before the request."""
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
        has_run_out = 0 < self._until <= now()
        self._until, self._is_releasing = 0, True
        lock = self._lock
        message = v1.ReleaseLockRequest(
            lock=lock.name, partition_group=lock.partition_group, token=self._token, share=self._share
        )
        try:
            await lock.connection.shield(lock.connection.write("Locks/Release", message, v1.ReleaseLockResponse))
        except Error as error:
            if not has_run_out or error.code == "token_unknown":
                raise
            raise Error("token_unknown", f"the lease of lock {lock.name!r} ran out before its release") from error
        self._is_released = True


class LockGuard(Lease):
    """A held lock, returned by `Lock.acquire` and `ReadWriteLock.write`."""

    def __init__(self, lock: Handle, token: Token, until: float) -> None:
        super().__init__(lock, token, 0, until)
        self.token = token
        """The fencing token. Pass it to the resource that the lock protects."""

    def fence(self) -> Fence:
        """Returns the fence of this holder, for `Map.fenced`."""
        return Fence(lock=self._lock.name, partition_group=self._lock.partition_group, token=self.token)


class Share(Lease):
    """Held permits of a lock, returned by `Semaphore.acquire` and `ReadWriteLock.read`.

    Others may hold shares at the same time, so a share has no fencing token.
    """

    def __init__(self, lock: Handle, share: int, permits: int, until: float) -> None:
        super().__init__(lock, 0, share, until)
        self.permits = permits
        """The number of permits that this share holds."""
