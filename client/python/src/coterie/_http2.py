"""gRPC calls on one HTTP/2 connection.

    waiting ── the sidecar's settings allow it ──▶ started ── headers ──▶ accepted ── trailers ──▶ ended
       └── the connection fails: `unreachable`        └── the connection breaks: `disconnected` ──────┘

The connection's window is returned at once. A call's window is returned only when its messages were taken, so the
events of a slow reader stay in the sidecar, and delay no other call. h2 sees neither the data that arrives nor those
windows, because a frame costs it as much time as several operations.

A sidecar of an earlier release would skip the fields that it does not know. So calls also wait for a version check.
"""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError, StreamClosedError
from h2.settings import SettingCodes

from coterie import _fork
from coterie._error import Error, from_trailers
from coterie._transport import Address, Transport
from coterie.v1 import coterie_pb2 as v1

Headers = Sequence[tuple[str, str]]

STREAM_WINDOW = 128 * 1024
"""The bytes that the sidecar may send ahead of the reader of a watch, a consumer or a receiver."""
WIDE_WINDOW = 8 * 1024 * 1024
"""The same for calls that are read at once."""
CONNECTION_WINDOW = 2**30
FRAME_BYTES_MAX = 256 * 1024
"""Each frame costs time, so large values come in fewer frames than by default."""
PING_INTERVAL = 10.0
"""Seconds between two pings, and the time for a response.

Together they exceed the default session timeout, because closing the connection ends the memberships that it holds.
"""

FRAME_HEADER_BYTES = 9
DATA, GOAWAY, WINDOW_UPDATE = 0x0, 0x7, 0x8
END_STREAM, PADDED = 0x1, 0x8
MESSAGE_PREFIX_BYTES = 5
"""A gRPC message starts with a compression flag and its length."""

VERSION_CHECK = "Maps/EndEphemeral"
"""A sidecar of an earlier release lacks this method. A current one answers by itself if the owner has no entries."""
UNCHECKED_METHODS = (VERSION_CHECK, "ClusterInfo/Status")
"""Tools read the status of a cluster before its upgrade."""


class Call:
    """One gRPC call. `on_change` runs when it starts, is accepted, gets a message or ends."""

    def __init__(
        self, channel: Channel, method: str, headers: Headers, on_change: Callable[[], None], window: int
    ) -> None:
        self.channel = channel
        self.method = method
        self.is_started = False
        """Whether the request may have reached the sidecar."""
        self.is_accepted = False
        self.is_ended = False
        self.error: Error | None = None
        """Why the call has ended; `None` if it has succeeded. Raise only copies, or its traceback keeps the call."""
        self.on_end: set[Callable[[], object]] = set()
        self._headers = headers
        self._on_change = on_change
        self._window = window
        self._id = 0
        self._unsent = bytearray()
        self._is_complete = False
        self._received = bytearray()
        self._messages: deque[bytes] = deque()
        self._used_window = 0

    def is_open(self) -> bool:
        """Returns whether the call lasts, and with it what it holds. Any thread may ask."""
        return not self.is_ended and not self.is_inherited()

    def is_connected(self) -> bool:
        """Works like `is_open`, and also asks the socket, because the event loop may be blocked."""
        return self.is_open() and not self.channel._transport.is_hung_up()

    def is_inherited(self) -> bool:
        """Returns whether the call belongs to the process from which this one was forked."""
        return self.channel.process is not _fork.current()

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        self._unsent += len(message).to_bytes(MESSAGE_PREFIX_BYTES)
        self._unsent += message
        self._is_complete = is_last
        if self.is_started and not self.is_ended:
            self.channel._send(self)
            self.channel._flush()

    def take(self) -> bytes | None:
        """Returns the next message that has arrived."""
        if self._messages:
            return self._messages.popleft()
        if self._used_window >= self._window // 2 and not self.is_ended:
            self.channel._widen(self._id, self._used_window)
            self._used_window = 0
        return None

    def cancel(self) -> None:
        if self.is_open():
            self.channel._end(self, Error("disconnected", "the stream was closed", "later"))
            self.channel._flush()

    def _on_data(self, data: bytes, used_window: int) -> None:
        self._used_window += used_window
        received = self._received
        received += data
        while len(received) >= MESSAGE_PREFIX_BYTES:
            end = MESSAGE_PREFIX_BYTES + int.from_bytes(received[1:MESSAGE_PREFIX_BYTES])
            if len(received) < end:
                break
            self._messages.append(bytes(received[MESSAGE_PREFIX_BYTES:end]))
            del received[:end]
        self._on_change()

    def _on_end(self, error: Error | None) -> None:
        self.is_ended, self.error = True, error
        if not self.channel.loop.is_closed():
            while self.on_end:
                self.on_end.pop()()
            self._on_change()


class Channel:
    """One HTTP/2 connection without TLS. It does not reconnect."""

    def __init__(self, endpoint: str, address: Address, headers: Headers) -> None:
        self.endpoint = endpoint
        self.loop = asyncio.get_running_loop()
        self.process = _fork.current()
        self.takes_calls = True
        self.is_closed = False
        self._headers = [("content-type", "application/grpc"), ("te", "trailers"), *headers]
        self._authority = _authority(address)
        self._is_ready = False
        self._is_silent = True
        self._waiting: deque[Call] = deque()
        self._unchecked: deque[Call] = deque()
        """The calls that wait for the version check."""
        self._check: Call | None = None
        self._has_passed_check = False
        self._calls: dict[int, Call] = {}
        self._received = bytearray()
        self._used_window = 0

        self._h2 = H2Connection(H2Configuration(validate_outbound_headers=False, validate_inbound_headers=False))
        self._h2.initiate_connection()
        self._h2.update_settings(
            {
                SettingCodes.ENABLE_PUSH: 0,
                SettingCodes.INITIAL_WINDOW_SIZE: STREAM_WINDOW,
                SettingCodes.MAX_FRAME_SIZE: FRAME_BYTES_MAX,
            }
        )
        self._h2.increment_flow_control_window(CONNECTION_WINDOW)
        self._transport = Transport(address, self._on_data, self._on_lost)
        self._flush()
        self._ping_timer = self.loop.call_later(PING_INTERVAL, self._ping, context=contextvars.Context())

    def call(self, method: str, headers: Headers, on_change: Callable[[], None], window: int) -> Call:
        """Starts a call to `Service/Method`, or lets it wait for the connection. Its first `send` transmits it."""
        call = Call(self, method, headers, on_change, window)
        if not self._has_passed_check and method not in UNCHECKED_METHODS:
            self._unchecked.append(call)
            self._check_version()
        elif self._has_room():
            self._start(call)
        else:
            self._waiting.append(call)
        return call

    def close(self, error: Error) -> None:
        """Ends the calls with an error, and only then the connection. So a holder is the first to know of its loss."""
        if self.is_closed:
            return
        self.is_closed, self.takes_calls = True, False
        self._ping_timer.cancel()
        self._fail_waiting(error)
        while self._calls:
            self._calls.popitem()[1]._on_end(error)
        self._transport.close()

    def unreachable(self, reason: str) -> Error:
        return Error("unreachable", f"no connection to the sidecar at {self.endpoint}: {reason}", "later")

    def _check_version(self) -> None:
        if self._check is None:
            self._check = self.call(VERSION_CHECK, (), self._on_check_change, STREAM_WINDOW)
            self._check.send(v1.EphemeralOwner(owner="version-check").SerializeToString(), is_last=True)

    def _on_check_change(self) -> None:
        """No failure is remembered, so the next call checks again."""
        if (check := self._check) is None or not check.is_ended:
            return
        calls, self._unchecked, self._check = self._unchecked, deque(), None

        if check.error is None:
            self._has_passed_check = True
            self._waiting += calls
            self._start_waiting()
        else:
            for call in calls:
                call._on_end(check.error)

    def _on_lost(self, reason: str) -> None:
        self.takes_calls = False
        self._fail_waiting(self.unreachable(reason))
        self.close(Error("disconnected", f"the connection to the sidecar at {self.endpoint} broke: {reason}", "later"))

    def _fail_waiting(self, error: Error) -> None:
        for calls in (self._unchecked, self._waiting):
            while calls:
                calls.popleft()._on_end(error)

    def _ping(self) -> None:
        if self.process is not _fork.current():
            return
        # After a pause of this process, the response may be there unread.
        if self._is_ready:
            self._transport.read()
        if self._is_silent:
            self._on_lost(f"no response for {PING_INTERVAL:.0f} s")
        if not self.is_closed:
            self._is_silent = True
            self._h2.ping(bytes(8))
            self._flush()
            self._ping_timer = self.loop.call_later(PING_INTERVAL, self._ping)

    def _has_room(self) -> bool:
        calls_max = self._h2.remote_settings.max_concurrent_streams
        return self._is_ready and self.takes_calls and len(self._calls) < calls_max

    def _start(self, call: Call) -> None:
        call._id = self._h2.get_next_available_stream_id()
        # A connection has only so many stream IDs.
        self.takes_calls = call._id + 2 <= H2Connection.HIGHEST_ALLOWED_STREAM_ID
        path = f"/coterie.v1.{call.method}"
        target = [(":method", "POST"), (":scheme", "http"), (":authority", self._authority), (":path", path)]
        self._h2.send_headers(call._id, [*target, *self._headers, *call._headers])
        if call._window > STREAM_WINDOW:
            self._widen(call._id, call._window - STREAM_WINDOW)
        self._calls[call._id] = call
        call.is_started = True

    def _start_waiting(self) -> None:
        while self._waiting and self._has_room():
            call = self._waiting.popleft()
            self._start(call)
            self._send(call)
            call._on_change()

    def _send(self, call: Call) -> None:
        """Sends as much of a call's messages as the windows allow."""
        unsent = call._unsent
        while unsent:
            room = min(self._h2.local_flow_control_window(call._id), self._h2.max_outbound_frame_size)
            if room <= 0:
                return
            self._h2.send_data(call._id, bytes(unsent[:room]), end_stream=call._is_complete and len(unsent) <= room)
            del unsent[:room]

    def _widen(self, stream_id: int, size: int) -> None:
        """Lets the sidecar send so many more bytes on a stream, or with ID 0 on the connection."""
        frame = bytes((0, 0, 4, WINDOW_UPDATE, 0)) + stream_id.to_bytes(4) + size.to_bytes(4)
        self._transport.write(self._h2.data_to_send() + frame)

    def _end(self, call: Call, error: Error | None) -> None:
        if not call.is_started:
            (self._unchecked if call in self._unchecked else self._waiting).remove(call)
            call._on_end(error)
            return
        del self._calls[call._id]
        call._on_end(error)
        with suppress(StreamClosedError):
            self._h2.reset_stream(call._id, ErrorCodes.CANCEL)
        self._start_waiting()

    def _flush(self) -> None:
        self._transport.write(self._h2.data_to_send())

    def _on_data(self, data: bytes) -> None:
        """Handles one frame at a time. After a GOAWAY, h2 would reject the responses that follow."""
        self._is_silent = False
        received = self._received
        received += data
        try:
            while len(received) >= FRAME_HEADER_BYTES and not self.is_closed:
                size = int.from_bytes(received[:3])
                if size > FRAME_BYTES_MAX:
                    raise ProtocolError("this is no HTTP/2")
                if len(received) < FRAME_HEADER_BYTES + size:
                    break
                frame = bytes(received[: FRAME_HEADER_BYTES + size])
                del received[: len(frame)]
                if frame[3] == DATA:
                    self._on_data_frame(frame)
                elif frame[3] == GOAWAY:
                    self.takes_calls = False
                    self._fail_waiting(self.unreachable("it is closing the connection"))
                else:
                    for event in self._h2.receive_data(frame):
                        self._on_event(event)
        except ProtocolError as error:
            self._on_lost(f"its response is invalid: {error}")
        self._flush()

    def _on_data_frame(self, frame: bytes) -> None:
        flags, stream_id, payload = frame[4], int.from_bytes(frame[5:FRAME_HEADER_BYTES]), frame[FRAME_HEADER_BYTES:]
        self._used_window += len(payload)
        if self._used_window >= CONNECTION_WINDOW // 2:
            self._widen(0, self._used_window)
            self._used_window = 0

        if (call := self._calls.get(stream_id)) is None:
            return
        padding = int.from_bytes(payload[:1])
        call._on_data(payload[1 : len(payload) - padding] if flags & PADDED else payload, len(payload))
        if flags & END_STREAM and not call.is_ended:
            self._end(call, _without_status())

    def _on_event(self, event: events.Event) -> None:
        call = self._calls.get(getattr(event, "stream_id", 0))
        match event:
            case events.ResponseReceived() | events.TrailersReceived() if call is not None:
                headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in event.headers}
                if event.stream_ended is None and headers.get(":status") == "200":
                    call.is_accepted = True
                    call._on_change()
                else:
                    self._end(call, from_trailers(headers, self.endpoint))
            case events.StreamEnded() | events.StreamReset() if call is not None:
                self._end(call, _without_status())
            case events.WindowUpdated() if call is not None:
                self._send(call)
            case events.WindowUpdated() | events.RemoteSettingsChanged():
                self._is_ready = True
                for started in self._calls.values():
                    self._send(started)
                self._start_waiting()


def _without_status() -> Error:
    return Error("disconnected", "the sidecar ended the call without a status", "later")


def _authority(address: Address) -> str:
    if isinstance(address, str):
        return "localhost"
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
