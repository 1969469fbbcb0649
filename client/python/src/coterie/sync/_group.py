"""Groups, memberships and leadership."""

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from types import TracebackType
from typing import Self

import coterie as aio
from coterie.group_event import Event
from coterie.sync import _loop
from coterie.sync._call import ThreadPool, check_plain, in_caller, run, run_cleanup, run_to_its_end
from coterie.sync._message import Message, Messages
from coterie.sync._queue import Queue
from coterie.sync._worker import Worker
from coterie.sync._wrap import Field, Handle, Owned, StreamIterator, Wrapper, block, blocking, cleanup, direct, handle


class Member(Owned[aio.Member]):
    """A membership in a group; see `coterie.Member`. The SDK's thread keeps it, whatever the member's threads do."""

    id = Field[aio.MemberId]()
    info = Field[aio.MemberInfo]()
    leadership = Field[aio.Leadership]()
    session = Field[aio.SessionState]()
    suspension = Field[str]()
    fence = direct(aio.Member.fence)
    elected = blocking(aio.Member.elected)
    release = cleanup(aio.Member.release)
    set_metadata = blocking(aio.Member.set_metadata)
    ended = blocking(aio.Member.ended)
    leave = cleanup(aio.Member.leave)

    def guard(self) -> aio.Term | None:
        """Returns the term if this member may act as leader at this moment; see `coterie.Member.guard`."""
        return self._inner.guard() if self._is_own() else None

    def lead[T](self, work: Callable[[aio.Term], T]) -> T:
        """Runs `work(term)` in this thread while this member leads, and returns its result; see `coterie.Member.lead`.

        A thread cannot be stopped from outside. When leadership ends, the blocking calls of `work` raise `Cancelled`,
        and `is_cancelled` returns true. So pause with `coterie.sync.sleep`, and check `guard` before each act.
        """
        check_plain("work", work)
        member = self._unwrap()
        return run(lambda: member.lead(lambda term: in_caller(lambda: work(term))))


class Watch(StreamIterator[aio.Watch, Event]):
    """An iterator over a group's events; see `coterie.Watch`."""


class ShardWatch(StreamIterator[aio.ShardWatch, aio.Shards]):
    """An iterator over the owners of shards; see `coterie.ShardWatch`."""


class Barrier(Wrapper[aio.Barrier]):
    """A handle that waits until a group has enough members; see `coterie.Barrier`."""

    count = Field[int]()
    enter = block(aio.Barrier.enter, Member)
    wait = blocking(aio.Barrier.wait)


class Subscription(Owned[aio.Subscription]):
    """The registration of a callback, returned by `Group.on_leader`. The end of a `with` block stops it."""

    def stop(self) -> None:
        """Stops the calls, and cancels one that is running. The callback may call this too."""
        if self._is_own() and _loop.is_usable():
            run_cleanup(lambda: _stop(self._inner))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


async def _stop(subscription: aio.Subscription) -> None:
    subscription.stop()


class Group(Handle[aio.Group]):
    """A handle to a group: a set of members with at most one leader; see `coterie.Group`."""

    create = blocking(aio.Group.create)
    get = blocking(aio.Group.get)
    members = blocking(aio.Group.members)
    terms = blocking(aio.Group.terms)
    configure = blocking(aio.Group.configure)
    delete = blocking(aio.Group.delete)
    step_down = blocking(aio.Group.step_down)
    promote = blocking(aio.Group.promote)
    evict = blocking(aio.Group.evict)
    set_candidate = blocking(aio.Group.set_candidate)
    set_metadata = blocking(aio.Group.set_metadata)
    join = block(aio.Group.join, Member)
    watch = handle(aio.Group.watch, Watch)
    shards = blocking(aio.Group.shards)
    owner = blocking(aio.Group.owner)
    watch_shards = handle(aio.Group.watch_shards, ShardWatch)
    queue = handle(aio.Group.queue, Queue)
    messages = handle(aio.Group.messages, Messages)
    barrier = handle(aio.Group.barrier, Barrier)
    worker = handle(aio.Group.worker, Worker)

    def lead[T](
        self,
        work: Callable[[aio.Term], T],
        metadata: Mapping[str, str] | None = None,
        *,
        zone: str = "",
        confirm_timeout: float | None = None,
    ) -> T:
        """Joins, and runs `work(term)` in this thread as `Member.lead` does; see `coterie.Group.lead`."""
        check_plain("work", work)
        lead = partial(self._unwrap().lead, metadata=metadata, zone=zone, confirm_timeout=confirm_timeout)
        return run(lambda: lead(lambda term: in_caller(lambda: work(term))))

    def own_shards(  # noqa: PLR0913
        self,
        count: int,
        work: Callable[[aio.Shard], object],
        *,
        max_shards: int | None = None,
        rebalance_delay: float | None = None,
        metadata: Mapping[str, str] | None = None,
        receivers: Mapping[str, Callable[[aio.Shard, Message], object]] | None = None,
        wait_for_ready: bool = False,
        confirm_timeout: float | None = None,
    ) -> None:
        """Runs `work(shard)` in a thread for each owned shard; see `coterie.Group.own_shards`.

        In cancelled work, blocking calls raise `Cancelled`, so write a last checkpoint inside `with shield():`. Ctrl-C,
        an exception from a signal handler and `Client.close` stop this call gracefully.
        """
        check_plain("work", work)
        for handler in (receivers or {}).values():
            check_plain("receivers", handler)

        async def run_work(shard: aio.Shard) -> None:
            await pool.run(partial(work, shard), reports_late_errors=True)

        async def run_handler(handler: Callable[..., object], shard: aio.Shard, message: aio.Message) -> None:
            await pool.run(partial(handler, shard, Message(message)))

        own = partial(
            self._inner.own_shards,
            count,
            run_work,
            max_shards=max_shards,
            rebalance_delay=rebalance_delay,
            metadata=metadata,
            receivers={name: partial(run_handler, handler) for name, handler in (receivers or {}).items()},
            wait_for_ready=wait_for_ready,
            confirm_timeout=confirm_timeout,
        )
        with closing(ThreadPool(f"coterie-{self.name}", 1, grows=True)) as pool:
            run_to_its_end(own)

    def on_leader(self, callback: Callable[[aio.MemberId | None, aio.Term], object]) -> Subscription:
        """Calls `callback(leader, term)` in another thread at each change; see `coterie.Group.on_leader`."""
        check_plain("callback", callback)
        pool = ThreadPool(f"coterie-{self.name}", 1)

        async def subscribe() -> aio.Subscription:
            subscription = self._inner.on_leader(lambda leader, term: pool.run(lambda: callback(leader, term)))
            subscription._task.add_done_callback(lambda _: pool.close())
            return subscription

        try:
            return Subscription(run(subscribe, undo=_stop))
        except BaseException:
            pool.close()
            raise
