"""A gRPC stream whose waits can be cancelled without closing it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Generic, TypeVar, cast

import grpc
from google.protobuf.message import Message

from coterie import _fork
from coterie._error import Error, from_status

A = TypeVar("A", bound=Message)
T = TypeVar("T")


def detach(work: Awaitable[T]) -> asyncio.Future[T]:
    """Starts work whose result may never be read. Its failure is not logged."""
    future = asyncio.ensure_future(work)
    future.add_done_callback(lambda done: done.cancelled() or done.exception())
    return future


class Stream(Generic[A]):
    """One stream from the sidecar. Its owner closes it on every path, because a traceback can delay `__del__`."""

    def __init__(
        self,
        call: grpc.aio.UnaryStreamCall[Message, A] | grpc.aio.StreamStreamCall[Message, A],
        endpoint: str,
        open_within: float,
    ) -> None:
        self._call: grpc.aio.UnaryStreamCall[Message, A] | grpc.aio.StreamStreamCall[Message, A] | None = call
        self._endpoint = endpoint
        self._headers = detach(call.initial_metadata())
        self._open_by = asyncio.get_running_loop().time() + open_within
        self._reading: asyncio.Future[object] | None = None
        self._writing: asyncio.Future[None] | None = None

    async def opened(self) -> bool:
        """Waits until the sidecar has accepted or rejected the stream. `next` raises the rejection."""
        if not self._headers.done():
            await asyncio.wait((self._headers,), timeout=self._open_by - asyncio.get_running_loop().time())
        if not self._headers.done():
            raise Error("deadline_exceeded", "the stream was not opened in time", "later")
        # An accepted stream has at least a date header. A rejected one has only trailers.
        return not self._headers.cancelled() and bool(self._headers.result())

    def send(self, message: Message) -> None:
        """Queues a message on a bidirectional stream. `next` raises if the stream broke."""
        call, previous = cast("grpc.aio.StreamStreamCall[Message, A]", self._call), self._writing

        async def write() -> None:
            if previous is not None:
                await previous
            await call.write(message)

        self._writing = detach(write())

    async def next(self) -> A | None:
        """Returns the next message, or `None` at the end."""
        if self._call is None:
            return None
        # Cancelling the read itself would end the stream.
        reading = self._reading = self._reading or detach(self._call.read())
        if not reading.done():
            await asyncio.wait((reading,))
        self._reading = None
        if reading.cancelled():
            raise Error("disconnected", "the stream was closed", "later")
        try:
            message = reading.result()
        except grpc.aio.AioRpcError as status:
            raise from_status(status, self._endpoint) from None
        return None if message is grpc.aio.EOF else cast(A, message)

    def is_open(self) -> bool:
        """Returns whether the stream has not been closed yet."""
        return self._call is not None

    def close(self) -> None:
        """Cancels the stream."""
        if self._call is None or _fork.is_broken():
            return
        if not self._call.done():
            self._call.cancel()
        self._call = self._reading = self._writing = None

    def __del__(self) -> None:
        self.close()
