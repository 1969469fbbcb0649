"""Calls an application's function at each change of a group's leader."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable
from contextlib import aclosing
from types import TracebackType
from typing import TYPE_CHECKING, Self

from coterie import _fork
from coterie._error import Error
from coterie._group_view import follow
from coterie._traces import create_untraced_task
from coterie._types import MemberId, Term

if TYPE_CHECKING:
    from coterie._group import Group

LeaderCallback = Callable[[MemberId | None, Term], object]

log = logging.getLogger("coterie")

_running: set[asyncio.Task[None]] = set()
"""The event loop keeps only weak references to tasks, and the application need not keep a subscription."""


class Subscription:
    """The registration of a callback, returned by `Group.on_leader`. The end of a `with` block stops it."""

    def __init__(self, group: Group, callback: LeaderCallback) -> None:
        _fork.check()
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

    async def _listen(self, group: Group, callback: LeaderCallback) -> None:
        reported = None
        try:
            async with aclosing(follow(lambda: group.watch(brief=True))) as views:
                async for view in views:
                    # A cancellation takes effect only at a wait, and events may be buffered.
                    if self._is_stopped:
                        return
                    current = (view.leader, view.term)
                    if current == reported:
                        continue
                    reported = current
                    try:
                        if inspect.isawaitable(result := callback(view.leader, view.term)):
                            await result
                    except Exception:
                        log.exception("leader callback failed group=%s term=%d", group.name, view.term)
        except Error as error:
            if error.code != "closed":
                log.error("watch failed, leader callback stopped group=%s error=%s", group.name, error)
