"""Starts a cluster of processes. All tests in Python use this launcher, also those outside this directory."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

PROGRAMS = Path(os.environ.get("COTERIE_BIN") or Path(__file__).resolve().parents[3] / "target/debug")


@dataclass(frozen=True)
class LocalCluster:
    sidecars: list[dict[str, Any]]
    """The members and then the client sidecars, each with `name`, `api`, `socket`, `health` and `pid`."""
    events: Iterator[dict[str, Any]]
    """What happens after the start. It ends when the cluster has stopped."""


@contextmanager
def local_cluster(
    *options: str, sidecar: Path = PROGRAMS / "coterie-sidecar", env: Mapping[str, str] | None = None
) -> Iterator[LocalCluster]:
    """Runs `coterie up` with these options on free ports, and waits until it is ready."""
    program = PROGRAMS / "coterie"
    if not program.exists():
        pytest.exit(f"there is no {program}: run `cargo build --bins`, or set COTERIE_BIN", returncode=2)

    command = [str(program), "up", "--json", "--api-port=0", f"--sidecar={sidecar}", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=env) as process:
        try:
            assert process.stdout is not None
            events = map(json.loads, process.stdout)
            ready: dict[str, Any] = next(events, {})
            assert ready.get("event") == "ready", f"the cluster did not start: {ready}"
            yield LocalCluster(ready["members"], events)
        finally:
            process.terminate()
            process.wait()
