"""A membership, and the guard of what only a leader may do.

    join stream ── self, session ──▶ ┐
                                     ├ leadership, session ──▶ guard(), lead()
    Self call ─── valid for n ms ──▶ ┘

How long a leader may say so is counted from *before* the call that asked: whatever was pushed may have waited in a
buffer while this process was paused, so a push only causes a question.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from coterie import _fork
from coterie._clock import now
from coterie._connection import Connection
from coterie._error import Error
from coterie._map import Fence
from coterie._stream import Stream
from coterie._types import MemberId, MemberInfo, SessionState, Term, member_from_wire, session_state
from coterie.v1 import coterie_pb2 as v1

T = TypeVar("T")

IDLE = 2.0
"""Seconds after which a member that does not lead asks how its session is."""
LEADING = 1.0
"""A leader asks three times within what it was granted, and at least this often."""
AGAIN = 0.25
"""How soon to ask again after a question without an answer."""
PATIENCE = 1.0
"""How long to wait for an answer."""


@dataclass(frozen=True, slots=True)
class Leadership:
    """Whether a member leads."""

    leads: bool
    """Ask `Member.guard` at the moment of acting."""
    term: Term
    """The term that it leads in, else the last term that it was told of."""
    valid_until: float
    """Until when `leads` holds without further word from the sidecar, by this package's clock."""
    releasing: bool
    """Whether it was asked to release: stop acting, then call `Member.release`. `Member.lead` does."""


class Member:
    """A membership of one group. Made by `Group.join`."""

    def __init__(self, connection: Connection, asked: v1.JoinRequest, stream: Stream[v1.JoinStreamResponse]) -> None:
        self._connection = connection
        self._group = asked.group
        self._partition_group = asked.partition_group
        self._stream = stream
        self._leadership = Leadership(leads=False, term=Term(0), valid_until=now(), releasing=False)
        self._session = SessionState.LIVE
        # The newest term that was given back: it must not act in it any more, whatever the sidecar still says.
        self._released = 0
        self._news = asyncio.Event()
        self._ask = asyncio.Event()
        self._expiry: asyncio.TimerHandle | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self.info: MemberInfo
        """The member as it joined."""

    @classmethod
    async def join(cls, connection: Connection, message: v1.JoinRequest) -> Member:
        """Joins, and holds the membership until `leave`."""

        async def attempt(left: float) -> tuple[Stream[v1.JoinStreamResponse], v1.JoinResponse]:
            # Whatever became of a join whose stream is closed: it ends with the stream, so another may be sent.
            stream = connection.open("Groups/JoinStream", message, v1.JoinStreamResponse, within=left)
            try:
                async with asyncio.timeout(left):
                    first = await stream.next()
            except TimeoutError:
                stream.close()
                raise Error("deadline_exceeded", "the join was not answered in time", "later") from None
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
        member._tasks = [asyncio.create_task(member._listen()), asyncio.create_task(member._keep_asking())]
        return member

    @property
    def id(self) -> MemberId:
        """Its id."""
        return self.info.id

    @property
    def leadership(self) -> Leadership:
        """Whether it leads, as far as it was told."""
        return self._leadership

    @property
    def session(self) -> SessionState:
        """How the session is. `LOST`: the membership has ended."""
        return self._session

    def guard(self) -> Term | None:
        """The term in which this member may act as leader right now, if it may. Ask at the moment of acting.

        Nobody else is granted the leadership while this says yes, given that clocks run at about the same rate. A
        process that is paused *after* it asked is protected only by the term itself: hand it to whatever is written
        to.
        """
        if _fork.is_broken():
            return None
        held = self._leadership
        return held.term if held.leads and held.term > self._released and now() < held.valid_until else None

    def fence(self) -> Fence:
        """The fence of this member's term, for `Map.fenced`. Fails with `not_leader` unless it leads right now."""
        term = self.guard()
        if term is None:
            message = f"this member does not lead {self._group!r}: call fence() inside lead() or after elected()"
            raise Error("not_leader", message, "later")
        return Fence(group=self._group, partition_group=self._partition_group, token=term)

    async def elected(self) -> Term:
        """Waits until it leads. Fails with `member_unknown` when the membership has ended."""
        _fork.check()
        while True:
            if self._session is SessionState.LOST:
                raise Error("member_unknown", "the membership has ended; join again")
            term = self.guard()
            if term is not None and not self._leadership.releasing:
                return term
            await self._news.wait()

    async def lead(self, work: Callable[[Term], Coroutine[Any, Any, T]]) -> T:
        """Runs `work(term)` while this member leads, and gives what it returns or raises.

        When the leadership ends, or is asked back, `work` is cancelled, and what it then returns or raises counts for
        nothing. Once it has stopped, the leadership is given back, and the next member leads. Whenever this one is
        elected again, `work` begins anew, in a higher term.

        Fails with `member_unknown` once the membership has ended: join again.
        """
        while True:
            term = await self.elected()
            working = asyncio.create_task(work(term))
            ending = asyncio.create_task(self._leads_no_more(term))
            try:
                await asyncio.wait((working, ending), return_when=asyncio.FIRST_COMPLETED)
                returned = working.done() and not (_found_no_fence(working) and self.guard() != term)
            finally:
                ending.cancel()
                working.cancel()
                await self._connection.shield(self._release_after(working, term))
            if returned:
                return working.result()

    async def _release_after(self, working: asyncio.Task[T], term: Term) -> None:
        await asyncio.wait((working,))
        if self._session is not SessionState.LOST:
            # After an error `_answered` repeats it, until the membership ends.
            with suppress(Error):
                await self.release(term)

    async def release(self, term: Term) -> None:
        """Gives the leadership of `term` back; from here on `guard` says no for it. The member stays, at the end of the
        queue."""
        self._released = max(self._released, term)
        self._set(self._leadership)
        message = v1.ReleaseRequest(group=self._group, partition_group=self._partition_group, term=term)
        await self._connection.write("Groups/Release", message, v1.Group)

    async def ended(self) -> None:
        """Waits until the membership has ended."""
        _fork.check()
        while self._session is not SessionState.LOST:
            await self._news.wait()

    async def leave(self) -> None:
        """Leaves. The end of `Group.join`'s context does."""
        lost = self._session is SessionState.LOST
        self._end()
        while self._tasks:
            self._tasks.pop().cancel()
        # If the call fails or is cancelled, the membership ends with the stream.
        with closing(self._stream), suppress(Error):
            if not lost:
                message = v1.LeaveRequest(group=self._group, partition_group=self._partition_group, member=self.id)
                await self._connection.write("Groups/Leave", message, v1.LeaveResponse, within=PATIENCE)

    async def _leads_no_more(self, term: Term) -> None:
        while self._leadership.leads and self._leadership.term == term and not self._leadership.releasing:
            await self._news.wait()

    async def _listen(self) -> None:
        """Reads the stream that holds the membership."""
        try:
            with suppress(Error):
                while (said := await self._stream.next()) is not None:
                    match said.WhichOneof("kind"):
                        case "self":
                            self._pushed(said.self)
                        case "session":
                            state = session_state(said.session)
                            if state is SessionState.LOST:
                                break
                            self._said_session(state)
        finally:
            self._end()

    async def _keep_asking(self) -> None:
        """Asks whether this member leads, and until when."""
        while self._session is not SessionState.LOST:
            self._ask.clear()
            asked_at = now()
            message = v1.SelfRequest(group=self._group, partition_group=self._partition_group, member=self.id)
            pause = AGAIN
            try:
                answer = await self._connection.read("Groups/Self", message, v1.SelfResponse, within=PATIENCE)
            except Error:
                self._said_session(SessionState.SUSPENDED)
            else:
                if self._ask.is_set():
                    # This answer may be older than what was pushed meanwhile.
                    continue
                # If it is not among them, the stream says for itself that it is over.
                for state in answer.members:
                    if state.member == self.id:
                        pause = await self._answered(asked_at, state)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._ask.wait()

    async def _answered(self, asked_at: float, state: v1.SelfState) -> float:
        """Takes an answer; gives the seconds until the next question."""
        session = session_state(state.session)
        if session is SessionState.LOST:
            self._end()
            return AGAIN
        self._said_session(session)
        granted = state.valid_ms / 1_000
        valid_until = asked_at + granted
        leads = state.leads and now() < valid_until
        self._set(Leadership(leads, Term(state.term), valid_until, state.releasing))
        if leads and state.term <= self._released:
            with suppress(Error):
                await self.release(Term(state.term))
        return min(max(granted / 3, AGAIN), LEADING) if leads else IDLE

    def _pushed(self, state: v1.SelfState) -> None:
        """What ends a leadership counts at once; what begins or prolongs one has to be asked for."""
        held = self._leadership
        same = held.leads and state.leads and held.term == state.term
        term = Term(state.term) if same or not state.leads else held.term
        self._set(Leadership(same, term, held.valid_until, state.releasing))
        self._ask.set()

    def _said_session(self, state: SessionState) -> None:
        if self._session not in (state, SessionState.LOST):
            self._session = state
            self._tell()

    def _end(self) -> None:
        """The membership is over, or about to be."""
        self._set(replace(self._leadership, leads=False))
        self._said_session(SessionState.LOST)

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
        # A longer validity is news only to who was told that the last one had passed.
        if replace(new, valid_until=old.valid_until) != old or old.valid_until <= now():
            self._tell()

    def _expire(self) -> None:
        """Nobody vouched for the leadership in time."""
        if self._leadership.valid_until <= now():
            self._set(replace(self._leadership, leads=False))
        else:
            self._set(self._leadership)

    def _tell(self) -> None:
        """Wakes all that wait for news."""
        self._news.set()
        self._news = asyncio.Event()


def _found_no_fence(working: asyncio.Task[T]) -> bool:
    """Whether the work noticed the end of its leadership before it could be cancelled."""
    error = None if working.cancelled() else working.exception()
    return isinstance(error, Error) and error.code == "not_leader"
