"""What several tests need."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Self, TypeVar

from coterie import GroupInfo, Lock, Watch, group_event

T = TypeVar("T")

ROOT = Path(__file__).parents[3]
"""Of the repository."""


async def until(ask: Callable[[], Awaitable[T | None]]) -> T:
    """Asks until there is an answer that is neither `None` nor false."""
    while not (answer := await ask()):
        await asyncio.sleep(0.01)  # waits for a condition
    return answer


async def until_waiting(lock: Lock, count: int) -> None:
    """Waits until the lock has so many waiters."""

    async def reached() -> bool:
        return (await lock.get()).waiting == count

    await until(reached)


async def next_elected(watch: Watch) -> group_event.Elected:
    """Skips all other events."""
    async for event in watch:
        if isinstance(event.kind, group_event.Elected):
            return event.kind
    raise AssertionError("the watch ended")


async def first_state(watch: Watch) -> GroupInfo:
    """Of a watch that begins."""
    event = await anext(watch)
    assert isinstance(event.kind, group_event.Snapshot)
    return event.kind.group


class Wire:
    """Between a client and a sidecar. It can be cut, and it can lose what the sidecar says."""

    def __init__(self, endpoint: str) -> None:
        self._host, port = endpoint.removeprefix("http://").rsplit(":", 1)
        self._port = int(port)
        self._open: set[asyncio.StreamWriter] = set()
        self._is_cut = False
        self.loses_answers = False
        self.delivers_answers = asyncio.Event()
        """While it is cleared, answers are held back."""
        self.delivers_answers.set()

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        host, port = self._server.sockets[0].getsockname()
        self.endpoint = f"http://{host}:{port}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        self.cut()

    def cut(self) -> None:
        """Ends all connections, and each new one at once."""
        self._is_cut = True
        for writer in self._open:
            writer.transport.abort()

    def mend(self) -> None:
        """New connections work again, and answers come."""
        self._is_cut = False
        self.loses_answers = False

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._is_cut:
            writer.transport.abort()
            return
        to_client = writer
        from_sidecar, to_sidecar = await asyncio.open_connection(self._host, self._port)
        ends = {to_client, to_sidecar}
        self._open |= ends
        try:
            await asyncio.gather(self._ask(reader, to_sidecar), self._answer(from_sidecar, to_client))
        except OSError:
            pass  # it was cut
        finally:
            self._open -= ends
            for end in ends:
                end.close()

    async def _ask(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
        writer.close()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65_536):
            await self.delivers_answers.wait()
            if not self.loses_answers:
                writer.write(data)
                await writer.drain()
        writer.close()
