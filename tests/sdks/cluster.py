"""The cluster of `coterie up` that all scenarios share, and the faults of its sidecars."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from threading import Thread

from local_cluster import LocalCluster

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
        pid, self.pid = self.pid, None
        assert pid, f"{self.name} is not running"
        os.kill(pid, signal.SIGKILL)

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


class Cluster:
    def __init__(self, running: LocalCluster) -> None:
        self._sidecars = {
            item["name"]: Sidecar(item["name"], item["api"], item["socket"], item["pid"]) for item in running.sidecars
        }
        Thread(target=self._follow_restarts, args=[running.events], daemon=True).start()

    def _follow_restarts(self, events: Iterator[Json]) -> None:
        for event in events:
            if event["event"] == "stopping":
                return
            if event["event"] in ("exited", "restarted"):
                self._sidecars[event["member"]].pid = event.get("pid")

    def sidecars(self, kind: str) -> list[Sidecar]:
        """Returns the `members` or the `clients`."""
        return [sidecar for name, sidecar in self._sidecars.items() if name.startswith(kind.removesuffix("s"))]

    async def data_leader(self) -> Sidecar:
        """Returns the member that leads the one partition with the scenarios' data."""
        leader = ""

        # A member that has just restarted may serve before its own replica has heard from the leader.
        async def is_known() -> bool:
            nonlocal leader
            status = await self.sidecars("members")[0].http("GET", "/v1/status")
            [partition] = status["partition_groups"][-1]["partitions"]
            leader = partition["leader"]
            return bool(leader)

        await until(is_known, True)
        return self._sidecars[leader]

    async def recover(self) -> None:
        """Resumes the paused sidecars, and waits until all serve again."""
        for sidecar in self._sidecars.values():
            if sidecar.pid:
                sidecar.resume()
        await asyncio.gather(*(until(sidecar.serves, True) for sidecar in self._sidecars.values()))
