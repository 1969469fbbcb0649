"""A queue from the SDK's thread to one thread or greenlet. A greenlet that waits for it lets the others run."""

import _queue
import _socket
import sys
from collections import deque
from importlib import import_module
from typing import Protocol

from coterie._unpatched import has_eventlet_patches, has_gevent_patches

Empty = _queue.Empty

HUB_KEEP_ALIVE = 3_600.0
"""Seconds of the timer that keeps gevent from taking a wait for another thread as a deadlock."""


class Inbox[T](Protocol):
    def put(self, item: T, /) -> None: ...

    def get(self, *, timeout: float | None = None) -> T:
        """Raises `Empty` after the timeout."""


def new_inbox[T]() -> Inbox[T]:
    """Returns an inbox that only the calling thread or greenlet may read."""
    if has_gevent_patches() or _has_gevent_hub():
        return _GeventInbox()
    if has_eventlet_patches():
        return _EventletInbox()
    return _queue.SimpleQueue()


def _has_gevent_hub() -> bool:
    """Returns whether this thread runs greenlets, as it may without patches. `gevent.get_hub` would create a hub."""
    hubs = sys.modules.get("gevent._hub_local")
    return hubs is not None and hubs.get_hub_if_exists() is not None


class _GeventInbox[T]:
    def __init__(self) -> None:
        self._hub = import_module("gevent").get_hub()
        self._items = import_module("gevent.queue").Queue()

    def put(self, item: T, /) -> None:
        # The hub of a thread that has ended has no loop.
        if (loop := self._hub.loop) is not None:
            loop.run_callback_threadsafe(self._items.put, item)

    def get(self, *, timeout: float | None = None) -> T:
        while True:
            try:
                item: T = self._items.get(timeout=HUB_KEEP_ALIVE if timeout is None else timeout)
                return item
            except Empty:
                if timeout is not None:
                    raise


class _EventletInbox[T]:
    """Another thread can wake eventlet's hub only through a descriptor."""

    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._sockets: tuple[_socket.socket, ...] = ()
        self._sockets = _socket.socketpair()

    def put(self, item: T, /) -> None:
        self._items.append(item)
        self._sockets[1].send(b"\0")

    def get(self, *, timeout: float | None = None) -> T:
        wait = import_module("eventlet.hubs").trampoline
        wait(self._sockets[0].fileno(), read=True, timeout=timeout, timeout_exc=Empty)
        self._sockets[0].recv(1)
        return self._items.popleft()

    def __del__(self) -> None:
        for socket in self._sockets:
            socket.close()
