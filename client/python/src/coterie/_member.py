"""A group membership, and the guard for work that only the leader may do.

    join stream ── self, session ──▶ ┐
                                     ├ leadership, session ──▶ guard(), lead()
    Self call ─── valid for n ms ──▶ ┘

Leadership is valid from *before* the Self call that confirmed it. A pushed state may have waited in a buffer while this
process was paused, so a push never grants leadership: it only triggers a Self call.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Literal

from coterie._clock import now
from coterie._connection import Connection
from coterie._error import Error, inherited
from coterie._fence import Fence
from coterie._group_pages import FIRST_PAGE
from coterie._handle import Handle
from coterie._log import log, quoted
from coterie._monitor import (
    CALL_TIMEOUT,
    CONFIRM_INTERVAL_MAX,
    ENDED_BY_SIDECAR,
    NO_QUORUM,
    RELEASE_TIMED_OUT,
    RETRY_DELAY,
    Monitor,
    confirmation_interval,
)
from coterie._run import Run, all_returned
from coterie._stream import Stream
from coterie._tasks import Changes
from coterie._traces import create_untraced_task
from coterie._types import (
    MemberId,
    MemberInfo,
    SessionState,
    Term,
    condition_to_wire,
    confirm_timeout_to_wire,
    member_from_wire,
    session_state,
)
from coterie.v1 import coterie_pb2 as v1

FOLLOWER_INTERVAL = 2.0
"""How often a follower checks its session, in seconds."""
FAILED_JOIN_PAUSE = 1.0
"""Seconds that `Group.lead` and `Group.own_shards` wait after a failed join."""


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
        self._suspension = ""
        self._runs: dict[Run[Any], Term] = {}
        """The work that has not returned, also that of an earlier membership."""
        self._changes = Changes()
        self._monitor = Monitor(lambda: self._set(replace(self._leadership, leads=False), NO_QUORUM))
        self._on_shards_changed: Callable[[], None] = lambda: None
        self._tasks: list[asyncio.Task[None]] = []
        self.info: MemberInfo
        """The member's details at the time of the join, or of its last `set_metadata`."""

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
            create_untraced_task(connection.tracer, member._monitor.run(member._confirm)),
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

    @property
    def suspension(self) -> str:
        """Why the member is suspended, and so no candidate; empty if it is not."""
        return self._suspension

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
        if (term := await self._next_term()) is None:
            raise _membership_ended()
        return term

    async def _next_term(self) -> Term | None:
        await self._changes.until(lambda: self._has_ended() or (self._valid_term() and not self._leadership.releasing))
        return None if self._has_ended() else self._leadership.term

    async def lead[T](self, work: Callable[[Term], Coroutine[Any, Any, T]]) -> T:
        """Runs `work(term)` while this member leads, and returns its result or raises its exception.

        If leadership is lost or the member is asked to release it, `work` is cancelled and its outcome is discarded.
        Leadership is released after `work` has stopped, so that the next member can lead. When this member is elected
        again, `work` restarts with a higher term. The same holds for work that ends because `guard` or `fence` failed.
        While cancelled work does not return, the member is suspended.

        Fails with `member_unknown` if the membership has ended. `Group.lead` joins again instead.
        """
        self._check_process()
        runs: dict[Run[T], Term] = {}
        if finished := await self._lead(work, runs):
            return finished.result()
        await all_returned(runs)
        raise _membership_ended()

    async def _lead[T](self, work: Callable[[Term], Awaitable[T]], runs: dict[Run[T], Term]) -> Run[T] | None:
        """Returns the run that has finished the work, or `None` if the membership ends. A hung run stays in `runs`."""
        for hung, hung_term in tuple(runs.items()):
            self._adopt(hung, hung_term)
        await self._changes.until(lambda: not runs or self._has_ended())

        while term := await self._next_term():
            if self._connection.work.is_closing:
                await self.ended()
            elif finished := await self._run_term(work, term, runs):
                return finished
        return None

    async def _run_term[T](
        self, work: Callable[[Term], Awaitable[T]], term: Term, runs: dict[Run[T], Term]
    ) -> Run[T] | None:
        failed_guards = self._failed_guards
        run = Run(partial(work, term), log_fields=f"group={quoted(self._group)} term={term}")
        runs[run] = term
        run.task.add_done_callback(lambda _: runs.pop(run))
        self._connection.work.add(run)
        self._adopt(run, term)

        try:
            await self._changes.until(
                lambda: run.task.done() or self._valid_term() != term or self._leadership.releasing
            )
            self._monitor.check()
            # The work may notice the end before it can be cancelled. Work that has only blocked the event loop
            # beyond its validity has finished, and would never do so if it ran again.
            noticed_the_end = self._failed_guards != failed_guards
        finally:
            run.cancel()
            await self._connection.shield(self._release_after(run, term))

        if run.is_cancelled or noticed_the_end:
            run.task.add_done_callback(lambda _: _report_discarded(run))
            return None
        return run

    def _adopt[T](self, run: Run[T], term: Term) -> None:
        """Tells the sidecar at once when the run hangs, and when it returns."""

        def on_change() -> None:
            if run.task.done():
                self._runs.pop(run, None)
            if run.is_cancelled:
                self._monitor.call_now.set()
            self._changes.notify()

        self._runs[run] = term
        run.on_change = on_change
        on_change()

    async def _release_after[T](self, run: Run[T], term: Term) -> None:
        await self._changes.until(lambda: run.task.done() or (run.is_hung and self._has_ended()))
        if not self._has_ended():
            # If this fails, `_on_report` retries it until the membership ends.
            with suppress(Error):
                await self.release(term)

    async def release(self, term: Term) -> None:
        """Releases the leadership of `term`. From this call on, `guard` never returns that term.

        The member stays in the group and moves to the end of the election order. A term that has not begun is ignored.
        """
        self._check_process()
        if term > self._leadership.term:
            read = v1.GetGroupRequest(group=self._group, partition_group=self._partition_group, page=FIRST_PAGE)
            if term > (await self._connection.read("Groups/Get", read, v1.Group)).term:
                return

        self._released = max(self._released, term)
        self._set(self._leadership)
        message = v1.ReleaseRequest(group=self._group, partition_group=self._partition_group, term=term)
        await self._connection.write("Groups/Release", message, v1.Group)

    async def set_metadata(self, metadata: Mapping[str, str], *, if_term: Term | Literal["any"] = "any") -> MemberInfo:
        """Replaces all metadata of this member; see `Group.set_metadata`."""
        self._check_process()
        group = Handle(connection=self._connection, name=self._group, partition_group=self._partition_group)
        self.info = await set_metadata(group, self.id, metadata, if_term)
        return self.info

    async def ended(self) -> None:
        """Waits until the membership has ended."""
        self._check_process()
        await self._changes.until(self._has_ended)

    async def leave(self) -> None:
        """Leaves the group. The end of the `Group.join` block does this for you.

        It first cancels the work of `lead`, and waits for that up to the client's timeout.
        """
        if self._stream.call.is_inherited():
            return
        lost = self._has_ended()
        self._end(cause=None)
        while self._tasks:
            self._tasks.pop().cancel()
        # If the call fails or is cancelled, the membership ends with the stream.
        with closing(self._stream), suppress(Error):
            if not lost:
                stopping = (run for run in self._runs if not run.is_hung and not run.encloses_caller())
                await all_returned(stopping, within=self._connection.timeout)
                message = v1.LeaveRequest(group=self._group, partition_group=self._partition_group, member=self.id)
                await self._connection.write("Groups/Leave", message, v1.LeaveResponse, within=CALL_TIMEOUT)

    def _check_process(self) -> None:
        if self._stream.call.is_inherited():
            raise inherited("membership")

    def _has_ended(self) -> bool:
        return self._session is SessionState.LOST

    async def _listen(self) -> None:
        """Reads the stream that keeps the membership alive."""
        try:
            with suppress(Error):
                while (response := await self._stream.next()) is not None:
                    match response.WhichOneof("kind"):
                        case "self":
                            self._on_push(response.self)
                        case "owned_shards":
                            self._on_shards_changed()
                        case "session":
                            state = session_state(response.session)
                            if state is SessionState.LOST:
                                break
                            self._set_session(state)
            self._end()
        finally:
            self._end(cause=None)

    async def _confirm(self) -> float | None:
        """Shows the sidecar that this process lives, and asks whether this member leads, and for how long."""
        if self._has_ended():
            return None
        unfinished = max((term for run, term in self._runs.items() if run.is_hung), default=0)
        message = v1.SelfRequest(
            group=self._group,
            partition_group=self._partition_group,
            member=self.id,
            confirms=True,
            unfinished_term=unfinished,
        )

        sent_at = now()
        try:
            response = await self._connection.read("Groups/Self", message, v1.SelfResponse, within=CALL_TIMEOUT)
        except Error:
            self._set_session(SessionState.SUSPENDED)
            raise

        # The response may be older than a push that arrived in the meantime, or than the end of the stream.
        state = next((state for state in response.members if state.member == self.id), None)
        if state is None or self._monitor.call_now.is_set() or self._has_ended():
            return RETRY_DELAY
        return await self._on_report(sent_at, state)

    async def _on_report(self, sent_at: float, state: v1.SelfState) -> float:
        """Applies the result of a Self call, and returns the seconds until the next call."""
        session = session_state(state.session)
        if session is SessionState.LOST:
            self._end()
            return RETRY_DELAY
        self._set_session(session)
        self._suspension = state.suspension

        granted = state.valid_ms / 1_000
        valid_until = sent_at + granted
        leads = state.leads and now() < valid_until
        self._set(Leadership(leads, Term(state.term), valid_until, state.releasing))
        if leads and state.term <= self._released:
            with suppress(Error):
                await self.release(Term(state.term))

        if state.leads:
            return confirmation_interval(granted)
        return CONFIRM_INTERVAL_MAX if state.suspension or self._runs else FOLLOWER_INTERVAL

    def _on_push(self, state: v1.SelfState) -> None:
        """Applies a pushed state. A push can end leadership at once, but only a Self call can start or extend it."""
        self._monitor.check()
        current = self._leadership
        same = current.leads and state.leads and current.term == state.term
        term = Term(state.term) if same or not state.leads else current.term
        self._set(Leadership(same, term, current.valid_until, state.releasing))
        self._monitor.call_now.set()

    def _set_session(self, state: SessionState) -> None:
        if self._session not in (state, SessionState.LOST):
            self._session = state
            self._changes.notify()

    def _end(self, cause: str | None = "the membership ended") -> None:
        """Marks the membership as ended."""
        self._set(replace(self._leadership, leads=False), cause)
        self._set_session(SessionState.LOST)

    def _set(self, new: Leadership, cause: str | None = ENDED_BY_SIDECAR) -> None:
        """Applies a state. If that ends a term which was not released, it logs the loss, unless `cause` is `None`."""
        leads = new.leads and new.term > self._released
        old, self._leadership = self._leadership, replace(new, leads=leads, releasing=new.releasing and leads)

        is_lost = old.leads and old.term > self._released and not (leads and new.term == old.term)
        if is_lost and cause is not None:
            event = f"leadership lost group={quoted(self._group)} term={old.term}"
            self._monitor.losses.warn(event, self._stream.call, RELEASE_TIMED_OUT if old.releasing else cause)

        self._monitor.set_validity(new.valid_until if leads else -math.inf)
        self._changes.notify()


async def set_metadata(
    group: Handle, member: MemberId, metadata: Mapping[str, str], term: Term | Literal["any"]
) -> MemberInfo:
    if_term = condition_to_wire("if_term", term)
    message = v1.SetMetadataRequest(
        group=group.name, partition_group=group.partition_group, member=member, metadata=metadata, if_term=if_term
    )
    return member_from_wire(await group.connection.write("Groups/SetMetadata", message, v1.Member, group.request))


def join_request(
    group: Handle,
    metadata: Mapping[str, str] | None,
    *,
    zone: str = "",
    candidate: bool = True,
    confirm_timeout: float | None = None,
) -> v1.JoinRequest:
    return v1.JoinRequest(
        group=group.name,
        partition_group=group.partition_group,
        metadata=metadata or {},
        zone=zone,
        candidate=candidate,
        brief=True,
        confirm_timeout_ms=confirm_timeout_to_wire(confirm_timeout),
    )


@asynccontextmanager
async def membership(connection: Connection, request: v1.JoinRequest) -> AsyncIterator[Member]:
    member = await Member.join(connection, request)
    try:
        yield member
    finally:
        await member.leave()


async def rejoining[T](
    connection: Connection, request: v1.JoinRequest, use: Callable[[Member], Awaitable[T | None]]
) -> T:
    """Calls `use` with one membership after another, until it has a result or another join cannot help."""
    generation, last_code = connection.generation, ""
    while connection.generation == generation:
        try:
            async with membership(connection, request) as member:
                if (result := await use(member)) is not None:
                    return result
            last_code = ""
        except Error as error:
            is_missing = error.code in ("partition_group_unknown", "member_unknown", "group_unknown")
            if error.retry == "never" and not is_missing:
                raise
            # A draining sidecar refuses every join until its pod ends.
            if not error.code == last_code == "shutting_down":
                log.warning("join of %s failed, retrying: %s", quoted(request.group), quoted(error))
            last_code = error.code
            await asyncio.sleep(FAILED_JOIN_PAUSE)
    raise Error("closed", "the test that joined the group has ended")


def _membership_ended() -> Error:
    return Error("member_unknown", "the membership has ended; join again")


def _report_discarded[T](run: Run[T]) -> None:
    """Logs the exception of work whose leadership has ended, unless it only says that."""
    error = None if run.task.cancelled() else run.error()
    if error is not None and not (isinstance(error, Error) and error.code == "not_leader"):
        log.warning("leader's work failed after its leadership ended", exc_info=error)
