"""An SDK as the scenarios see it. Each method sends one call, so this file lists what a driver implements.

An argument that is `None` is left out. An ID, a token or a time that does not exist is 0, and a missing reply is null.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Literal, Self, TypedDict, TypeVar, Unpack

from protocol import Call, Callback, Driver, Json, Stream, unchanged, until

T = TypeVar("T")
E = TypeVar("E")
H = TypeVar("H", bound="Handle")

Fence = int
"""The handle of a fence, which only the driver that returned it knows."""


class Policy(TypedDict):
    first_pause_ms: int
    attempts: int


@dataclass(frozen=True)
class Handle:
    """The arguments that name an object in each of its calls."""

    driver: Driver
    names: dict[str, Json]

    def _call(self, call: str, convert: Callable[[Json], T] = unchanged, **arguments: Json) -> Call[T]:
        return self.driver.call(call, convert, **self.names | arguments)

    def _stream(self, call: str, convert: Callable[[Json], E] = unchanged, **arguments: Json) -> Stream[E]:
        return self.driver.stream(call, convert, **self.names | arguments)

    def _callbacks(self, call: str, **arguments: Json) -> Stream[Callback]:
        lingers = arguments.get("lingers", False)
        return self._stream(call, lambda event: Callback(self.driver, event, lingers=lingers), **arguments)

    def _part(self, kind: type[H], /, **names: Json) -> H:
        return kind(self.driver, self.names | names)

    def _object(self, kind: Callable[[Driver, Json, Json], T]) -> Callable[[Json], T]:
        """Returns the conversion of a result that has a `handle`."""
        return lambda fields: kind(self.driver, {"client": self.names["client"], "handle": fields["handle"]}, fields)


@dataclass(frozen=True)
class Object(Handle):
    """An object of the SDK, with the fields that came with its handle."""

    fields: Json

    def __getitem__(self, field: str) -> Json:
        return self.fields[field]


class Client(Handle):
    @classmethod
    def connect(cls, driver: Driver, endpoint: str, timeout_ms: int) -> Call[Client]:
        """The timeout limits each call that is no wait."""

        def opened(handle: int) -> Client:
            driver.held[handle] = lambda: driver.call("client.close", unchanged, handle=handle)
            return cls(driver, {"client": handle})

        return driver.call("client.connect", opened, endpoint=endpoint, timeout_ms=timeout_ms)

    def close(self) -> Call[None]:
        return self.driver.held.pop(self.names["client"])()

    def group(self, name: str) -> Group:
        return self._part(Group, group=name)

    def map(self, name: str) -> Map:
        return self._part(Map, name=name)

    def lock(self, name: str) -> Lock:
        return self._part(Lock, name=name, kind="lock")

    def semaphore(self, name: str, *, of: int) -> Lock:
        return self._part(Lock, name=name, kind="semaphore", limit=of)

    def read_lock(self, name: str) -> Lock:
        return self._part(Lock, name=name, kind="read")

    def write_lock(self, name: str) -> Lock:
        return self._part(Lock, name=name, kind="write")

    def status(self) -> Call[Json]:
        """Returns `member` and `state`."""
        return self._call("client.status")

    def groups(self, prefix: str) -> Call[list[Json]]:
        """Returns what `Group.get` does, for each."""
        return self._call("client.groups", prefix=prefix)

    def maps(self, prefix: str) -> Call[list[Json]]:
        """Returns `name` and `entries`."""
        return self._call("client.maps", prefix=prefix)

    def locks(self, prefix: str) -> Call[list[Json]]:
        """Returns what `Lock.get` does, for each."""
        return self._call("client.locks", prefix=prefix)

    def queues(self, group: str) -> Call[list[Json]]:
        """Returns `name` and `ready`."""
        return self._call("client.queues", group=group)

    def wall_clock_ms(self) -> Call[int]:
        """Returns the Unix time of the driver's process."""
        return self._call("clock.now")

    def shard_of(self, key: str, count: int) -> Call[int]:
        return self._call("shard.of", key=key, count=count)

    def retry(self, policy: Policy) -> Stream[Callback]:
        """Runs a callback under a retry policy, and ends with the last attempt."""
        return self._callbacks("policy.run", retry=policy)


class WorkOptions(TypedDict, total=False):
    confirm_timeout_ms: int
    lingers: bool
    """The work goes on after its cancellation, until the scenario ends it."""
    blocks_ms: int
    """For how long the work blocks its thread or its event loop, before it reports its start."""


class ShardOptions(WorkOptions, total=False):
    wait_for_ready: bool
    max_shards: int
    rebalance_delay_ms: int
    metadata: dict[str, str]


class ShardCallback(Callback):
    """Has `index`, `token`, `fence` and the shard's `handle`. A handler also has `key` and `value`."""

    def is_held(self) -> Call[bool]:
        return self._driver.call("shard.is_held", unchanged, handle=self["handle"])

    def ready(self) -> Call[None]:
        return self._driver.call("shard.ready", unchanged, handle=self["handle"])

    def contains(self, key: str) -> Call[bool]:
        return self._driver.call("shard.contains", unchanged, handle=self["handle"], key=key)


class Group(Handle):
    def create(self, *, max_members: int | None = None, release_timeout_ms: int | None = None) -> Call[Json]:
        """Without `max_members`, it passes no configuration."""
        return self._call("group.create", max_members=max_members, release_timeout_ms=release_timeout_ms)

    def get(self) -> Call[Json]:
        """Returns `name`, `term`, `leader`, `releasing`, the arguments of `create`, and `members`.

        A member has `id`, `metadata`, `zone` and `candidate`.
        """
        return self._call("group.get")

    def configure(self, *, max_members: int) -> Call[Json]:
        return self._call("group.configure", max_members=max_members)

    def terms(self) -> Call[list[Json]]:
        """Returns `term`, `leader` and `cause`."""
        return self._call("group.terms")

    async def member_ids(self) -> list[int]:
        return [member["id"] for member in (await self.get())["members"]]

    def delete(self) -> Call[None]:
        return self._call("group.delete")

    def step_down(self, reason: str = "") -> Call[Json]:
        return self._call("group.step_down", reason=reason)

    def promote(self, member: int, reason: str = "") -> Call[Json]:
        return self._call("group.promote", member=member, reason=reason)

    def evict(self, member: int, reason: str = "") -> Call[Json]:
        return self._call("group.evict", member=member, reason=reason)

    def set_candidate(self, member: int, *, candidate: bool) -> Call[Json]:
        """Returns the member."""
        return self._call("group.set_candidate", member=member, candidate=candidate)

    def join(
        self, metadata: dict[str, str] | None = None, *, zone: str | None = None, candidate: bool = True
    ) -> Call[Member]:
        return self._call("group.join", self._object(Member), metadata=metadata, zone=zone, candidate=candidate)

    def watch(self, *, after: str = "") -> Stream[Json]:
        """An event has `position`, `kind`, and the fields of its kind."""
        return self._stream("group.watch", after=after)

    def on_leader(self, *, panics: bool = False) -> Stream[Json]:
        """The callback reports `leader` and `term`. With `panics`, it then panics or raises."""
        return self._stream("group.on_leader", panics=panics)

    def lead(self, **options: Unpack[WorkOptions]) -> Stream[Callback]:
        """Joins, and works as `Member.lead` does."""
        return self._callbacks("group.lead", candidate=True, **options)

    def own_shards(
        self, count: int, *, receiver: str | None = None, **options: Unpack[ShardOptions]
    ) -> Stream[ShardCallback]:
        """Reports each work, and each handler of the receiver, whose result is the reply.

        Cancelling this call begins the graceful stop, after which it returns null.
        """

        def started(event: Json) -> ShardCallback:
            return ShardCallback(self.driver, event, lingers=options.get("lingers") or "key" in event)

        return self._stream("group.own_shards", started, count=count, name=receiver, **options)

    def shards(self) -> Call[Json]:
        """Returns `count`, `rebalance_delay_ms` and `owners`."""
        return self._call("group.shards")

    def owner(self, key: str) -> Call[Json]:
        """Returns `shard`, `member`, `token`, `releasing` and `metadata`."""
        return self._call("group.owner", key=key)

    def watch_shards(self) -> Stream[Json]:
        """An event has `whole`, and the fields of `shards`."""
        return self._stream("group.watch_shards")

    def enter_barrier(self, count: int) -> Call[Member]:
        return self._call("barrier.enter", self._object(Member), count=count, candidate=False)

    def wait_at_barrier(self, count: int) -> Call[None]:
        return self._call("barrier.wait", count=count)

    def messages(self, name: str) -> Messages:
        return self._part(Messages, name=name)

    def queue(self, name: str = "tasks") -> Queue:
        return self._part(Queue, name=name)

    def work(
        self,
        queues: Sequence[str] = ("tasks",),
        *,
        concurrency: int = 1,
        grace_ms: int = 1,
        retry: Policy | None = None,
        **options: Unpack[WorkOptions],
    ) -> Stream[Callback]:
        """Runs a worker with JSON values. Cancelling it begins its graceful stop, after which it returns null.

        A handler's event has `queue`, and the fields of a `Task` with the value decoded.
        """
        return self._callbacks(
            "worker.run", queues=queues, count=concurrency, grace_ms=grace_ms, retry=retry, **options
        )


@dataclass(frozen=True)
class Member(Object):
    """Has `id`."""

    def __post_init__(self) -> None:
        self.driver.held[self["handle"]] = self.leave

    def guard(self) -> Call[int | None]:
        """Returns the term while the member may act as leader."""
        return self._call("member.guard")

    async def elected(self) -> int:
        terms: list[int | None] = []

        async def leads() -> bool:
            terms[:] = [await self.guard()]
            return terms[0] is not None

        await until(leads, True)
        return terms[0] or 0

    def fence(self) -> Call[Fence | None]:
        return self._call("member.fence")

    def lead(self) -> Stream[Callback]:
        """The work's event has `term`. If the work fails, the call fails with `callback_failed`."""
        return self._callbacks("member.lead")

    def set_metadata(self, metadata: dict[str, str]) -> Call[Json]:
        """Returns the member."""
        return self._call("member.set_metadata", metadata=metadata)

    def release(self, term: int) -> Call[None]:
        return self._call("member.release", term=term)

    def leave(self) -> Call[None]:
        """No other call of this member may be running."""
        self.driver.held.pop(self["handle"], None)
        return self._call("member.leave")

    def ended(self) -> Call[None]:
        return self._call("member.ended")


class Messages(Handle):
    def send(self, member: int, value: str) -> Call[str | None]:
        return self._call("messages.send", member=member, value=value)

    def send_to_leader(self, value: str) -> Call[str | None]:
        return self._call("messages.send_to_leader", value=value)

    def send_to_owner(self, key: str, value: str) -> Call[str | None]:
        return self._call("messages.send_to_owner", key=key, value=value)

    def send_to_all(self, value: str) -> Call[list[Json]]:
        """Returns `member` with `reply` or `error`."""
        return self._call("messages.send_to_all", value=value)

    def receive(self, member: int) -> Stream[Message]:
        return self._stream("messages.receive", self._object(Message), member=member)


class Message(Object):
    """Has `value`."""

    def reply(self, value: str | None) -> Call[None]:
        """Without a value, it acknowledges."""
        return self._call("message.reply", value=value)


class Map(Handle):
    """An entry has `key`, `value` and `revision`. A failed condition is always `revision_mismatch`."""

    def fenced(self, fence: Fence | None) -> Self:
        assert fence
        return replace(self, names=self.names | {"fence": fence})

    def get(self, key: str) -> Call[Json]:
        """Returns the entry, or null."""
        return self._call("map.get", key=key)

    def get_fenced(self, key: str) -> Call[Json]:
        """Records the map's fence, and returns what `get` does."""
        return self._call("map.get_fenced", key=key)

    def expiry(self, key: str) -> Call[Json]:
        """Returns `at_ms` and `ephemeral`, or null."""
        return self._call("map.expiry", key=key)

    def put(
        self,
        key: str,
        value: str = "",
        *,
        if_revision: int | None = None,
        ttl_ms: int | None = None,
        ephemeral: bool = False,
    ) -> Call[int]:
        """Returns the revision. The condition 0 requires that the key does not exist."""
        return self._call("map.put", key=key, value=value, if_revision=if_revision, ttl_ms=ttl_ms, ephemeral=ephemeral)

    def delete(self, key: str, *, if_revision: int | None = None) -> Call[None]:
        return self._call("map.delete", key=key, if_revision=if_revision)

    def drop(self) -> Call[None]:
        return self._call("map.drop")

    def touch(self, key: str, *, ttl_ms: int | None = None, if_revision: int | None = None) -> Call[int]:
        """Returns the time to live in milliseconds."""
        return self._call("map.touch", key=key, ttl_ms=ttl_ms, if_revision=if_revision)

    def add(self, key: str, by: int, *, ttl_ms: int | None = None) -> Call[Json]:
        """Returns `sum`, `revision` and `ttl_ms`."""
        return self._call("map.add", key=key, by=by, ttl_ms=ttl_ms)

    def entries(self, prefix: str = "") -> Call[list[Json]]:
        return self._call("map.list", prefix=prefix)

    def transact(self, conditions: list[Json], changes: list[Json]) -> Call[Json]:
        """Returns `revision`, and `results` with `previous` and `sum`. Each part has `kind` and `key`.

        Conditions: `absent`, `present`, `value` with `value`, and `revision` with `if_revision`.
        Changes: `put` with `value`, `add` with `by`, `min` and `max`, and `delete`.
        """
        return self._call("map.transact", conditions=conditions, changes=changes)

    def watch(self, prefix: str = "", *, after: str = "") -> Stream[list[Json]]:
        """An event lists the changes of one transaction, each with `position`, `revision`, `kind` and its fields."""
        return self._stream("map.watch", prefix=prefix, after=after)

    def counter(self, key: str) -> Counter:
        return self._part(Counter, key=key)

    def rate_limiter(self, key: str, *, limit: int, period_ms: int) -> RateLimiter:
        return self._part(RateLimiter, key=key, limit=limit, period_ms=period_ms)

    def latch(self, key: str, count: int) -> Latch:
        return self._part(Latch, key=key, count=count)


class Counter(Handle):
    def add(self, by: int, *, at_least: int | None = None, at_most: int | None = None) -> Call[int]:
        return self._call("counter.add", by=by, min=at_least, max=at_most)

    def get(self) -> Call[int]:
        return self._call("counter.get")

    def reserve(self, count: int) -> Call[list[int]]:
        """Returns the first and the last number."""
        return self._call("counter.reserve", count=count)

    def reset(self) -> Call[None]:
        return self._call("counter.reset")


class RateLimiter(Handle):
    def try_acquire(self, permits: int = 1) -> Call[bool]:
        return self._call("limiter.try_acquire", permits=permits)

    def acquire(self, permits: int = 1) -> Call[None]:
        return self._call("limiter.acquire", permits=permits)


class Latch(Handle):
    def count_down(self) -> Call[int]:
        return self._call("latch.count_down")

    def remaining(self) -> Call[int]:
        return self._call("latch.remaining")

    def wait(self) -> Call[None]:
        return self._call("latch.wait")


class Lock(Handle):
    """A lock, a semaphore, or one side of a read-write lock."""

    def with_lease(self, ttl_ms: int) -> Self:
        """Its grants outlast their connection. Only the Rust SDK has this call."""
        return replace(self, names=self.names | {"ttl_ms": ttl_ms})

    def get(self) -> Call[Json]:
        """Returns `name`, `token`, `waiting`, `shares` and `permits`."""
        return self._call("lock.get")

    def acquire(self, permits: int = 1, *, wait_ms: int | None = None) -> Call[Guard]:
        """Fails with `lock_held` after the wait, however the SDK says it. Only a semaphore uses `permits`."""
        return self._call("lock.acquire", self._object(Guard), permits=permits, wait_ms=wait_ms)


@dataclass(frozen=True)
class Guard(Object):
    """Has `token` and `fence`, which are 0 for a share."""

    def __post_init__(self) -> None:
        self.driver.held[self["handle"]] = self.release

    def is_held(self) -> Call[bool]:
        return self._call("guard.is_held")

    def lost(self) -> Call[None]:
        return self._call("guard.lost")

    def release(self) -> Call[None]:
        """No other call of this guard may be running."""
        self.driver.held.pop(self["handle"], None)
        return self._call("guard.release")


class TaskOptions(TypedDict, total=False):
    max_attempts: int
    priority: int
    retention_ms: int
    hold_ms: int


class SubmitOptions(TaskOptions, total=False):
    key: str
    complete_when: Literal["accepted", "acknowledged", "replied"]
    delay_ms: int
    member: int
    everyone: bool
    sequence: str


class ScheduleOptions(TaskOptions, total=False):
    cron: str
    time_zone: str
    interval_ms: int
    missed: Literal["one", "none"]
    grace_ms: int
    forbid_overlap: bool


class Queue(Handle):
    def submit(self, value: str = "0", **options: Unpack[SubmitOptions]) -> Call[Submitted]:
        return self._call("queue.submit", self._object(Submitted), value=value, **options)

    def submitted(self, task: int) -> Call[Submitted]:
        return self._call("queue.submitted", self._object(Submitted), task=task)

    def call(self, argument: Json, *, sequence: str | None = None) -> Call[Json]:
        """Submits JSON through the typed queue, and returns the decoded reply."""
        return self._call("queue.call", argument=argument, sequence=sequence)

    def get(self) -> Call[Json]:
        """Returns `ready`, `delayed`, `blocked`, `held`, `dead`, `consumers` and `oldest_ms`."""
        return self._call("queue.get")

    def configure(self, *, halt_on_dead_letter: bool) -> Call[None]:
        return self._call("queue.configure", halt_on_dead_letter=halt_on_dead_letter)

    def halted_sequences(self) -> Call[int]:
        return self._call("queue.halted_sequences")

    def consume(self, credit: int = 1, *, member: int | None = None) -> Stream[Task]:
        return self._stream("queue.consume", self._object(Task), count=credit, member=member)

    def dead_letters(self) -> Call[list[Json]]:
        """Returns `id`, `value`, `attempts`, `reason` and `sequence`."""
        return self._call("queue.dead_letters")

    def waiting_tasks(self) -> Call[list[Json]]:
        """Returns `id`, `value`, `attempts`, `delayed`, `sequence` and `blocked`."""
        return self._call("queue.waiting_tasks")

    def redrive(self, task: int | None = None) -> Call[int]:
        return self._call("queue.redrive", task=task)

    def purge(self, task: int | None = None) -> Call[int]:
        return self._call("queue.purge", task=task)

    def cancel(self, task: int) -> Call[bool]:
        return self._call("queue.cancel", task=task)

    def purge_waiting(self) -> Call[int]:
        return self._call("queue.purge_waiting")

    def set_schedule(self, name: str, argument: Json, **options: Unpack[ScheduleOptions]) -> Call[Json]:
        """Uses the typed queue. Returns `name`, all options, `next_due_ms`, `last_due_ms` and `last_task`."""
        return self._call("queue.set_schedule", schedule=name, argument=argument, **{"missed": "one"} | options)

    def delete_schedule(self, name: str) -> Call[bool]:
        return self._call("queue.delete_schedule", schedule=name)

    def schedules(self) -> Call[list[Json]]:
        return self._call("queue.schedules")


class Submitted(Object):
    """Has `id`."""

    def end(self) -> Call[str | None]:
        return self._call("submitted.end")

    def ends(self) -> Call[list[Json]]:
        """Returns `member` and `status` with `reply` or `reason`, by member."""
        return self._call("submitted.ends")


class Task(Object):
    """Has `id`, `value`, `attempt`, `attempts_used`, `max_attempts`, `schedule`, `due_ms` and `fence`.

    Its `sequence` is empty if it has none, and its `sequence_token` 0.
    """

    def start(self) -> Call[None]:
        return self._call("task.start")

    def ack(self) -> Call[None]:
        return self._call("task.ack")

    def reply(self, value: str) -> Call[None]:
        return self._call("task.reply", value=value)

    def fail(self, reason: str) -> Call[None]:
        return self._call("task.fail", reason=reason)

    def requeue(self, *, delay_ms: int | None = None, reason: str | None = None) -> Call[None]:
        """Takes a delay or a reason."""
        return self._call("task.requeue", delay_ms=delay_ms, reason=reason)

    def extend(self, hold_ms: int | None = None) -> Call[int]:
        """Returns the milliseconds until the deadline of the guarantee."""
        return self._call("task.extend", hold_ms=hold_ms)
