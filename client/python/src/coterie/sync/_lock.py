"""Locks, semaphores and read-write locks, and what they grant."""

import sys
import threading
from abc import ABC, abstractmethod
from contextlib import AbstractContextManager
from types import FrameType, TracebackType

import coterie as aio
from coterie._lease import Lease as AsyncLease
from coterie._lock import LockHandle as AsyncLockHandle
from coterie.sync._wrap import Field, Handle, Owned, block, blocking, cleanup, direct


class Lease[L: AsyncLease](Owned[L]):
    """What `LockGuard` and `Share` have in common. The SDK's thread renews the lease, whatever the holder's does."""

    lost = blocking(AsyncLease.lost)
    renew = blocking(AsyncLease.renew)
    keep = blocking(AsyncLease.keep)
    release = cleanup(AsyncLease.release)

    def is_held(self) -> bool:
        """Returns whether the lock is guaranteed to be held at this moment; see `coterie.LockGuard.is_held`."""
        return self._is_own() and self._inner.is_held()


class LockGuard(Lease[aio.LockGuard]):
    """A held lock; see `coterie.LockGuard`."""

    token = Field[aio.Token]()
    fence = direct(aio.LockGuard.fence)


class Share(Lease[aio.Share]):
    """Held permits of a lock, without a fencing token; see `coterie.Share`."""

    permits = Field[int]()


class LockHandle[H: AsyncLockHandle](Handle[H]):
    """What locks, semaphores and read-write locks have in common."""

    create = blocking(AsyncLockHandle.create)
    get = blocking(AsyncLockHandle.get)


class Acquirable[H: AsyncLockHandle, G](LockHandle[H], ABC):
    """A handle for which `with handle` is short for `with handle.acquire()`. Threads may share it."""

    def __init__(self, inner: H) -> None:
        super().__init__(inner)
        self._entered: dict[AbstractContextManager[G, None], tuple[FrameType, int]] = {}
        """The open blocks, each with the frame and the thread that have entered it."""

    @abstractmethod
    def _block(self) -> AbstractContextManager[G, None]: ...

    def __enter__(self) -> G:
        context = self._block()
        guard = context.__enter__()
        self._entered[context] = sys._getframe(1), threading.get_ident()
        return guard

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # A generator, such as a dependency of FastAPI, may change its thread. An `ExitStack` changes the frame.
        entered, caller = self._entered.copy().items(), sys._getframe(1)
        own = [context for context, (frame, _) in entered if frame is caller]
        own = own or [context for context, (_, thread) in entered if thread == threading.get_ident()]
        if not own:
            raise RuntimeError("another thread entered this block; use `with handle.acquire()` to cross threads")

        del self._entered[own[-1]]
        own[-1].__exit__(kind, error, trace)


class Lock(Acquirable[aio.Lock, LockGuard]):
    """A handle to a fair lock, which is not reentrant; see `coterie.Lock`."""

    acquire = block(aio.Lock.acquire, LockGuard)

    def _block(self) -> AbstractContextManager[LockGuard, None]:
        return self.acquire()


class Semaphore(Acquirable[aio.Semaphore, Share]):
    """A handle to a fair semaphore; see `coterie.Semaphore`."""

    of = Field[int]()
    acquire = block(aio.Semaphore.acquire, Share)

    def _block(self) -> AbstractContextManager[Share, None]:
        return self.acquire()


class ReadWriteLock(LockHandle[aio.ReadWriteLock]):
    """A handle to a fair lock for many readers or one writer; see `coterie.ReadWriteLock`."""

    read = block(aio.ReadWriteLock.read, Share)
    write = block(aio.ReadWriteLock.write, LockGuard)
