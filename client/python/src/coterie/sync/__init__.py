"""The whole SDK with blocking calls, for Django, Flask and scripts.

    client = Client.from_env()
    with client.lock("nightly") as held:
        client.map("reports").fenced(held.fence()).put("state", "done")

It has the names of `coterie`, without `await` and `async`. The asyncio SDK does the work, in one background thread. So
leases and memberships are kept while your threads block, and threads may share all objects. Under gevent and eventlet,
a call blocks only its greenlet.

| in asyncio | here |
|---|---|
| `asyncio.timeout` | `timeout` |
| cancelling a task | Ctrl-C, or any exception from a signal handler, cancels the call that blocks. |
| `CancelledError` in a leader's work or a handler | `Cancelled` from blocking calls and `sleep`; `is_cancelled` |
| an `await` in the `finally` of cancelled work | a call inside `with shield():` |
| `aclose` | `close` |

A forked child can use its parent's client, and gets a connection of its own. What the parent holds stays the parent's:
the child's calls on such a guard, member, watch, consumer or receiver fail with `forked`.
"""

from coterie import (
    JSON,
    RAW,
    AddResult,
    Change,
    ChangeResult,
    ClusterMember,
    Codec,
    Condition,
    Consistency,
    DeadLetter,
    Deadline,
    Entry,
    Error,
    Expiry,
    Fence,
    GroupConfig,
    GroupInfo,
    Job,
    Leadership,
    LockInfo,
    LockSummary,
    MapSummary,
    MemberEnd,
    MemberId,
    MemberInfo,
    OwningMember,
    PartitionStatus,
    PermanentError,
    QueueInfo,
    QueueSummary,
    Replication,
    RequestId,
    Retry,
    RetryPolicy,
    Revision,
    Schedule,
    SessionState,
    Shard,
    ShardFailure,
    ShardOwner,
    Shards,
    Status,
    Term,
    TermRecord,
    Token,
    TransactionResult,
    WaitingTask,
    group_event,
    json_codec,
    map_event,
    shard_of,
)
from coterie.sync._call import Cancelled, is_cancelled, shield, sleep, timeout, until_cancelled
from coterie.sync._client import Client
from coterie.sync._group import Barrier, Group, Member, ShardWatch, Subscription, Watch
from coterie.sync._lock import Lock, LockGuard, ReadWriteLock, Semaphore, Share
from coterie.sync._map import Counter, Latch, Map, MapWatch, RateLimiter
from coterie.sync._message import Message, Messages, Receiver
from coterie.sync._queue import Consumer, Queue, Submitted, Task, TypedQueue, TypedSubmitted
from coterie.sync._retry import retry
from coterie.sync._worker import Worker

__all__ = [
    "JSON",
    "RAW",
    "AddResult",
    "Barrier",
    "Cancelled",
    "Change",
    "ChangeResult",
    "Client",
    "ClusterMember",
    "Codec",
    "Condition",
    "Consistency",
    "Consumer",
    "Counter",
    "DeadLetter",
    "Deadline",
    "Entry",
    "Error",
    "Expiry",
    "Fence",
    "Group",
    "GroupConfig",
    "GroupInfo",
    "Job",
    "Latch",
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
    "OwningMember",
    "PartitionStatus",
    "PermanentError",
    "Queue",
    "QueueInfo",
    "QueueSummary",
    "RateLimiter",
    "ReadWriteLock",
    "Receiver",
    "Replication",
    "RequestId",
    "Retry",
    "RetryPolicy",
    "Revision",
    "Schedule",
    "Semaphore",
    "SessionState",
    "Shard",
    "ShardFailure",
    "ShardOwner",
    "ShardWatch",
    "Shards",
    "Share",
    "Status",
    "Submitted",
    "Subscription",
    "Task",
    "Term",
    "TermRecord",
    "Token",
    "TransactionResult",
    "TypedQueue",
    "TypedSubmitted",
    "WaitingTask",
    "Watch",
    "Worker",
    "group_event",
    "is_cancelled",
    "json_codec",
    "map_event",
    "retry",
    "shard_of",
    "shield",
    "sleep",
    "timeout",
    "until_cancelled",
]
