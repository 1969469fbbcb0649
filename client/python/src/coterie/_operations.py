"""The operation stream, which carries many requests in few messages.

    caller ──▶ queued ── one batch in each turn of the loop, while the limits allow ──▶ sent ──▶ sidecar
       ▲                                                                                           │
       └───────────────────────── the future of each operation ◀─────────────────────── results ───┘

Every call takes this path, so it has no task and no timer for an operation. One timer serves the earliest deadline.
"""

import asyncio
import math
from collections import deque
from typing import Any

from google.protobuf.message import DecodeError, Message

from coterie._clock import now
from coterie._error import Error, for_request, from_failure, no_response
from coterie._http2 import WIDE_WINDOW, Channel
from coterie._methods import METHODS, RESULT_FIELDS
from coterie._request_id import WriteId
from coterie.v1 import coterie_pb2 as v1

IN_FLIGHT_MAX = 512
"""Half of what a sidecar takes from one stream. So it never stops reading, and always sees a cancellation."""
IN_FLIGHT_BYTES = 2 * 1024 * 1024
"""Likewise. One more operation may exceed it."""
BATCH_BYTES = 1024 * 1024
"""A batch ends with the operation that exceeds this. One above 4 MiB would break the stream for all callers."""
OPERATION_BYTES_MAX = 1024 * 1024 + 8 * 1024
"""The largest value with its key and names."""
EXPIRY_STEP = 0.005
"""The least time between two searches for expired operations, in seconds."""


class Operation:
    """One attempt of a request. Its `result` is the response or an `Error`."""

    __slots__ = ("deadline", "field", "id", "ids", "message", "result", "size", "timeout", "traceparent")

    result: asyncio.Future[Any]

    def __init__(
        self, method: str, message: Message, ids: WriteId | None, deadline: float, timeout: float = 0.0
    ) -> None:
        self.field = METHODS[method][0]
        self.message = message
        self.size = message.ByteSize()
        self.ids = ids
        self.deadline = deadline
        self.timeout = timeout
        """For a wait, which has no deadline: the seconds that the sidecar may take for each of its steps."""
        self.traceparent = ""
        self.id = 0
        """0 until it is sent."""


def timeout_to_wire(seconds: float) -> int:
    """Returns the sidecar's timeout, which is shorter, so that its error, which names the cause, arrives first.

    It is coarse, because only operations with equal timeouts share a batch in the sidecar.
    """
    milliseconds = int(seconds * 900)
    return max(milliseconds - milliseconds % (100 if milliseconds >= 1_000 else 10), 1)


class OperationStream:
    """One stream. When it breaks, its operations fail, and its locks are lost.

    A stream `of_waits` has no limit of bytes, because a message may wait for a reply to a later one.
    """

    def __init__(self, channel: Channel, *, of_waits: bool) -> None:
        self.of_waits = of_waits
        self._loop = channel.loop
        self._queued: deque[Operation] = deque()
        self._cancelled: list[int] = []
        self._sent: dict[int, Operation] = {}
        self._room_bytes = math.inf if of_waits else IN_FLIGHT_BYTES
        self._last_id = 0
        self._is_flush_due = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = math.inf
        self.call = channel.call("Operations/Stream", (), self._on_change, WIDE_WINDOW)

    def is_full(self) -> bool:
        return len(self._queued) + len(self._sent) >= IN_FLIGHT_MAX

    def submit(self, operation: Operation) -> asyncio.Future[Any]:
        """Queues an operation, and returns its result. Cancelling that withdraws the operation if it is unsent."""
        result = operation.result = self._loop.create_future()
        self._queued.append(operation)
        self._flush_soon()
        if operation.deadline < self._timer_at:
            self._expire_at(operation.deadline)
        return result

    def cancel(self, operation: Operation) -> None:
        """Ends a wait. If it was sent, it still gets a result, which may be a grant."""
        if not operation.id:
            operation.result.cancel()
        elif operation.id in self._sent and self.call.is_open():
            self._cancelled.append(operation.id)
            self._flush_soon()

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flush_due = False
        if not (self.call.is_started and self.call.is_open()):
            return
        while (self._queued or self._cancelled) and (batch := self._next_batch()):
            self.call.send(batch)

    def _next_batch(self) -> bytes:
        batch, size, sent_at = v1.OperationBatch(), 0, now()
        add, queued, sent = batch.operations.add, self._queued, self._sent
        while self._cancelled:
            add(id=self._cancelled.pop(), cancel=v1.Cancel())

        while queued and len(sent) < IN_FLIGHT_MAX and size < BATCH_BYTES and size < self._room_bytes:
            operation = queued.popleft()
            if operation.result.done():
                continue
            self._last_id = operation.id = self._last_id + 1
            sent[operation.id] = operation
            size += operation.size
            fields: dict[str, Any] = {
                "id": operation.id,
                "timeout_ms": timeout_to_wire(operation.timeout or operation.deadline - sent_at),
                operation.field: operation.message,
            }
            if operation.ids is not None:
                fields["client_id"], fields["request_id"] = operation.ids
            if operation.traceparent:
                fields["traceparent"] = operation.traceparent
            add(**fields)
        self._room_bytes -= size
        return batch.SerializeToString()

    def _on_change(self) -> None:
        while (batch := self.call.take()) is not None:
            try:
                self._complete(v1.ResultBatch.FromString(batch))
            except DecodeError:
                self.call.cancel()
        if self.call.is_ended:
            self._fail_all()
        elif self._queued:
            self._flush_soon()

    def _complete(self, batch: v1.ResultBatch) -> None:
        for result in batch.results:
            if (operation := self._sent.pop(result.id, None)) is None:
                continue
            self._room_bytes += operation.size
            if operation.result.done():
                continue
            field = RESULT_FIELDS.get(operation.field, operation.field)
            if result.HasField(field):
                operation.result.set_result(getattr(result, field))
            elif result.HasField("failure"):
                _fail(operation, from_failure(result.failure))
            else:
                _fail(operation, Error("disconnected", "the sidecar ended the operation without a result", "later"))

    def _fail_all(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        error = self.call.error or Error("disconnected", "the sidecar ended the stream", "later")
        if self.call.is_accepted and error.code != "closed":
            # The status of a stream says nothing about the outcome of its operations.
            error = Error("disconnected", error.message, "later")
        for operation in self._sent.values():
            _fail(operation, error)

        if error.code == "disconnected":
            error = self.call.channel.unreachable(error.message)
        for operation in self._queued:
            _fail(operation, error)
        self._sent.clear()
        self._queued.clear()

    def _expire_at(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = deadline
        self._timer = self._loop.call_later(max(deadline - now(), EXPIRY_STEP), self._expire)

    def _expire(self) -> None:
        """Fails the operations whose deadline has passed. A sent one counts as in flight until its result arrives."""
        checked_at, earliest = now(), math.inf
        for operation in (*self._sent.values(), *self._queued):
            if operation.result.done():
                continue
            if operation.deadline > checked_at:
                earliest = min(earliest, operation.deadline)
            elif operation.id:
                _fail(operation, no_response(operation.ids))
            elif self.call.is_started:
                reason = "the request was not sent: earlier requests of this client fill its in-flight limit"
                _fail(operation, Error("deadline_exceeded", reason, "later"))
            else:
                _fail(operation, self.call.channel.unreachable("it does not respond"))
        self._queued = deque(operation for operation in self._queued if not operation.result.done())

        self._timer, self._timer_at = None, math.inf
        if earliest < math.inf:
            self._expire_at(earliest)


def _fail(operation: Operation, error: Error) -> None:
    if not operation.result.done():
        operation.result.set_exception(for_request(error, operation.ids))
