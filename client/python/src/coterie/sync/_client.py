"""The synchronous client for one sidecar."""

from __future__ import annotations

import threading
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Self

import coterie as aio
from coterie._client import DEFAULT_ENDPOINT, endpoint_from_env
from coterie._closing import for_thread
from coterie.sync import _loop
from coterie.sync._call import run_cleanup
from coterie.sync._group import Group
from coterie.sync._lock import Lock, ReadWriteLock, Semaphore
from coterie.sync._map import Map
from coterie.sync._wrap import Field, Wrapper, blocking, handle

if TYPE_CHECKING:
    from opentelemetry.trace import TracerProvider


class Client(Wrapper[aio.Client]):
    """A client whose calls block; see `coterie.Client`. All threads of a program may share one.

    It connects on first use, so you can create it on import. You need not close it before the program exits.
    """

    def __init__(
        self, endpoint: str = DEFAULT_ENDPOINT, *, timeout: float = 5.0, tracer_provider: TracerProvider | None = None
    ) -> None:
        super().__init__(aio.Client(endpoint, timeout=timeout, tracer_provider=tracer_provider))

    @classmethod
    def from_env(cls, *, timeout: float = 5.0, tracer_provider: TracerProvider | None = None) -> Self:
        """Creates a client for this pod's sidecar; see `coterie.Client.from_env`."""
        return cls(endpoint_from_env(), timeout=timeout, tracer_provider=tracer_provider)

    endpoint = Field[str]()
    group = handle(aio.Client.group, Group)
    map = handle(aio.Client.map, Map)
    lock = handle(aio.Client.lock, Lock)
    semaphore = handle(aio.Client.semaphore, Semaphore)
    read_write_lock = handle(aio.Client.read_write_lock, ReadWriteLock)
    status = blocking(aio.Client.status)
    groups = blocking(aio.Client.groups)
    maps = blocking(aio.Client.maps)
    locks = blocking(aio.Client.locks)
    queues = blocking(aio.Client.queues)

    def close(self, *, grace: float | None = None) -> None:
        """Waits for other threads to leave their locks, and then ends all calls; see `coterie.Client.close`."""
        if _loop.is_usable():
            run_cleanup(partial(for_thread, threading.get_ident(), partial(self._inner.close, grace=grace)))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
