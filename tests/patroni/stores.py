"""Three members of Coterie or of etcd, and the process through which each of three Patronis reaches them."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread
from typing import Any
from unittest.mock import patch

from coterie import sync
from local_cluster import PROGRAMS, local_cluster

from nodes import LOOP_WAIT, RETRY_TIMEOUT, ROOT
from pod import HOST, reserved_port, wait_until
from processes import Daemon, Victim, http

SIDECAR = ROOT / (os.environ.get("COTERIE_SIDECAR") or PROGRAMS / "coterie-sidecar")

DOWN_SECONDS = LOOP_WAIT + RETRY_TIMEOUT + 2
"""How long a process of the store stays down. A primary that depended on it would demote in this time."""


@dataclass(frozen=True)
class Store:
    sections: list[dict[str, Any]]
    """For each node, the store's section of its configuration."""
    sidecars: Sequence[Victim]
    members: Sequence[Victim]
    find_leader: Callable[[], Victim | None]
    """Returns the Raft leader of Patroni's keys, if all members agree on it."""

    def wait_for_leader(self) -> Victim:
        return wait_until(self.find_leader, "all members of the store have one leader", interval=0.25)


@dataclass
class SupervisedSidecar:
    """A process that `coterie up` restarts."""

    pid: int
    signalled_pid: int = 0

    def send(self, number: signal.Signals) -> None:
        self.signalled_pid = self.pid
        os.kill(self.pid, number)

    def restart(self) -> None:
        wait_until(lambda: self.pid != self.signalled_pid, "the sidecar is restarted")


def coterie_leader(endpoint: str) -> str | None:
    with suppress(sync.Error), sync.Client(endpoint) as client:
        for partition in client.status().partitions:
            # `coterie up` keeps all maps in this one partition.
            if partition.partition_group == "data" and partition.has_quorum:
                return partition.leader
    return None


@contextmanager
def coterie_store(logs: Path) -> Iterator[Store]:
    options = ["--clients=3", f"--restart-delay={DOWN_SECONDS}s", f"--dir={logs / 'store'}"]
    # Patroni may run as another user, whom only a token admits.
    token = patch.dict(os.environ, COTERIE_TOKEN=secrets.token_hex(16))
    with token, local_cluster(*options, sidecar=SIDECAR) as cluster:
        processes = {each["name"]: SupervisedSidecar(each["pid"]) for each in cluster.sidecars}
        members, clients = cluster.sidecars[:3], cluster.sidecars[3:]

        def follow_restarts() -> None:
            for event in cluster.events:
                if event["event"] == "restarted":
                    processes[event["member"]].pid = event["pid"]
                elif event["event"] == "stopping":
                    return

        def find_leader() -> Victim | None:
            leaders = {coterie_leader(member["api"]) for member in members}
            return processes.get(leaders.pop()) if len(leaders) == 1 else None

        Thread(target=follow_restarts, daemon=True).start()
        yield Store(
            [{"coterie": {"endpoint": client["api"]}} for client in clients],
            [processes[client["name"]] for client in clients],
            [processes[member["name"]] for member in members],
            find_leader,
        )


def etcd_program() -> str | Path:
    of_benchmarks = max(Path.home().glob(".cache/coterie-bench/etcd-*/etcd"), default=None)
    program = os.environ.get("COTERIE_ETCD") or shutil.which("etcd") or of_benchmarks
    assert program, "etcd is missing: install it from conda-forge, or set COTERIE_ETCD to its path"
    return program


@contextmanager
def etcd_store(logs: Path) -> Iterator[Store]:
    with ExitStack() as stack:
        data = stack.enter_context(TemporaryDirectory(dir=logs))

        def three_ports() -> list[int]:
            return [stack.enter_context(reserved_port()) for _ in range(3)]

        def start(name: str, *command: str | Path) -> Daemon:
            return stack.enter_context(closing(Daemon(command, logs / f"{name}.log", cwd=data)))

        ports, members = three_ports(), []
        peers = {f"etcd-{index}": f"http://{HOST}:{port}" for index, port in enumerate(three_ports())}
        for (name, peer), port in zip(peers.items(), ports, strict=True):
            flags = [f"--name={name}", "--initial-cluster=" + ",".join(map("=".join, peers.items()))]
            flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
            flags += [f"--listen-client-urls=http://{HOST}:{port}", f"--advertise-client-urls=http://{HOST}:{port}"]
            members.append(start(name, etcd_program(), *flags))

        # A relay has a port for each member, so Patroni still chooses among the members itself.
        sections, relays = [], []
        for index in range(3):
            relayed = three_ports()
            routes = [f"{source}:{target}" for source, target in zip(relayed, ports, strict=True)]
            relays.append(start(f"relay-{index}", sys.executable, Path(__file__).with_name("relay.py"), *routes))
            sections.append({"etcd3": {"hosts": [f"{HOST}:{port}" for port in relayed], "use_proxies": True}})

        def find_leader() -> Victim | None:
            statuses = [json.loads(http(port, "/v3/maintenance/status", "POST", "{}") or "{}") for port in ports]
            leaders = {status.get("leader") for status in statuses}
            if len(leaders) > 1 or None in leaders:
                return None
            return members[[status["header"]["member_id"] for status in statuses].index(leaders.pop())]

        store = Store(sections, relays, members, find_leader)
        store.wait_for_leader()
        yield store
