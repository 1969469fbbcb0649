"""A group membership, and the guard for work that only the leader may do.

    join stream ── self, session ──▶ ┐
                                     ├ leadership, session ──▶ guard(), lead()
    Self call ─── valid for n ms ──▶ ┘

Leadership is valid from *before* the Self call that confirmed it. A pushed state may have waited in a buffer while this
process was paused, so a push never grants leadership: it only triggers a Self call.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from contextvars import copy_context
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from coterie._clock import now
from coterie._connection import Connection
from coterie._error import Error, inherited
from coterie._map import Fence
from coterie._stream import Stream
from coterie._traces import create_untraced_task
from coterie._types import MemberId, MemberInfo, SessionState, Term, member_from_wire, session_state
from coterie.v1 import coterie_pb2 as v1

T = TypeVar("T")

FOLLOWER_INTERVAL = 2.0
"""How often a follower checks its session, in seconds."""
LEADER_INTERVAL_MAX = 1.0
"""A leader confirms its leadership three times per validity period, and at least this often."""
RETRY_DELAY = 0.25
"""The delay before a failed Self call is retried."""
CALL_TIMEOUT = 1.0
"""The timeout of a Self call or a leave."""
FAILED_JOIN_PAUSE = 1.0
"""Seconds that `Group.lead` and `Group.own_shards` wait after a failed join."""

log = logging.getLogger("coterie")


@dataclass(frozen=True, slots=True)
class Leadership:
    """A member's leadership state."""

    leads: bool
    """Whether the member leads. Check `Member.guard` immediately before you act."""
    term: Term
    """The term in which the member leads, or else the latest term that it knows."""
    valid_until: float
    """The time until which `leads` holds without another confirmation, on this package's monotonic clock."""
    releasing: bool
    """Whether the member was asked to release leadership.

    Stop acting as leader, then call `Member.release`. `Member.lead` does both for you.
    """


class Member:
    """A membership in a group, returned by `Group.join`."""

    def __init__(self, connection: Connection, asked: v1.JoinRequest, stream: Stream[v1.JoinStreamResponse]) -> None:
        self._connection = connection
        self._group = asked.group
        self._partition_group = asked.partition_group
        self._stream = stream
        self._leadership = Leadership(leads=False, term=Term(0), valid_until=now(), releasing=False)
        self._session = SessionState.LIVE
        # The highest released term. The member must not act in it, even if the sidecar still reports it as leader.
        self._released = 0
        self._failed_guards = 0
        self._changed = asyncio.Event()
        self._query_now = asyncio.Event()
        self._shards_changed = asyncio.Event()
        self._expiry: asyncio.TimerHandle | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self.info: MemberInfo
        """The member's details at the time of the join."""

    @classmethod
    async def join(cls, connection: Connection, message: v1.JoinRequest) -> Member:
        """Joins, and keeps the membership until `leave`. Applications use `Group.join`."""

        async def attempt(left: float) -> tuple[Stream[v1.JoinStreamResponse], v1.JoinResponse]:
            with connection.span("Groups/JoinStream") as span:
                # A join ends with its stream, so retrying after a closed stream cannot leave a second member.
                stream = connection.open("Groups/JoinStream", message, v1.JoinStreamResponse, within=left, span=span)
                try:
                    async with asyncio.timeout(left):
                        first = await stream.next()
                except TimeoutError:
                    stream.close()
                    raise stream.timed_out() from None
                except BaseException:
                    stream.close()
                    raise
                if first is None:
                    raise Error("disconnected", "the stream ended before the join", "later")
            return stream, first.joined

        stream, joined = await connection.persist(attempt)
        member = cls(connection, message, stream)
        member.info = member_from_wire(joined.member)
        member._leadership = replace(member._leadership, term=Term(joined.group.term))
        member._tasks = [
            create_untraced_task(connection.tracer, member._listen()),
            create_untraced_task(connection.tracer, member._poll_self()),
        ]
        return member

    @property
    def id(self) -> MemberId:
        """The member's ID."""
        return self.info.id

    @property
    def leadership(self) -> Leadership:
        """The latest known leadership state."""
        return self._leadership

    @property
    def session(self) -> SessionState:
        """The state of the session. `LOST` means that the membership has ended."""
        return self._session

    def guard(self) -> Term | None:
        """Returns the term if this member may act as leader at this moment. Check it immediately before you act.

        While this returns a term, no other member becomes leader, provided that clocks run at about the same rate. If
        your process is paused *after* the check, only the term protects the resource, so use it as a fencing token.
        """
        term = self._valid_term()
        if term is None:
            self._failed_guards += 1
        return term

    def _valid_term(self) -> Term | None:
        if not self._stream.call.is_open():
            return None
        current = self._leadership
        return current.term if current.leads and current.term > self._released and now() < current.valid_until else None

    def fence(self) -> Fence:
        """Returns the fence of this member's term, for `Map.fenced`. Fails with `not_leader` unless it leads."""
        term = self.guard()
        if term is None:
            message = f"this member does not lead {self._group!r}: call fence() inside lead() or after elected()"
            raise Error("not_leader", message, "later")
        return Fence(group=self._group, partition_group=self._partition_group, token=term)

    async def elected(self) -> Term:
        """Waits until this member leads, and returns the term. Fails with `member_unknown` if the membership ends."""
        self._check_process()
        while True:
            if self._session is SessionState.LOST:
                raise Error("member_unknown", "the membership has ended; join again")
            term = self._valid_term()
            if term is not None and not self._leadership.releasing:
                return term
            await self._changed.wait()

    async def lead(self, work: Callable[[Term], Coroutine[Any, Any, T]]) -> T:
        """Runs `work(term)` while this member leads, and returns its result or raises its exception.

        If leadership is lost or the member is asked to release it, `work` is cancelled and its outcome is discarded.
        Leadership is released after `work` has stopped, so that the next member can lead. When this member is elected
        again, `work` restarts with a higher term. The same holds for work that ends because `guard` or `fence` failed.

        Fails with `member_unknown` if the membership has ended. `Group.lead` joins again instead.
        """
        while True:
            term = await self.elected()
            if self._connection.work.is_closing:
                await self.ended()
                continue

            failed_guards = self._failed_guards
            working = self._connection.work.start(work(term), copy_context())
            ending = asyncio.create_task(self._leadership_ended(term))
            try:
                await asyncio.wait((working.task, ending), return_when=asyncio.FIRST_COMPLETED)
                # The work may notice the end before it can be cancelled. Work that has only blocked the event loop
                # beyond its validity has finished, and would never do so if it ran again.
                noticed_the_end = self._failed_guards != failed_guards
                returned = working.task.done() and not working.is_cancelled and not noticed_the_end
            finally:
                ending.cancel()
                working.cancel()
                await self._connection.shield(self._release_after(working.task, term))

            if returned:
                return working.task.result()
            _report_discarded(working.task)

    async def _release_after(self, working: asyncio.Task[T], term: Term) -> None:
        await asyncio.wait((working,))
        if self._session is not SessionState.LOST:
            # If this fails, `_on_report` retries it until the membership ends.
            with suppress(Error):
                await self.release(term)

    async def release(self, term: Term) -> None:
        """Releases the leadership of `term`. From this call on, `guard` never returns that term.

        The member stays in the group and moves to the end of the election order. A term that has not begun is ignored.
        """
        self._check_process()
        if term > self._leadership.term:
            read = v1.GetGroupRequest(group=self._group, partition_group=self._partition_group)
            if term > (await self._connection.read("Groups/Get", read, v1.Group)).term:
                return

        self._released = max(self._released, term)
        self._set(self._leadership)
        message = v1.ReleaseRequest(group=self._group, partition_group=self._partition_group, term=term)
        await self._connection.write("Groups/Release", message, v1.Group)

    async def ended(self) -> None:
        """Waits until the membership has ended."""
        self._check_process()
        while self._session is not SessionState.LOST:
            await self._changed.wait()

    async def leave(self) -> None:
        """Leaves the group. The end of the `Group.join` block does this for you."""
        if self._stream.call.is_inherited():
            return
        lost = self._session is SessionState.LOST
        self._end()
        while self._tasks:
            self._tasks.pop().cancel()
        # If the call fails or is cancelled, the membership ends with the stream.
        with closing(self._stream), suppress(Error):
            if not lost:
                message = v1.LeaveRequest(group=self._group, partition_group=self._partition_group, member=self.id)
                await self._connection.write("Groups/Leave", message, v1.LeaveResponse, within=CALL_TIMEOUT)

    def _check_process(self) -> None:
        if self._stream.call.is_inherited():
            raise inherited("membership")

    async def _leadership_ended(self, term: Term) -> None:
        while self._leadership.leads and self._leadership.term == term and not self._leadership.releasing:
            await self._changed.wait()

    async def _listen(self) -> None:
        """Reads the stream that keeps the membership alive."""
        try:
            with suppress(Error):
                while (response := await self._stream.next()) is not None:
                    match response.WhichOneof("kind"):
                        case "self":
                            self._on_push(response.self)
                        case "owned_shards":
                            self._shards_changed.set()
                        case "session":
                            state = session_state(response.session)
                            if state is SessionState.LOST:
                                break
                            self._set_session(state)
        finally:
            self._end()

    async def _poll_self(self) -> None:
        """Asks the sidecar repeatedly whether this member leads, and for how long."""
        while self._session is not SessionState.LOST:
            self._query_now.clear()
            sent_at = now()
            message = v1.SelfRequest(group=self._group, partition_group=self._partition_group, member=self.id)
            delay = RETRY_DELAY
            try:
                response = await self._connection.read("Groups/Self", message, v1.SelfResponse, within=CALL_TIMEOUT)
            except Error:
                self._set_session(SessionState.SUSPENDED)
            else:
                if self._query_now.is_set():
                    # This response may be older than a push that arrived in the meantime.
                    continue
                # If the member is missing here, the join stream reports its end.
                for state in response.members:
                    if state.member == self.id:
                        delay = await self._on_report(sent_at, state)
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self._query_now.wait()

    async def _on_report(self, sent_at: float, state: v1.SelfState) -> float:
        """Applies the result of a Self call, and returns the seconds until the next call."""
        session = session_state(state.session)
        if session is SessionState.LOST:
            self._end()
            return RETRY_DELAY
        self._set_session(session)
        granted = state.valid_ms / 1_000
        valid_until = sent_at + granted
        leads = state.leads and now() < valid_until
        self._set(Leadership(leads, Term(state.term), valid_until, state.releasing))
        if leads and state.term <= self._released:
            with suppress(Error):
                await self.release(Term(state.term))
        return confirmation_interval(granted) if leads else FOLLOWER_INTERVAL

    def _on_push(self, state: v1.SelfState) -> None:
        """Applies a pushed state. A push can end leadership at once, but only a Self call can start or extend it."""
        current = self._leadership
        same = current.leads and state.leads and current.term == state.term
        term = Term(state.term) if same or not state.leads else current.term
        self._set(Leadership(same, term, current.valid_until, state.releasing))
        self._query_now.set()

    def _set_session(self, state: SessionState) -> None:
        if self._session not in (state, SessionState.LOST):
            self._session = state
            self._notify()

    def _end(self) -> None:
        """Marks the membership as ended."""
        self._set(replace(self._leadership, leads=False))
        self._set_session(SessionState.LOST)

    def _set(self, new: Leadership) -> None:
        leads = new.leads and new.term > self._released
        new = replace(new, leads=leads, releasing=new.releasing and leads)
        old, self._leadership = self._leadership, new
        if self._expiry is not None:
            self._expiry.cancel()
            self._expiry = None
        if new.leads:
            left = max(new.valid_until - now(), 0)
            self._expiry = asyncio.get_running_loop().call_later(left, self._expire)
        # A later deadline wakes waiters only if the previous one had already passed.
        if replace(new, valid_until=old.valid_until) != old or old.valid_until <= now():
            self._notify()

    def _expire(self) -> None:
        """Ends a leadership that was not confirmed in time."""
        if self._leadership.valid_until <= now():
            self._set(replace(self._leadership, leads=False))
        else:
            self._set(self._leadership)

    def _notify(self) -> None:
        """Wakes all tasks that wait for a change."""
        self._changed.set()
        self._changed = asyncio.Event()


def confirmation_interval(granted: float) -> float:
    """Returns the seconds until a validity of this length is confirmed again."""
    return min(max(granted / 3, RETRY_DELAY), LEADER_INTERVAL_MAX)


async def pause_after_failed_join(group: str, error: Error) -> None:
    """Waits until the next join is due. Raises the error if another join cannot help."""
    if error.retry == "never" and error.code not in ("partition_group_unknown", "member_unknown", "group_unknown"):
        raise error
    log.warning("join of %r failed, retrying: %s", group, error)
    await asyncio.sleep(FAILED_JOIN_PAUSE)


def _report_discarded(working: asyncio.Task[T]) -> None:
    """Logs the exception of work whose leadership has ended, unless it only says that."""
    error = None if working.cancelled() else working.exception()
    if error is not None and not (isinstance(error, Error) and error.code == "not_leader"):
        log.warning("leader's work failed after its leadership ended", exc_info=error)
