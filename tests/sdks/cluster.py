"""The cluster of `coterie up` that all scenarios share, and the faults of its sidecars."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import urllib.request
from asyncio.subprocess import PIPE, Process
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import pytest

from protocol import Json, until

SIDECARS = 3
"""How many members there are, and how many client sidecars if any."""
RESTART_DELAY = "100ms"
"""How long a killed sidecar stays down."""
HTTP_TIMEOUT = 10
"""Seconds. A sidecar responds within 5."""

# The sidecars are on this machine, whatever the environment says about proxies.
_http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass
class Sidecar:
    name: str
    api: str
    socket: str
    pid: int | None
    """`None` between its death and its restart."""

    async def http(self, method: str, path: str, body: Json = None) -> Json:
        """Calls the HTTP API, for what a scenario does beside the SDK."""

        def call() -> Json:
            data = None if body is None else json.dumps(body).encode()
            with _http.open(
                urllib.request.Request(self.api + path, data, method=method), timeout=HTTP_TIMEOUT
            ) as reply:
                return json.load(reply)

        return await asyncio.to_thread(call)

    def pause(self) -> None:
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._signal(signal.SIGCONT)

    def kill(self) -> None:
        """Kills the process. `coterie up` restarts it with its data."""
        self._signal(signal.SIGKILL)
        self.pid = None

    def _signal(self, number: signal.Signals) -> None:
        assert self.pid, f"{self.name} is not running"
        os.kill(self.pid, number)

    async def serves(self) -> bool:
        """Returns whether it has a session, and can write."""
        try:
            await self.http("POST", f"/v1/locks/probe-{self.name}/acquire", {"ttl_ms": 1_000, "permits": 1})
        except OSError:
            return False
        return self.pid is not None


def _supported_machine_version(health: str) -> int:
    with _http.open(f"{health}/metrics", timeout=HTTP_TIMEOUT) as reply:
        [version] = re.findall(rb"^coterie_supported_machine_version (\d+)", reply.read(), re.MULTILINE)
    return int(version)


class Cluster:
    def __init__(self, coterie: Path, sidecar: Path, *, with_clients: bool) -> None:
        self._command = [
            str(coterie),
            "up",
            "--json",
            f"--sidecar={sidecar}",
            f"--members={SIDECARS}",
            f"--clients={SIDECARS if with_clients else 0}",
            "--api-port=0",
            f"--restart-delay={RESTART_DELAY}",
        ]
        self._sidecars: dict[str, Sidecar] = {}

    async def __aenter__(self) -> Self:
        self._up: Process = await asyncio.create_subprocess_exec(*self._command, stdout=PIPE)
        assert self._up.stdout
        if not (ready := await self._up.stdout.readline()):
            pytest.exit("the cluster did not start", returncode=2)
        members = json.loads(ready)["members"]
        self.machine_version = await asyncio.to_thread(_supported_machine_version, members[0]["health"])
        for item in members:
            self._sidecars[item["name"]] = Sidecar(item["name"], item["api"], item["socket"], item["pid"])
        self._following = asyncio.create_task(self._follow_restarts(self._up.stdout))
        return self

    async def __aexit__(self, *_: object) -> None:
        self._up.terminate()
        await self._following
        await self._up.wait()

    async def _follow_restarts(self, output: asyncio.StreamReader) -> None:
        async for line in output:
            event = json.loads(line)
            if event["event"] in ("exited", "restarted"):
                self._sidecars[event["member"]].pid = event.get("pid")

    def sidecars(self, kind: str) -> list[Sidecar]:
        """Returns the `members` or the `clients`."""
        return [sidecar for name, sidecar in self._sidecars.items() if name.startswith(kind.removesuffix("s"))]

    async def data_leader(self) -> Sidecar:
        """Returns the member that leads the one partition with the scenarios' data."""
        status = await self.sidecars("members")[0].http("GET", "/v1/status")
        [partition] = status["partition_groups"][-1]["partitions"]
        return self._sidecars[partition["leader"]]

    async def recover(self) -> None:
        """Resumes the paused sidecars, and waits until all serve again."""
        for sidecar in self._sidecars.values():
            if sidecar.pid:
                sidecar.resume()
        await asyncio.gather(*(until(sidecar.serves, True) for sidecar in self._sidecars.values()))
