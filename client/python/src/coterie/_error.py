"""The SDK's exception, and its conversion from gRPC statuses."""

from __future__ import annotations

from typing import Literal

import grpc

from coterie._request_id import RequestId

Retry = Literal["now", "later", "never"]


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
    | `forked` | This process was forked while its parent used gRPC. Start it with `spawn` or `forkserver`. |
    | `not_leader` | `Member.fence` was called on a member that does not lead. |
    | `task_failed` | The submitted task became a dead letter. The message is the reason. |

    `retry` says whether a retry can succeed: `now`, `later` or `never`. `message` is for people, and its wording may
    change between releases.
    """

    def __init__(self, code: str, message: str, retry: Retry = "never", request: RequestId | None = None) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.retry: Retry = retry
        self.request = request
        """For the code `unknown`, the request ID to retry with, so that the write is applied once."""

    def __reduce__(self) -> tuple[type[Error], tuple[str, str, Retry, RequestId | None]]:
        return type(self), (self.code, self.message, self.retry, self.request)


FEATURES = {
    "Maps/Touch": "touching entries",
    "Maps/Add": "adding to entries, which counters, rate limiters and latches need",
    "Maps/Transact": "transactions, entries with a time to live, or ephemeral entries",
    "Tasks/SetSchedule": "schedules",
    "Tasks/DeleteSchedule": "schedules",
    "Tasks/ListSchedules": "schedules",
}
"""What an application cannot use beside a sidecar that lacks the method."""


def unsupported(endpoint: str, feature: str) -> Error:
    return Error("not_in_this_version", f"the sidecar at {endpoint} does not support {feature}: upgrade it")


def from_status(
    status: grpc.aio.AioRpcError, endpoint: str, request: RequestId | None = None, method: str = ""
) -> Error:
    """Converts the status of a failed call. `request` is set if the call was a write."""
    trailers = {key: value for key, value in status.trailing_metadata() or () if isinstance(value, str)}
    message = status.details() or status.code().name
    code = trailers.get("coterie-code")
    if status.code() is grpc.StatusCode.UNIMPLEMENTED and code != "not_in_this_version":
        return unsupported(endpoint, FEATURES.get(method, "this call"))
    if code is not None:
        return Error(
            code, message, retry_from_wire(trailers.get("coterie-retry")), request if code == "unknown" else None
        )
    # gRPC's text for a call that never left this process. If it changes, a write is reported as unknown, which is safe.
    if message.startswith("failed to connect to all addresses"):
        return Error("unreachable", f"no connection to the sidecar at {endpoint}: {message}", "later")
    if request is not None:
        return Error("unknown", message, "later", request)
    timed_out = status.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    return Error("deadline_exceeded" if timed_out else "disconnected", message, "later")


def retry_from_wire(advice: str | None) -> Retry:
    match advice:
        case "now" | "later":
            return advice
        case _:
            return "never"
