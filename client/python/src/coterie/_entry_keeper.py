"""Keeps a client's ephemeral entries. The sidecar deletes them once no stream has named their owner for a while."""

import asyncio
from collections.abc import Callable

from coterie._http2 import STREAM_WINDOW, Call, Channel
from coterie._retry import STREAM_BACKOFF
from coterie.v1 import coterie_pb2 as v1


class EntryKeeper:
    """Keeps one stream open on one event loop. It runs no task, which a program would have to cancel."""

    def __init__(self, channel: Callable[[], Channel], owner: str, client: object) -> None:
        self._channel = channel
        self._request = v1.EphemeralOwner(owner=owner).SerializeToString()
        self._client = client
        """The garbage collector must not close a client that has entries."""
        self._call: Call | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._failures = 0
        self.is_stopped = False
        self._open()

    def stop(self) -> None:
        """Stops opening the stream. An open one ends with its connection."""
        self.is_stopped = True
        self._call = self._client = None
        if self._timer is not None:
            self._timer.cancel()

    def _open(self) -> None:
        self._call = self._channel().call("Maps/KeepEphemeral", [], self._on_change, STREAM_WINDOW)
        self._call.send(self._request, is_last=True)
        self._on_change()

    def _on_change(self) -> None:
        if (call := self._call) is None or call.is_inherited():
            return
        if call.take() is not None:
            self._failures = 0
        if not call.is_ended:
            return

        self._call = None
        if call.error is not None and call.error.retry == "never":
            self.stop()
        else:
            self._failures += 1
            self._timer = call.channel.loop.call_later(STREAM_BACKOFF.pause(self._failures), self._open)
