"""The Python SDK's driver for the suite of all SDKs. It translates JSON lines to the SDK's public API, and decides
nothing. docs/design/sdk-authors.md has the protocol.

The call `map.put` is the method `map_put` of `Call`. A method that is an async generator yields events.
"""

from __future__ import annotations

import asyncio
import inspect
import itertools
import json
import logging
import sys
import time
import traceback
from collections.abc import AsyncIterator, Awaitable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any

import coterie
from coterie import Change, Condition, Error, group_event, map_event

Json = Any

LINE_BYTES_MAX = 16 << 20
"""Above the largest value that a scenario sends."""

objects: dict[int, Any] = {}
blocks: dict[int, AbstractAsyncContextManager[object]] = {}
"""The open `async with` block of each member and guard, by its handle."""
tasks: dict[int, asyncio.Task[Json]] = {}
"""The running calls, by their ID."""
handles = itertools.count(1)


def keep(value: object) -> int:
    objects[handle := next(handles)] = value
    return handle


async def enter[T](block: AbstractAsyncContextManager[T]) -> tuple[T, int]:
    held = await block.__aenter__()
    blocks[handle := keep(held)] = block
    return held, handle


class Call:
    """A running request."""

    def __init__(self, request: Json) -> None:
        self.request = request

    def __getitem__(self, argument: str) -> Json:
        return self.request.get(argument)

    def seconds(self, argument: str) -> Any:
        return None if (value := self[f"{argument}_ms"]) is None else value / 1_000

    def send(self, field: str, content: Json) -> None:
        print(json.dumps({"id": self["id"], field: content}), flush=True)

    async def run(self) -> Json:
        outcome = getattr(self, self["call"].replace(".", "_"))()
        if inspect.isasyncgen(outcome):
            async for event in outcome:
                self.send("event", event)
            return None
        return await outcome if inspect.isawaitable(outcome) else outcome

    def respond(self, task: asyncio.Task[Json]) -> None:
        del tasks[self["id"]]
        if (error := Error("cancelled", "") if task.cancelled() else task.exception()) is None:
            self.send("result", task.result())
        else:
            self.send("error", failure(error))

    async def call_back(self, **event: Json) -> Json:
        """Reports that the SDK has called the application, and waits until the scenario says how that call ends."""
        if self["blocks_ms"]:
            time.sleep(self.seconds("blocks"))  # noqa: ASYNC251
        answer: asyncio.Future[Json] = asyncio.get_running_loop().create_future()
        self.send("event", {**event, "callback": (handle := keep(answer))})
        try:
            return await (asyncio.shield(answer) if self["lingers"] else answer)
        except asyncio.CancelledError:
            self.send("cancelled", handle)
            if self["lingers"]:
                return await answer
            raise

    def callback_return(self) -> None:
        if not (answer := objects[self["handle"]]).cancelled():
            answer.set_result(self)

    def clock_now(self) -> int:
        return time.time_ns() // 1_000_000

    def handle_forget(self) -> None:
        objects.pop(self["handle"], None)

    # The client.

    @property
    def client(self) -> coterie.Client:
        client: coterie.Client = objects[self["client"]]
        return client

    @property
    def policy(self) -> coterie.RetryPolicy:
        retry = self["retry"]
        return coterie.RetryPolicy(first_pause=retry["first_pause_ms"] / 1_000, attempts=retry["attempts"])

    def client_connect(self) -> Json:
        return keep(coterie.Client(self["endpoint"], timeout=self.seconds("timeout")))

    async def client_close(self) -> None:
        await objects.pop(self["handle"]).close()

    async def client_status(self) -> Json:
        return fields(await self.client.status(), "member", "state")

    async def client_groups(self) -> Json:
        return [group(info) for info in await self.client.groups(prefix=self["prefix"])]

    async def client_maps(self) -> Json:
        return [{"name": item.name, "entries": item.entries} for item in await self.client.maps(prefix=self["prefix"])]

    async def client_locks(self) -> Json:
        return [lock(item.name, item.info) for item in await self.client.locks(prefix=self["prefix"])]

    async def client_queues(self) -> Json:
        return [{"name": item.name, "ready": item.info.ready} for item in await self.client.queues(group=self["group"])]

    async def policy_run(self) -> Json:
        async def attempt() -> Json:
            answer = await self.call_back()
            if answer["code"]:
                raise Error(answer["code"], "", answer["advice"])
            return answer["result"]

        return await coterie.retry(attempt, self.policy)

    # Groups, members, barriers and messages.

    @property
    def group(self) -> coterie.Group:
        return self.client.group(self["group"])

    @property
    def member(self) -> coterie.Member:
        member: coterie.Member = objects[self["handle"]]
        return member

    @property
    def messages(self) -> coterie.Messages:
        return self.group.messages(self["name"])

    async def group_create(self) -> Json:
        config = coterie.GroupConfig(self.seconds("release_timeout"), self["max_members"])
        return group(await self.group.create(config if self["max_members"] else None))

    async def group_get(self) -> Json:
        return group(await self.group.get())

    async def group_configure(self) -> Json:
        return group(await self.group.configure(coterie.GroupConfig(max_members=self["max_members"])))

    async def group_terms(self) -> Json:
        return [fields(record, "term", "leader", "cause") for record in await self.group.terms()]

    async def group_delete(self) -> None:
        await self.group.delete()

    async def group_step_down(self) -> Json:
        return group(await self.group.step_down(reason=self["reason"]))

    async def group_promote(self) -> Json:
        return group(await self.group.promote(self["member"], reason=self["reason"]))

    async def group_evict(self) -> Json:
        return group(await self.group.evict(self["member"], reason=self["reason"]))

    async def group_set_candidate(self) -> Json:
        return member(await self.group.set_candidate(self["member"], candidate=self["candidate"]))

    async def group_join(self) -> Json:
        block = self.group.join(self["metadata"], zone=self["zone"] or "", candidate=self["candidate"])
        joined, handle = await enter(block)
        return {"id": joined.id, "handle": handle}

    async def group_watch(self) -> AsyncIterator[Json]:
        async with self.group.watch(after=self["after"]) as watch:
            async for event in watch:
                yield {**group_change(event.kind), "position": event.id}

    async def group_on_leader(self) -> None:
        def report(leader: int | None, term: int) -> None:
            self.send("event", {"leader": leader or 0, "term": term})
            if self["panics"]:
                raise RuntimeError("the callback panics")

        with self.group.on_leader(report):
            await asyncio.Future()

    def member_guard(self) -> Json:
        return self.member.guard()

    def member_fence(self) -> Json:
        try:
            return keep(self.member.fence())
        except Error as error:
            if error.code != "not_leader":
                raise
            return None

    async def group_lead(self) -> Json:
        return await self.group.lead(self.leaders_work, **self.options("confirm_timeout"))

    async def member_lead(self) -> Json:
        return await self.member.lead(self.leaders_work)

    async def leaders_work(self, term: int) -> Json:
        answer = await self.call_back(term=term)
        if answer["error"] is not None:
            raise Error("callback_failed", "")
        return answer["result"]

    async def member_release(self) -> None:
        await self.member.release(self["term"])

    async def member_set_metadata(self) -> Json:
        return member(await self.member.set_metadata(self["metadata"]))

    async def member_leave(self) -> None:
        await blocks.pop(self["handle"]).__aexit__(None, None, None)

    async def member_ended(self) -> None:
        await self.member.ended()

    async def barrier_enter(self) -> Json:
        joined, handle = await enter(self.group.barrier(self["count"]).enter(candidate=self["candidate"]))
        return {"id": joined.id, "handle": handle}

    async def barrier_wait(self) -> None:
        await self.group.barrier(self["count"]).wait()

    async def messages_send(self) -> Json:
        return text(await self.messages.send(self["member"], self["value"]))

    async def messages_send_to_leader(self) -> Json:
        return text(await self.messages.send_to_leader(self["value"]))

    async def messages_send_to_all(self) -> Json:
        return [
            {"member": to, "error": failure(answer)}
            if isinstance(answer, Error)
            else {"member": to, "reply": text(answer)}
            for to, answer in (await self.messages.send_to_all(self["value"])).items()
        ]

    async def messages_receive(self) -> AsyncIterator[Json]:
        async with self.messages.receive(self["member"]) as receiver:
            async for message in receiver:
                yield {"value": text(message.value), "handle": keep(message)}

    async def message_reply(self) -> None:
        message: coterie.Message = objects[self["handle"]]
        await (message.ack() if self["value"] is None else message.reply(self["value"]))

    # Shards.

    async def group_own_shards(self) -> None:
        async def work(shard: coterie.Shard) -> None:
            answer = await self.call_back(**ownership(shard))
            if answer["error"] is not None:
                raise (Panic if answer["panics"] else OSError)(answer["error"])

        async def handle(shard: coterie.Shard, message: coterie.Message) -> None:
            answer = await self.call_back(**ownership(shard), key=message.key, value=text(message.value))
            await message.reply(answer["result"])

        options = self.options("max_shards", "rebalance_delay", "metadata", "wait_for_ready", "confirm_timeout")
        receivers = {} if self["name"] is None else {self["name"]: handle}
        with suppress(asyncio.CancelledError):
            await self.group.own_shards(self["count"], work, receivers=receivers, **options)

    async def group_shards(self) -> Json:
        return shards(await self.group.shards())

    async def group_owner(self) -> Json:
        return shard_owner(await self.group.owner(self["key"]))

    async def group_watch_shards(self) -> AsyncIterator[Json]:
        async with self.group.watch_shards() as watch:
            async for changed in watch:
                yield shards(changed)

    def shard_is_held(self) -> Json:
        return objects[self["handle"]].is_held()

    def shard_ready(self) -> None:
        objects[self["handle"]].ready()

    def shard_contains(self) -> Json:
        return objects[self["handle"]].contains(self["key"])

    def shard_of(self) -> Json:
        return coterie.shard_of(self["key"], self["count"])

    async def messages_send_to_owner(self) -> Json:
        return text(await self.messages.send_to_owner(self["key"], self["value"]))

    # Maps, counters, rate limiters and latches.

    @property
    def map(self) -> coterie.Map:
        entries = self.client.map(self["name"])
        return entries.fenced(objects[self["fence"]]) if self["fence"] else entries

    @property
    def limiter(self) -> coterie.RateLimiter:
        return self.map.rate_limiter(self["key"], self["limit"], self.seconds("period"))

    async def map_get(self) -> Json:
        found = await self.map.get(self["key"])
        return found and entry(found)

    async def map_get_fenced(self) -> Json:
        found = await self.map.get_fenced(self["key"])
        return found and entry(found)

    async def map_expiry(self) -> Json:
        found = await self.map.get_with_expiry(self["key"])
        return found and {"at_ms": milliseconds(found[1].at), "ephemeral": found[1].ephemeral}

    async def map_put(self) -> Json:
        key, value, ttl, ephemeral = self["key"], self["value"], self.seconds("ttl"), self["ephemeral"]
        if self["if_revision"] is None:
            return await self.map.put(key, value, ttl=ttl, ephemeral=ephemeral)
        if self["if_revision"] == 0:
            return await conditional(self.map.put_if_absent(key, value, ttl=ttl, ephemeral=ephemeral))
        return await conditional(self.map.put_if(key, value, self["if_revision"], ttl=ttl, ephemeral=ephemeral))

    async def map_delete(self) -> None:
        if self["if_revision"] is None:
            await self.map.delete(self["key"])
        else:
            await conditional(self.map.delete_if(self["key"], self["if_revision"]))

    async def map_drop(self) -> None:
        await self.map.drop()

    async def map_touch(self) -> Json:
        return milliseconds(await self.map.touch(self["key"], ttl=self.seconds("ttl"), if_revision=self["if_revision"]))

    async def map_add(self) -> Json:
        added = await self.map.add(self["key"], self["by"], ttl=self.seconds("ttl"))
        return {"sum": added.value, "revision": added.revision, "ttl_ms": milliseconds(added.ttl)}

    async def map_list(self) -> Json:
        return [entry(found) async for found in self.map.list(self["prefix"])]

    async def map_transact(self) -> Json:
        done = await self.map.transact(map(condition, self["conditions"]), map(change, self["changes"]))
        results = [{"previous": result.previous_revision, "sum": result.sum} for result in done.results]
        return {"revision": done.revision, "results": results}

    async def map_watch(self) -> AsyncIterator[Json]:
        async with self.map.watch(self["prefix"], after=self["after"]) as watch:
            while batch := await watch.next_batch():
                yield [{**map_change(event.kind), "position": event.id, "revision": event.revision} for event in batch]

    async def counter_add(self) -> Json:
        return await self.map.counter(self["key"]).add(self["by"], min=self["min"], max=self["max"])

    async def counter_get(self) -> Json:
        return await self.map.counter(self["key"]).get()

    async def counter_reserve(self) -> Json:
        numbers = await self.map.counter(self["key"]).reserve(self["count"])
        return [numbers[0], numbers[-1]]

    async def counter_reset(self) -> None:
        await self.map.counter(self["key"]).reset()

    async def limiter_try_acquire(self) -> Json:
        return await self.limiter.try_acquire(self["permits"])

    async def limiter_acquire(self) -> None:
        await self.limiter.acquire(self["permits"])

    async def latch_count_down(self) -> Json:
        return await self.map.latch(self["key"], self["count"]).count_down()

    async def latch_remaining(self) -> Json:
        return await self.map.latch(self["key"], self["count"]).remaining()

    async def latch_wait(self) -> None:
        await self.map.latch(self["key"], self["count"]).wait()

    # Locks and shares.

    async def lock_get(self) -> Json:
        return lock(self["name"], await self.client.lock(self["name"]).get())

    async def lock_acquire(self) -> Json:
        name, wait = self["name"], self.seconds("wait")
        block: AbstractAsyncContextManager[object]
        match self["kind"]:
            case "semaphore":
                block = self.client.semaphore(name, self["limit"]).acquire(self["permits"], wait=wait)
            case "read":
                block = self.client.read_write_lock(name).read(wait=wait)
            case "write":
                block = self.client.read_write_lock(name).write(wait=wait)
            case _:
                block = self.client.lock(name).acquire(wait=wait)
        guard, handle = await enter(block)
        if isinstance(guard, coterie.LockGuard):
            return {"token": guard.token, "fence": keep(guard.fence()), "handle": handle}
        return {"token": 0, "fence": 0, "handle": handle}

    def guard_is_held(self) -> Json:
        return objects[self["handle"]].is_held()

    async def guard_lost(self) -> None:
        await objects[self["handle"]].lost()

    async def guard_release(self) -> None:
        await blocks.pop(self["handle"]).__aexit__(None, None, None)

    # Queues, tasks, schedules and workers.

    @property
    def queue(self) -> coterie.Queue:
        return self.group.queue(self["name"])

    @property
    def task(self) -> coterie.Task:
        task: coterie.Task = objects[self["handle"]]
        return task

    def options(self, *names: str) -> dict[str, Any]:
        """Returns those of these keyword arguments that the request has."""
        given = {name: self[name] if name in self.request else self.seconds(name) for name in names}
        return {name: value for name, value in given.items() if value is not None}

    async def queue_submit(self) -> Json:
        names = ("key", "max_attempts", "priority", "complete_when", "delay", "retention", "hold", "member", "everyone")
        submitted = await self.queue.submit(self["value"], **self.options(*names, "sequence"))
        return {"id": submitted.id, "handle": keep(submitted)}

    def queue_submitted(self) -> Json:
        return {"id": self["task"], "handle": keep(self.queue.submitted(self["task"]))}

    async def queue_call(self) -> Json:
        return await self.queue.typed().call(self["argument"], **self.options("sequence"))

    async def queue_get(self) -> Json:
        info = await self.queue.get()
        counts = fields(info, "ready", "delayed", "blocked", "held", "dead", "consumers")
        return {**counts, "oldest_ms": milliseconds(info.oldest)}

    async def queue_configure(self) -> None:
        await self.queue.configure(halt_on_dead_letter=self["halt_on_dead_letter"])

    async def queue_halted_sequences(self) -> Json:
        return (await self.queue.get()).halted_sequences

    async def queue_consume(self) -> AsyncIterator[Json]:
        async with self.queue.consume(self["count"], member=self["member"]) as consumer:
            async for task in consumer:
                yield {**delivery(task), "value": text(task.value), "handle": keep(task)}

    async def queue_dead_letters(self) -> Json:
        letters = self.queue.dead_letters()
        return [
            {**fields(dead, "id", "attempts", "reason", "sequence"), "value": text(dead.value)}
            async for dead in letters
        ]

    async def queue_waiting_tasks(self) -> Json:
        tasks = self.queue.waiting_tasks()
        return [
            {**fields(task, "id", "attempts", "delayed", "sequence", "blocked"), "value": text(task.value)}
            async for task in tasks
        ]

    async def queue_redrive(self) -> Json:
        return await self.queue.redrive(self["task"] or "all")

    async def queue_purge(self) -> Json:
        return await self.queue.purge(self["task"] or "all")

    async def queue_cancel(self) -> Json:
        return await self.queue.cancel(self["task"])

    async def queue_purge_waiting(self) -> Json:
        return await self.queue.purge_waiting()

    async def queue_set_schedule(self) -> Json:
        names = ("cron", "time_zone", "interval", "missed", "grace", "max_attempts", "priority", "retention", "hold")
        options = self.options(*names, "forbid_overlap")
        return schedule(await self.queue.typed().set_schedule(self["schedule"], self["argument"], **options))

    async def queue_delete_schedule(self) -> Json:
        return await self.queue.delete_schedule(self["schedule"])

    async def queue_schedules(self) -> Json:
        return [schedule(found) async for found in self.queue.schedules()]

    async def submitted_end(self) -> Json:
        return text(await objects[self["handle"]].end())

    async def submitted_ends(self) -> Json:
        ends: dict[int, coterie.MemberEnd] = await objects[self["handle"]].ends()
        return [
            {"member": of, "status": end.status, "reply": text(end.reply), "reason": end.reason}
            for of, end in sorted(ends.items())
        ]

    async def task_start(self) -> None:
        await self.task.start()

    async def task_ack(self) -> None:
        await self.task.ack()

    async def task_reply(self) -> None:
        await self.task.reply(self["value"])

    async def task_fail(self) -> None:
        await self.task.fail(self["reason"])

    async def task_requeue(self) -> None:
        await self.task.requeue(**self.options("delay", "reason"))

    async def task_extend(self) -> Json:
        return milliseconds((await self.task.extend(self.seconds("hold"))).remaining())

    async def worker_run(self) -> None:
        worker = self.group.worker(grace=self.seconds("grace"), **self.options("confirm_timeout"))
        for queue in self["queues"]:

            async def handle(job: coterie.Job[Json], queue: str = queue) -> Json:
                answer = await self.call_back(**delivery(job), value=job.value, queue=queue)
                if (error := answer["error"]) is None:
                    return answer["result"]
                raise (coterie.PermanentError if answer["permanent"] else Panic if answer["panics"] else OSError)(error)

            worker.handle(queue, handle, concurrency=self["count"], retry=self["retry"] and self.policy)
        running = asyncio.create_task(worker.run())
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            worker.stop()
            await running


class Panic(BaseException):
    """What `except Exception` does not catch."""


def failure(error: BaseException) -> Json:
    if isinstance(error, Error):
        return {"code": error.code, "message": error.message, "advice": error.retry}
    return {"code": "foreign", "message": "".join(traceback.format_exception(error)), "advice": "never"}


async def conditional[T](write: Awaitable[T]) -> T:
    if not (result := await write):
        raise Error("revision_mismatch", "")
    return result


def fields(value: object, *names: str) -> dict[str, Json]:
    return {name: getattr(value, name) for name in names}


def text(value: bytes | None) -> str | None:
    return None if value is None else value.decode()


def milliseconds(seconds: float | None) -> int:
    return round((seconds or 0) * 1_000)


def group(info: coterie.GroupInfo) -> Json:
    return {
        **fields(info, "name", "term", "releasing"),
        "leader": info.leader or 0,
        "members": [member(each) for each in info.members],
        "max_members": info.config.max_members,
        "release_timeout_ms": milliseconds(info.config.release_timeout),
    }


def member(info: coterie.MemberInfo) -> Json:
    return {**fields(info, "id", "zone", "candidate"), "metadata": dict(info.metadata)}


def group_change(kind: group_event.Kind) -> Json:
    name = {"kind": type(kind).__name__.lower().removeprefix("new")}
    match kind:
        case group_event.Snapshot(info) | group_event.Resync(info):
            return {**name, "group": group(info)}
        case group_event.Joined(joined) | group_event.Updated(joined):
            return {**name, "member": member(joined)}
        case group_event.Connection(state):
            return {**name, "state": state.name.lower()}
        case _:
            return name | fields(
                kind, *(field for field in ("member", "leader", "term", "reason") if hasattr(kind, field))
            )


def ownership(shard: coterie.Shard) -> dict[str, Json]:
    return {**fields(shard, "index", "token"), "fence": keep(shard.fence()), "handle": keep(shard)}


def shards(found: coterie.Shards) -> Json:
    return {
        **fields(found, "count", "whole"),
        "rebalance_delay_ms": milliseconds(found.rebalance_delay),
        "owners": list(map(shard_owner, found.owners)),
    }


def shard_owner(owner: coterie.ShardOwner) -> Json:
    member, metadata = (owner.member.id, owner.member.metadata) if owner.member else (0, {})
    return {**fields(owner, "shard", "token", "releasing"), "member": member, "metadata": metadata}


def entry(found: coterie.Entry) -> Json:
    return {"key": found.key, "value": text(found.value), "revision": found.revision}


def map_change(kind: map_event.Kind) -> Json:
    match kind:
        case map_event.Snapshot(part) | map_event.Resync(part):
            return {"kind": "entries", "entries": list(map(entry, part.entries)), **fields(part, "first", "last")}
        case map_event.Put(put):
            return {"kind": "put", "entry": entry(put)}
        case map_event.Deleted(key, expired):
            return {"kind": "deleted", "key": key, "expired": expired}
        case map_event.Dropped():
            return {"kind": "dropped"}
        case map_event.Connection(state):
            return {"kind": "connection", "state": state.name.lower()}


def condition(part: Json) -> Condition:
    match part["kind"]:
        case "absent":
            return Condition.absent(part["key"])
        case "present":
            return Condition.present(part["key"])
        case "value":
            return Condition.value(part["key"], part["value"])
        case _:
            return Condition.revision(part["key"], part["if_revision"])


def change(part: Json) -> Change:
    match part["kind"]:
        case "put":
            return Change.put(part["key"], part["value"])
        case "add":
            return Change.add(part["key"], part["by"], min=part.get("min"), max=part.get("max"))
        case _:
            return Change.delete(part["key"])


def lock(name: str, info: coterie.LockInfo) -> Json:
    return {"name": name, "token": info.token or 0, **fields(info, "waiting", "shares", "permits")}


def delivery(task: coterie.Task | coterie.Job[Json]) -> dict[str, Json]:
    counts = fields(task, "id", "attempt", "attempts_used", "max_attempts", "schedule", "sequence", "sequence_token")
    return {**counts, "due_ms": milliseconds(task.due), "fence": keep(task.fence())}


def schedule(found: coterie.Schedule) -> Json:
    times = fields(found, "interval", "grace", "retention", "hold", "next_due", "last_due")
    return {
        **fields(found, "name", "cron", "time_zone", "missed", "max_attempts", "priority"),
        **{f"{name}_ms": milliseconds(seconds) for name, seconds in times.items()},
        "last_task": found.last_task or 0,
    }


async def main() -> None:
    logging.basicConfig()
    lines = asyncio.StreamReader(limit=LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)

    async for line in lines:
        call = Call(json.loads(line))
        if call["call"] != "cancel":
            tasks[call["id"]] = asyncio.create_task(call.run())
            tasks[call["id"]].add_done_callback(call.respond)
        elif task := tasks.get(call["id"]):
            task.cancel()


if __name__ == "__main__":
    asyncio.run(main())
