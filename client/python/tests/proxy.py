"""The faults of the connection between an SDK and its sidecar. tests/sdks uses them for every language."""

from __future__ import annotations

import asyncio
import math
from contextlib import suppress
from typing import Self
from urllib.parse import urlsplit

CHUNK_BYTES = 65_536


class Proxy:
    """A TCP proxy in front of a sidecar."""

    def __init__(self, endpoint: str) -> None:
        self._sidecar = urlsplit(endpoint)
        self._open: set[asyncio.StreamWriter] = set()
        self._is_cut = False
        self._bytes_until_reset = math.inf
        self._requests_pass, self._responses_pass = asyncio.Event(), asyncio.Event()
        self.restore()

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.endpoint = f"http://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        self.cut()

    async def has_connections(self) -> bool:
        return bool(self._open)

    def hold_responses(self) -> None:
        """Holds back what the sidecar sends. A cut then loses it."""
        self._responses_pass.clear()

    def hold_all(self) -> None:
        """Holds back both directions, and keeps the connections open."""
        self._requests_pass.clear()
        self._responses_pass.clear()

    def cut(self) -> None:
        """Closes all connections, and each new one until `restore`."""
        for end in self._open:
            end.transport.abort()
        self.restore()
        self._is_cut = True

    def restore(self) -> None:
        self._is_cut = False
        self._requests_pass.set()
        self._responses_pass.set()

    def reset(self) -> None:
        """Closes all connections, and accepts new ones."""
        self.cut()
        self.restore()

    def reset_after(self, byte_count: int) -> None:
        """Resets once, when so many more bytes have passed."""
        self._bytes_until_reset = byte_count

    async def _serve(self, from_sdk: asyncio.StreamReader, to_sdk: asyncio.StreamWriter) -> None:
        ends = {to_sdk}
        try:
            from_sidecar, to_sidecar = await asyncio.open_connection(self._sidecar.hostname, self._sidecar.port)
            ends.add(to_sidecar)
            self._open |= ends
            if not self._is_cut:
                requests = self._forward(from_sdk, to_sidecar, self._requests_pass)
                await asyncio.gather(requests, self._forward(from_sidecar, to_sdk, self._responses_pass))
        except OSError:
            pass  # The sidecar is down, which the SDK sees as a closed connection.
        finally:
            self._open -= ends
            for end in ends:
                end.transport.abort()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, passes: asyncio.Event) -> None:
        with suppress(OSError):
            while (data := await reader.read(CHUNK_BYTES)) and await passes.wait() and not writer.is_closing():
                self._bytes_until_reset -= len(data)
                if self._bytes_until_reset < 0:
                    self._bytes_until_reset = math.inf
                    self.reset()
                    break
                writer.write(data)
                await writer.drain()
        writer.close()
