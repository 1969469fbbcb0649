"""One life of an application: an SDK's driver, and the workloads that run on it. Its sleeps set the pace of the load.

Both tenants use the same names, so the checks of one tenant fail if the other reaches its data.
"""

from __future__ import annotations

import asyncio
import itertools
import math
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any
from uuid import uuid4

from checks import REJECTIONS
from journal import Journal
from protocol import Call, Driver, Failure
from sdk import Client, Fence, Guard, ShardCallback

TIMEOUT_MS = 10_000
SHARDS, SHARDS_EACH = 10, 2
TERM_SECONDS, BEAT_SECONDS = 5, 0.2
"""How long a leader stays, and its pause between two writes."""
BALLAST = "x" * 16_384
"""Ten workers fill a segment of the log with it in less than two minutes."""
BURST = 1_000
TASK_NUMBERS = itertools.count()
"""No two tasks have the same number, so a reply that reaches the wrong sequence shows."""


@dataclass
class Tenant:
    name: str
    increments: int = 0
    """Those of the tenant's counter that were sent and not rejected."""
    revision: int = 0
    """That of the write that was acknowledged last."""


@dataclass(frozen=True)
class Claim:
    name: str
    token: int
    fence: Fence
    is_held: Callable[[], Awaitable[bool]]


class Worker:
    def __init__(self, pod: str, tenant: Tenant, endpoint: str, client: Client, journal: Journal) -> None:
        self.driver: Driver = client.driver
        self.progress: dict[str, float] = {}
        """For each activity and each claim, when its latest successful call was sent."""
        self.claims: list[str] = []
        self._pod, self._tenant, self._endpoint, self._client = pod, tenant, endpoint, client
        self._record = partial(journal.record, pod=pod, tenant=tenant.name)
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_stopping = False
        self._watch_position, self._watched = "", 0

        pauses = {self._lead: 0.2, self._keep_lock: 0.2, self._contend: 1, self._own_shards: 1, self._count: 1}
        pauses |= {self._watch: 1, self._produce: 2, self._consume: 1, self._churn: 3}
        for workload, pause in pauses.items():
            self._spawn(self._repeat(workload, pause))

    def stalled(self, since: float) -> list[str]:
        """Returns what has not succeeded since that time."""
        shards = [claim for claim in self.claims if claim.startswith("shard")]
        activities = [f"lock-{self._pod}", "contended", "count", "watch", "produce", "consume", "churn", *shards]
        stalled = [activity for activity in activities if self.progress.get(activity, 0) < since]
        return stalled if len(shards) == SHARDS_EACH else [*stalled, f"owns {len(shards)} shards"]

    async def stop(self, *, gracefully: bool) -> None:
        self._is_stopping = True
        if not gracefully:
            await self.driver.kill()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

        if gracefully:
            # The reset would complete the waiting tasks without a reply. The SDK has to hand them back instead.
            self.driver.callbacks.clear()
            await self.driver.reset()
            await self.driver.kill()

    async def burst(self) -> None:
        """Sends many requests at once: first for the lock that this worker holds, and then increments."""

        async def outcome(call: Call[Any]) -> str:
            try:
                await call
            except Failure as failure:
                return failure.code
            return "ok"

        requests: dict[str, Callable[[], Call[Any]]] = {
            "lock_held": partial(self._client.lock(f"lock-{self._pod}").acquire, wait_ms=1_000),
            "ok": partial(self._client.map("bursts").counter(self._pod).add, 1),
        }
        for expected, request in requests.items():
            outcomes = await asyncio.gather(*(outcome(request()) for _ in range(BURST)))
            self._record("burst", expected=expected, outcomes=Counter(outcomes))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._tasks.remove)

    async def _repeat(self, workload: Callable[[], Awaitable[None]], pause: float) -> None:
        while self.driver.is_running and not self._is_stopping:
            with self._recording_errors(workload.__name__.lstrip("_")):
                await workload()
            await asyncio.sleep(pause)

    @contextmanager
    def _recording_errors(self, activity: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if self._is_stopping:
                raise asyncio.CancelledError from error
            code = error.code if isinstance(error, Failure) else type(error).__name__
            self._record("error", activity=activity, code=code, message=str(error))

    @contextmanager
    def _forgetting(self, *handles: int) -> Iterator[None]:
        try:
            yield
        finally:
            # The calls of a cancelled workload may still use the handles.
            if not self._is_stopping:
                self.driver.forget(*handles)

    # Claims.

    async def _hold(self, claim: Claim, *, pause: float, seconds: float = math.inf) -> None:
        """Writes under the claim's fence for so long, or until the claim is lost."""
        record = partial(self._record, claim=claim.name, token=claim.token)
        record("grant")
        self.claims.append(claim.name)
        end = time.monotonic() + seconds
        try:
            while (sent := time.monotonic()) < end:
                if not await claim.is_held():
                    record("loss")
                    return
                record("held", sent=sent)
                with self._recording_errors(claim.name):
                    await self._write(claim)
                    self.progress[claim.name] = sent
                await asyncio.sleep(pause)
        finally:
            self.claims.remove(claim.name)

    async def _write(self, claim: Claim) -> None:
        """The sums give the order in which the map has accepted the writes."""
        total = await self._client.map(f"of-{claim.name}").fenced(claim.fence).counter("writes").add(1)
        self._record("write", claim=claim.name, token=claim.token, sum=total)

    async def _lead(self) -> None:
        member = await self._client.group("leaders").join()
        leading = member.lead()

        async def leads(term: int) -> bool:
            return await member.guard() == term

        with self._forgetting(member["handle"]):
            try:
                work = await anext(aiter(leading))
                fence = await member.fence() or 0
                with self._forgetting(work["callback"], fence):
                    claim = Claim("leader", work["term"], fence, partial(leads, work["term"]))
                    await self._hold(claim, pause=BEAT_SECONDS, seconds=TERM_SECONDS)
            finally:
                with suppress(Failure):
                    await leading.cancel()
                await member.leave()

    async def _hold_lock(self, name: str, guard: Guard, *, pause: float, seconds: float = math.inf) -> Claim:
        claim = Claim(name, guard["token"], guard["fence"], guard.is_held)
        try:
            await self._hold(claim, pause=pause, seconds=seconds)
        finally:
            await guard.release()
        return claim

    async def _keep_lock(self) -> None:
        guard = await self._client.lock(name := f"lock-{self._pod}").acquire()
        with self._forgetting(guard["handle"], guard["fence"]):
            await self._hold_lock(name, guard, pause=1)

    async def _contend(self) -> None:
        guard = await self._client.lock("contended").acquire()
        with self._forgetting(guard["handle"], guard["fence"]):
            claim = await self._hold_lock("contended", guard, pause=0.3, seconds=0.5)

            # Plays a holder that wakes too late. Mostly, its successor has written by then.
            await asyncio.sleep(0.5)
            try:
                await self._write(claim)
            except Failure as failure:
                if failure.code != "stale_term":
                    raise
                self._record("fenced")

    async def _own_shards(self) -> None:
        async def own(shard: ShardCallback) -> None:
            name = f"shard-{shard['index']}"
            with self._recording_errors(name), self._forgetting(shard["handle"], shard["fence"], shard["callback"]):
                await self._hold(Claim(name, shard["token"], shard["fence"], shard.is_held), pause=1)
                await shard.cancelled()

        async for shard in self._client.group("owners").own_shards(SHARDS, rebalance_delay_ms=1_000):
            self._spawn(own(shard))

    # Data.

    async def _count(self) -> None:
        sent = time.monotonic()
        self._tenant.increments += 1
        try:
            total = await self._client.map("counter").counter("sum").add(1)
        except Failure as failure:
            self._tenant.increments -= failure.code in REJECTIONS
            raise
        self._record("increment", sent=sent, sum=total, possible=self._tenant.increments)

        self._tenant.revision = await self._client.map("ballast").put(self._pod, BALLAST)
        self.progress["count"] = sent

    async def _watch(self) -> None:
        """Follows the counter for 50 events. The next watch resumes there."""
        watch, seen = self._client.map("counter").watch(after=self._watch_position), itertools.count(1)
        async for changes in watch:
            for change in changes:
                self._watch_position = change["position"] or self._watch_position
                if change["kind"] == "put":
                    previous, self._watched = self._watched, int(change["entry"]["value"])
                    self._record("watched", previous=previous, sum=self._watched)
                    self.progress["watch"] = time.monotonic()
                elif change["kind"] == "entries" and change["entries"]:
                    self._watched = int(change["entries"][0]["value"])
            if next(seen) == 50:
                await watch.stop()
                return

    async def _produce(self) -> None:
        """Submits a new sequence, and waits for its replies."""
        sent, sequence, tasks = time.monotonic(), uuid4().hex, {}
        queue = self._client.group("owners").queue()
        with self._recording_errors("produce"):
            for number in itertools.islice(TASK_NUMBERS, 3):
                task = await queue.submit(str(number), sequence=sequence, complete_when="replied", max_attempts=100)
                self._record("accepted", sequence=sequence, number=number)
                tasks[number] = task

        for number, task in tasks.items():
            with self._recording_errors("produce"), self._forgetting(task["handle"]):
                self._record("reply", number=number, reply=await task.end())
                self.progress["produce"] = sent

    async def _consume(self) -> None:
        async for task in self._client.group("owners").work(concurrency=2, grace_ms=1_000):
            self._record("delivery", sequence=task["sequence"], number=task["value"], token=task["sequence_token"])
            with self._recording_errors("consume"), self._forgetting(task["callback"], task["fence"]):
                await task.returns(task["value"])
                self.progress["consume"] = time.monotonic()

    async def _churn(self) -> None:
        """Uses a new connection, group, lock and map, and leaves none of them behind."""
        sent, name = time.monotonic(), f"churn-{uuid4().hex}"
        client = await Client.connect(self.driver, self._endpoint, TIMEOUT_MS)
        with self._forgetting(client.names["client"]):
            try:
                member = await client.group(name).join()
                with self._forgetting(member["handle"]):
                    await member.leave()
                await client.group(name).delete()

                guard = await client.lock(name).acquire()
                with self._forgetting(guard["handle"], guard["fence"]):
                    await guard.release()

                entries = client.map(f"of-{name}")
                await entries.put("key", if_revision=await entries.put("key", if_revision=0), ephemeral=True)
                await entries.drop()
                await client.map("expiring").put(name, ttl_ms=5_000)
            finally:
                await client.close()
        self.progress["churn"] = sent
