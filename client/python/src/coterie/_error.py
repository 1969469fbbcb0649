"""The SDK's exception, and its conversion from the sidecar's statuses and failures."""

from collections.abc import Mapping
from typing import Literal
from urllib.parse import unquote
from uuid import UUID

from coterie._request_id import RequestId, WriteId
from coterie.v1 import coterie_pb2 as v1

Retry = Literal["now", "later", "never"]

TASK_LOST = ("task_unknown", "group_unknown")
"""The codes which say that a consumer does not hold a task any more."""

GRPC_OK = "0"
GRPC_UNIMPLEMENTED = "12"


class Error(Exception):
    """A failed call.

    `code` is a stable error code: one of the sidecar's (docs/reference/errors.md), or one of these.

    | code | meaning |
    |---|---|
    | `unreachable` | The client cannot connect to the sidecar. Nothing was applied. |
    | `unknown` | A write may or may not have been applied. Retry it through `with_request(error.request)`. |
    | `disconnected` | The connection broke during a read. |
    | `deadline_exceeded` | A read got no response in time. |
    | `closed` | The client was closed. |
    | `forked` | The lock, membership or stream belongs to the process from which this one was forked. |
    | `not_leader` | `Member.fence` was called on a member that does not lead. |
    | `incomplete` | A write to a large group is applied, but reading the group afterwards failed. |
    | `task_failed` | The submitted task became a dead letter. The message is the reason. |

    `retry` says whether a retry can succeed: `now`, `later` or `never`. `message` is for people, and its wording may
    change between releases.
    """

    _next_number = 0
    """With `expired`: this attempt was not applied, and new request IDs need at least this number. 0: another cause."""

    def __init__(self, code: str, message: str, retry: Retry = "never", request: RequestId | None = None) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.retry: Retry = retry
        self.request = request
        """For the code `unknown`, the request ID to retry with, so that the write is applied once."""

    def __reduce__(self) -> tuple[type[Error], tuple[str, str, Retry, RequestId | None], dict[str, object]]:
        return type(self), (self.code, self.message, self.retry, self.request), self.__dict__


def inherited(what: str) -> Error:
    return Error("forked", f"this {what} belongs to the parent process: create one in this process")


def from_trailers(trailers: Mapping[str, str], endpoint: str) -> Error | None:
    """Converts the status with which a call has ended."""
    status, code = trailers.get("grpc-status"), trailers.get("coterie-code")
    if status == GRPC_OK:
        return None
    if status == GRPC_UNIMPLEMENTED and code != "not_in_this_version":
        cause = f"the sidecar at {endpoint} is of an earlier release than this SDK"
        return Error("not_in_this_version", f"{cause}: upgrade the sidecar before the SDK")
    message = unquote(trailers.get("grpc-message", f"the response has the status {status or trailers.get(':status')}"))
    if code is None:
        return Error("disconnected", message, "later")
    number = trailers.get("coterie-next-number", "")
    return _rejection(code, message, trailers.get("coterie-retry"), int(number) if number.isdecimal() else 0)


def from_failure(failure: v1.Failure) -> Error:
    """Converts the failure of an operation."""
    return _rejection(failure.code, failure.message, failure.retry, failure.next_number)


def _rejection(code: str, message: str, advice: str | None, next_number: int) -> Error:
    error = Error(code, message, retry_from_wire(advice))
    if code == "expired":
        error._next_number = next_number
    return error


def for_request(error: Error, ids: WriteId | None) -> Error:
    """Returns a copy of an error for one caller. `ids` is set for a write, which a break leaves without an outcome."""
    if ids is not None and error.code in ("unknown", "disconnected"):
        return Error("unknown", error.message, "later", RequestId(UUID(bytes=ids[0]), UUID(bytes=ids[1])))
    return _rejection(error.code, error.message, error.retry, error._next_number)


def no_response(ids: WriteId | None) -> Error:
    """Returns the error of a request that was sent, and has reached its deadline."""
    return for_request(Error("deadline_exceeded" if ids is None else "unknown", "no response in time", "later"), ids)


def retry_from_wire(advice: str | None) -> Retry:
    match advice:
        case "now" | "later":
            return advice
        case _:
            return "never"
