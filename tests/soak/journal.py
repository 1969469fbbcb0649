"""The history of a run, as a file with one line of JSON for each event. Times are those of `time.monotonic`."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from threading import Lock
from types import SimpleNamespace
from typing import Any

FILE = "history.jsonl"
WARNING = re.compile(r"Z +(WARN|ERROR) \S+: (.*?)(?: \w+=|$)")
"""The level and the event of a sidecar's log line, without the fields."""

Event = SimpleNamespace
"""Has `kind`, the time `at`, and the fields of its kind. test_checks.py has examples."""
History = defaultdict[str, list[Event]]
"""The events of each kind, in order."""


class Journal:
    def __init__(self, folder: Path) -> None:
        self._file = (folder / FILE).open("x", buffering=1)
        self._lock = Lock()

    def record(self, kind: str, **fields: object) -> None:
        with self._lock:
            if not self._file.closed:
                self._file.write(json.dumps({"kind": kind, "at": time.monotonic(), **fields}) + "\n")

    def close(self) -> None:
        with self._lock:
            self._file.close()


def read(folder: Path) -> History:
    history: History = defaultdict(list)
    with (folder / FILE).open() as lines:
        # The last line of a running or killed run may be incomplete.
        for event in (Event(**json.loads(line)) for line in lines if line.endswith("\n")):
            history[event.kind].append(event)

    for log in sorted(folder.glob("logs/*.log")):
        logged = log.read_text(errors="replace").splitlines()
        panics = [line for line in logged if "panicked" in line]
        warnings = [" ".join(match.groups()) for match in map(WARNING.search, logged) if match]
        history["log"].append(Event(name=log.name, panics=panics, warnings=warnings))
    return history


def grouped(events: Iterable[Event], *fields: str) -> dict[tuple[Any, ...], list[Event]]:
    groups = defaultdict(list)
    for event in events:
        groups[tuple(getattr(event, field) for field in fields)].append(event)
    return groups
