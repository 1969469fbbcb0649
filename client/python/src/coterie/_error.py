"""What can go wrong, as one class."""

from __future__ import annotations

from typing import Literal

import grpc

from coterie._identity import RequestId

Retry = Literal["now", "later", "never"]


class Error(Exception):
    """Why a call did not succeed.

    `code` is a stable word: one of the sidecar's (docs/errors.md), or one of these:

    | code | means |
    |---|---|
    | `unreachable` | no connection to the sidecar; nothing was applied |
    | `unknown` | a write was sent and its fate is not known: repeat it through `with_request(error.request)` |
    | `disconnected` | the connection broke during a read |
    | `deadline_exceeded` | a read was not answered in time |
    | `closed` | the client was closed |
    | `forked` | this process was forked while its parent used gRPC: start it with `spawn` or `forkserver` |
    | `not_leader` | `Member.fence` was called on a member that does not lead |
    | `task_failed` | the task that was submitted is a dead letter; the message says why |

    `retry` says whether the same call can succeed later.
    """

    def __init__(self, code: str, message: str, retry: Retry = "never", request: RequestId | None = None) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.retry: Retry = retry
        self.request = request
        """Of a write whose fate is not known: what to repeat it with, so that it is applied once."""

    def __reduce__(self) -> tuple[type[Error], tuple[str, str, Retry, RequestId | None]]:
        return type(self), (self.code, self.message, self.retry, self.request)


def from_status(status: grpc.aio.AioRpcError, endpoint: str, request: RequestId | None = None) -> Error:
    """Of a failed call; `request` if it was a write."""
    said = {key: value for key, value in status.trailing_metadata() or () if isinstance(value, str)}
    message = status.details() or status.code().name
    code = said.get("coterie-code")
    if status.code() is grpc.StatusCode.UNIMPLEMENTED and not status.details():
        return Error("not_in_this_version", f"the sidecar at {endpoint} does not know this call: upgrade it")
    if code is not None:
        return Error(code, message, retry_from_wire(said.get("coterie-retry")), request if code == "unknown" else None)
    # gRPC's words for a call that never left this process. If they change, a write is called unknown, which is safe.
    if message.startswith("failed to connect to all addresses"):
        return Error("unreachable", f"no connection to the sidecar at {endpoint}: {message}", "later")
    if request is not None:
        return Error("unknown", message, "later", request)
    timed_out = status.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    return Error("deadline_exceeded" if timed_out else "disconnected", message, "later")


def retry_from_wire(word: str | None) -> Retry:
    match word:
        case "now" | "later":
            return word
        case _:
            return "never"
