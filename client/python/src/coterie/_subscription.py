"""Calls an application's function at each change of a group's leader."""

import asyncio
import inspect
from collections.abc import Callable
from contextlib import aclosing
from functools import partial
from types import TracebackType
from typing import Self

from coterie._callback import Raised, outcome
from coterie._error import Error
from coterie._handle import Handle
from coterie._log import log, quoted
from coterie._traces import create_untraced_task
from coterie._types import MemberId, Term
from coterie._watch import follow
from coterie.group_event import Deleted, Elected, Resync, Snapshot, Vacated

LeaderCallback = Callable[[MemberId | None, Term], object]


_running: set[asyncio.Task[None]] = set()
"""The event loop keeps only weak references to tasks, and the application need not keep a subscription."""


class Subscription:
    """The registration of a callback, returned by `Group.on_leader`. The end of a `with` block stops it."""

    def __init__(self, group: Handle, callback: LeaderCallback) -> None:
        self._is_stopped = False
        self._task = create_untraced_task(group.connection.tracer, self._listen(group, callback))
        _running.add(self._task)
        self._task.add_done_callback(_running.discard)

    def stop(self) -> None:
        """Stops the calls, and cancels one that is running. The callback may call this too."""
        self._is_stopped = True
        self._task.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    async def _listen(self, group: Handle, callback: LeaderCallback) -> None:
        reported, term = None, Term(0)
        try:
            async with aclosing(follow(group)) as changes:
                async for change in changes:
                    # A cancellation takes effect only at a wait, and events may be buffered.
                    if self._is_stopped:
                        return
                    match change:
                        case Snapshot(state) | Resync(state):
                            leader, term = state.leader, state.term
                        case Elected():
                            leader, term = change.leader, change.term
                        case Vacated() | Deleted():
                            leader = None
                        case _:
                            continue
                    if (leader, term) == reported:
                        continue
                    reported = (leader, term)

                    called = await outcome(partial(_call, callback, leader, term))
                    if self._task.cancelling():
                        return
                    if isinstance(called, Raised):
                        log.error(
                            "leader callback failed group=%s term=%d", quoted(group.name), term, exc_info=called.error
                        )
        except Error as error:
            if error.code != "closed":
                log.error("watch failed, leader callback stopped group=%s error=%s", quoted(group.name), quoted(error))


async def _call(callback: LeaderCallback, leader: MemberId | None, term: Term) -> None:
    if inspect.isawaitable(result := callback(leader, term)):
        await result
