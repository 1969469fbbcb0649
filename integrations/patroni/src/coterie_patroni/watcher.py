"""Wakes Patroni's loop when a key changes. The loop then reads the map itself, so a late event only costs time."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from threading import Thread

from coterie import map_event, sync

log = logging.getLogger(__name__)

REOPEN_SECONDS = 1
"""The pause before a watch that was refused, or whose map was dropped, is opened again."""


class Watcher(Thread):
    """Follows the keys under `path` for the node `node`, as long as the process runs."""

    def __init__(self, entries: sync.Map, path: str, node: str, wake: Callable[[], None]) -> None:
        super().__init__(name="coterie-watcher", daemon=True)
        self._entries = entries
        self._path = path
        self._node = node.encode()
        self._wake = wake
        self._values: dict[str, bytes] = {}

    def run(self) -> None:
        while True:
            try:
                # The SDK resumes the watch after a broken connection.
                with self._entries.watch(self._path) as events:
                    for event in events:
                        before = self._relevant_values()
                        self._apply(event.kind)
                        if self._relevant_values() != before:
                            self._wake()
            except sync.Error as error:
                log.warning("coterie watch failed, reopening path=%s error=%s", self._path, error)
            time.sleep(REOPEN_SECONDS)

    def _apply(self, change: map_event.Kind) -> None:
        match change:
            case map_event.Snapshot(part) | map_event.Resync(part):
                if part.first:
                    self._values.clear()
                self._values.update((entry.key, entry.value) for entry in part.entries)
            case map_event.Put(entry):
                self._values[entry.key] = entry.value
            case map_event.Deleted(key):
                self._values.pop(key, None)
            case map_event.Dropped():
                self._values.clear()

    def _relevant_values(self) -> tuple[bytes | None, ...]:
        leader, config, status = (self._values.get(self._path + key) for key in ("leader", "config", "status"))
        # The leader writes the status in each cycle, so waking the leader for it would make its loop spin.
        return leader, config, None if leader == self._node else status
