"""A socket to the sidecar, on the running event loop.

It is no asyncio transport, because that cannot be closed after its loop has ended, nor given up in a forked child.
"""

import _socket
import asyncio
import contextvars
import errno
import os
import select
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from coterie import _fork
from coterie._unpatched import original, start_thread

Address = str | tuple[str, int]
"""The path of a Unix socket, or a host and a port."""

READ_BYTES = 65_536


def parse_endpoint(endpoint: str) -> Address:
    if endpoint.startswith("unix:"):
        return endpoint.removeprefix("unix:").removeprefix("//")
    url = urlsplit(endpoint)
    if url.scheme == "http" and url.hostname:
        return url.hostname, url.port or 80
    raise ValueError(
        f"{endpoint!r} is not a valid endpoint; use http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock"
    )


class Transport:
    """Connects, and then calls `on_data` with what arrives. `on_lost` gets the reason of a failure."""

    def __init__(self, address: Address, on_data: Callable[[bytes], None], on_lost: Callable[[str], None]) -> None:
        self._on_data = on_data
        self._on_lost = on_lost
        self._loop = asyncio.get_running_loop()
        self._process = _fork.current()
        self._socket: _socket.socket | None = None
        self._unsent = bytearray()
        self._is_writable = False
        self._is_closed = False
        # The callbacks outlive the call that connects, and must not keep its context.
        self._loop.call_soon(self._resolve, address, context=contextvars.Context())

    def write(self, data: bytes) -> None:
        """Sends data, or keeps it until the socket takes it. HTTP/2's flow control bounds what is kept."""
        self._unsent += data
        if self._is_writable and self._unsent:
            self._send()

    def read(self) -> None:
        """Passes on what has arrived."""
        if self._socket is None or self._process is not _fork.current():
            return
        try:
            data = self._socket.recv(READ_BYTES)
        except BlockingIOError:
            return
        except OSError as error:
            self._on_lost(str(error))
            return
        if data:
            self._on_data(data)
        else:
            self._on_lost("the sidecar closed the connection")

    def is_hung_up(self) -> bool:
        """Returns whether the connection has ended, even if the event loop has not seen that. Any thread may ask."""
        if (socket := self._socket) is None or (descriptor := socket.fileno()) < 0:
            return True
        poll = original("select", "poll")()
        poll.register(descriptor, getattr(select, "POLLRDHUP", 0))
        return bool(poll.poll(0))

    def close(self) -> None:
        self._is_closed, self._is_writable = True, False
        self._close_socket()

    def _close_socket(self) -> None:
        socket, self._socket = self._socket, None
        if socket is None:
            return
        if not self._loop.is_closed():
            self._loop.remove_reader(socket.fileno())
            self._loop.remove_writer(socket.fileno())
        self._process.close_socket(socket)

    def _resolve(self, address: Address) -> None:
        if isinstance(address, str):
            self._connect([(_socket.AF_UNIX, address)])
            return

        def look_up(flags: int = 0) -> tuple[list[tuple[int, Any]], str]:
            try:
                found = _socket.getaddrinfo(address[0].encode(), address[1], 0, _socket.SOCK_STREAM, 0, flags)
            except OSError as error:
                return [], str(error)
            return [(family, target) for family, *_, target in found], ""

        def look_up_name() -> None:
            found = look_up()
            # The loop may have been closed meanwhile.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._connect, *found)

        if targets := look_up(_socket.AI_NUMERICHOST)[0]:
            self._connect(targets)
        else:
            # Under gevent, the loop's executor would start a greenlet that never runs.
            start_thread(look_up_name)

    def _connect(self, targets: list[tuple[int, Any]], failure: str = "") -> None:
        """Tries the targets in turn."""
        self._close_socket()
        if self._is_closed or self._process is not _fork.current():
            return
        if not targets:
            self._on_lost(failure)
            return

        (family, target), *others = targets
        try:
            socket = self._socket = self._process.open_socket(family)
            if family != _socket.AF_UNIX:
                socket.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
            if (code := socket.connect_ex(target)) not in (0, errno.EINPROGRESS):
                raise OSError(code, os.strerror(code))
        except OSError as error:
            self._connect(others, str(error))
            return
        self._loop.add_writer(socket.fileno(), self._on_connected, socket, others)

    def _on_connected(self, socket: _socket.socket, others: list[tuple[int, Any]]) -> None:
        if self._process is not _fork.current():
            return
        if code := socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR):
            self._connect(others, os.strerror(code))
            return
        self._loop.add_reader(socket.fileno(), self.read)
        self._send()

    def _send(self) -> None:
        if self._socket is None or self._process is not _fork.current():
            return
        try:
            del self._unsent[: self._socket.send(self._unsent, getattr(_socket, "MSG_NOSIGNAL", 0))]
        except BlockingIOError:
            pass
        except OSError:
            # The next read reports the failure, after the responses that have arrived.
            self._unsent.clear()

        if self._unsent:
            self._loop.add_writer(self._socket.fileno(), self._send)
        elif not self._is_writable:
            self._loop.remove_writer(self._socket.fileno())
        self._is_writable = not self._unsent
