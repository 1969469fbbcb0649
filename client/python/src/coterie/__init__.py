"""The Python SDK of Coterie: groups, membership and leader election, task queues, messages, maps and locks, through the
sidecar on this machine.

    async with Client.from_env() as client:
        async with client.group("workers").join() as member:
            await member.lead(work)  # runs `work(term)` while this process leads, cancels it when that ends

| what | where |
|---|---|
| the connection to the sidecar | `Client` |
| one group: join, list, watch | `Group`, `GroupInfo`, `MemberInfo` |
| a membership: whether it leads, until when, and how the session is | `Member`, `Leadership`, `SessionState` |
| changes, in order | `Watch` with the events in `coterie.group_event`, `MapWatch` with those in `coterie.map_event` |
| tasks with retries, replies and dead letters | `Queue`, `Submitted`, `Consumer`, `Task`, `WaitingTask`, `DeadLetter` |
| messages to members, and their answers | `Messages`, `Receiver`, `Message` |
| keys with values, compare-and-set | `Map`, `Entry` |
| a fair lock with a fencing token | `Lock`, `LockGuard`, `Token` |
| what can go wrong | `Error` |

A write whose fate is not known is repeated under the same request id until its deadline, and applied once. Watches and
consumers go on by themselves after a broken connection. Times are seconds.
"""

from coterie import group_event, map_event
from coterie._catalog import LockSummary, MapSummary, QueueSummary
from coterie._client import Client
from coterie._clock import Deadline
from coterie._error import Error, Retry
from coterie._group import Group, Watch
from coterie._identity import RequestId
from coterie._lock import Lock, LockGuard, LockInfo
from coterie._map import Fence, Map, MapWatch
from coterie._member import Leadership, Member
from coterie._message import Message, Messages, Receiver
from coterie._queue import Consumer, DeadLetter, MemberEnd, Queue, QueueInfo, Submitted, Task, WaitingTask
from coterie._types import (
    Consistency,
    GroupConfig,
    GroupInfo,
    MemberId,
    MemberInfo,
    Replication,
    Revision,
    SessionState,
    Term,
    Token,
)
from coterie.map_event import Entry

__all__ = [
    "Client",
    "Consistency",
    "Consumer",
    "DeadLetter",
    "Deadline",
    "Entry",
    "Error",
    "Fence",
    "Group",
    "GroupConfig",
    "GroupInfo",
    "Leadership",
    "Lock",
    "LockGuard",
    "LockInfo",
    "LockSummary",
    "Map",
    "MapSummary",
    "MapWatch",
    "Member",
    "MemberEnd",
    "MemberId",
    "MemberInfo",
    "Message",
    "Messages",
    "Queue",
    "QueueInfo",
    "QueueSummary",
    "Receiver",
    "Replication",
    "RequestId",
    "Retry",
    "Revision",
    "SessionState",
    "Submitted",
    "Task",
    "Term",
    "Token",
    "WaitingTask",
    "Watch",
    "group_event",
    "map_event",
]
