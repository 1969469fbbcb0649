"""Keeps a forked child apart from its parent.

A child inherits sockets, which would keep the parent's memberships and locks alive after the parent's death. So it
gives them up, and connects anew. uWSGI forks without Python's fork hooks, so every call also compares the process ID.
"""

import _socket
import _thread
import os
import signal
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress


class Process:
    """What the SDK has in one process. Unlike a process ID, its identity is never reused."""

    def __init__(self) -> None:
        self.id = os.getpid()
        self._sockets: set[_socket.socket] = set()
        self._workers: set[object] = set()
        self._forking = _thread.RLock()
        """Keeps a fork from copying a socket that is not listed yet."""
        self._successor: dict[int, Process] = {}
        """Filled only in a child, whose threads agree here on one successor."""

    def open_socket(self, family: int) -> _socket.socket:
        """Returns a non-blocking socket that no child keeps. gevent and eventlet do not patch its class."""
        with self._forking:
            socket = _socket.socket(family, _socket.SOCK_STREAM)
            self._sockets.add(socket)
        socket.setblocking(False)
        return socket

    def close_socket(self, socket: _socket.socket) -> None:
        """Ends the connection, even if a child that has not noticed its fork has a copy of it."""
        with suppress(OSError):
            socket.shutdown(_socket.SHUT_RDWR)
        self._sockets.discard(socket)
        socket.close()

    @contextmanager
    def running(self, worker: object) -> Iterator[None]:
        """Gives the children that are forked meanwhile the default action for SIGTERM.

        A program stops its worker on SIGTERM, and a pool of processes ends its children with it. With the parent's
        handler they would never end, and with asyncio's wakeup descriptor they would stop the parent's worker.
        """
        self._workers.add(worker)
        try:
            yield
        finally:
            self._workers.discard(worker)

    def _give_up_sockets(self) -> None:
        for socket in tuple(self._sockets):
            # The descriptor stays in use, because an inherited event loop still lists it.
            if (descriptor := socket.detach()) >= 0:
                with open(os.devnull) as null:
                    os.dup2(null.fileno(), descriptor, inheritable=False)


_current = Process()
_mask_at_fork: Iterable[int] | None = None
"""The signal mask of the thread that forks, if a worker runs."""


def current() -> Process:
    """Returns this process."""
    global _current  # noqa: PLW0603
    process = _current
    if process.id != (own := os.getpid()):
        process._give_up_sockets()
        process = _current = process._successor.setdefault(own, Process())
    return process


def _before_fork() -> None:
    global _mask_at_fork  # noqa: PLW0603
    process = current()
    process._forking.acquire()
    # A SIGTERM that arrived before the child has reset its handler would be lost.
    _mask_at_fork = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]) if process._workers else None


def _in_parent() -> None:
    if _mask_at_fork is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _mask_at_fork)
    _current._forking.release()


def _in_child() -> None:
    current()
    if _mask_at_fork is not None:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, _mask_at_fork)


os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
