"""The Python SDK for Coterie: membership, leader election, task queues, messages, maps and locks, through the local
sidecar.

    async with Client.from_env() as client:
        async with client.group("workers").join() as member:
            await member.lead(work)  # runs `work(term)` while this process leads, and cancels it afterwards

| task | start with |
|---|---|
| connect to the sidecar | `Client` |
| join or read a group | `Group`, `GroupInfo`, `MemberInfo` |
| act as leader | `Member`, `Leadership`, `SessionState` |
| divide work among the members | `Group.own_shards`, `Shard`, `Shards`, `shard_of` |
| end a task with the work that has started it | `is_cancelled`, `until_cancelled` |
| wait for members, or for a new leader | `Barrier`, `Group.on_leader` |
| follow changes | `Watch` and `coterie.group_event`; `MapWatch` and `coterie.map_event` |
| run tasks with retries, replies and dead letters | `Queue`, `Submitted`, `Consumer`, `Task`, `DeadLetter` |
| run handlers for typed tasks, also on a schedule | `Worker`, `Job`, `TypedQueue`, `Codec`, `Schedule` |
| send messages to members | `Messages`, `Receiver`, `Message` |
| store and compare-and-set keys | `Map`, `Entry`, `Fence` |
| change several keys at once | `Map.transact`, `Condition`, `Change` |
| count and limit | `Counter`, `RateLimiter`, `Latch` |
| take a fair lock with a fencing token | `Lock`, `LockGuard`, `Token` |
| share a lock | `Semaphore`, `ReadWriteLock`, `Share` |
| handle errors | `Error`, `retry`, `RetryPolicy` |
| do all this without asyncio | `coterie.sync` |

If the outcome of a write is unknown, the SDK retries it with the same request ID until the timeout, and the cluster
applies it once. Watches and consumers resume automatically after a broken connection. All durations are in seconds.
"""

from coterie import group_event, map_event
from coterie._barrier import Barrier
from coterie._catalog import LockSummary, MapSummary, QueueSummary
from coterie._client import Client
from coterie._clock import Deadline
from coterie._codec import JSON, RAW, Codec, json_codec
from coterie._consumer import Consumer, Task
from coterie._counter import Counter, Latch, RateLimiter
from coterie._entries import AddResult, Expiry, MapWatch
from coterie._error import Error, Retry
from coterie._fence import Fence
from coterie._group import Group
from coterie._job import Job, PermanentError
from coterie._lease import LockGuard, Share
from coterie._lock import Lock, LockInfo
from coterie._map import Map
from coterie._member import Leadership, Member
from coterie._message import Message, Messages, Receiver
from coterie._ownership import Shard
from coterie._queue import DeadLetter, MemberEnd, Queue, QueueInfo, Submitted, TypedQueue, TypedSubmitted, WaitingTask
from coterie._request_id import RequestId
from coterie._retry import RetryPolicy, retry
from coterie._run import is_cancelled, until_cancelled
from coterie._schedule import Schedule
from coterie._semaphore import ReadWriteLock, Semaphore
from coterie._shards import OwningMember, ShardFailure, ShardOwner, Shards, ShardWatch, shard_of
from coterie._status import ClusterMember, PartitionStatus, Status
from coterie._subscription import Subscription
from coterie._transaction import Change, ChangeResult, Condition, TransactionResult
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
    TermRecord,
    Token,
)
from coterie._watch import Watch
from coterie._worker import Worker
from coterie.map_event import Entry

__all__ = [
    "JSON",
    "RAW",
    "AddResult",
    "Barrier",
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
    "until_cancelled",
]
