"""Patroni with PostgreSQL on loopback, on a store that the caller runs.

with patroni_cluster([{"coterie": {"endpoint": url}} for url in sidecars], logs) as cluster: ...
"""

from __future__ import annotations

import json
import os
import pwd
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psutil
import yaml

from pod import HOST, PATIENCE, reserved_port, wait_until
from processes import Daemon, http, send_to_all

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = Path(sys.executable).parent

TTL, LOOP_WAIT, RETRY_TIMEOUT = 20, 2, 8
"""Seconds. Patroni allows no shorter TTL."""


def log_directory(name: str) -> Path:
    directory = ROOT / "target/test-patroni/logs" / name
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    return directory


def postgresql_programs() -> Path:
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    initdb = shutil.which("initdb") or (debian[-1] if debian else None)
    assert initdb, "PostgreSQL is missing: sudo apt-get install postgresql, or put its initdb into PATH"
    return Path(initdb).resolve().parent


def configuration(directory: Path, api_port: int, port: int, password: str) -> dict[str, Any]:
    """Returns the configuration of the manual's manifest with local addresses, short timers, and no store."""
    config_map = next(yaml.safe_load_all((ROOT / "integrations/patroni/kubernetes.yaml").read_text()))
    config = yaml.safe_load(config_map["data"]["patroni.yaml"])
    del config["coterie"]

    config |= {"name": directory.name, "watchdog": {"mode": "off"}}
    config["restapi"] = {"listen": f"{HOST}:{api_port}", "authentication": {"username": "admin", "password": password}}
    config["bootstrap"]["dcs"] |= {"ttl": TTL, "loop_wait": LOOP_WAIT, "retry_timeout": RETRY_TIMEOUT}
    config["bootstrap"]["initdb"] = ["no-sync", {"encoding": "UTF8"}]

    config["postgresql"] |= {
        "listen": f"{HOST}:{port}",
        "bin_dir": str(postgresql_programs()),
        "data_dir": str(directory / "data"),
        "pgpass": str(directory / "pgpass"),
        "basebackup": ["no-sync", {"checkpoint": "fast"}],
        # The faults end processes and not the machine, so the page cache survives them.
        "parameters": {"fsync": "off", "shared_buffers": "16MB", "unix_socket_directories": ""},
    }
    for user in config["postgresql"]["authentication"].values():
        user["password"] = password
    return config


def hand_over(directory: Path) -> list[str]:
    """PostgreSQL does not run as root. Gives root's directory to `nobody`, and returns the prefix of its commands."""
    if os.geteuid() != 0:
        return []

    user = pwd.getpwnam("nobody")
    os.chown(directory, user.pw_uid, user.pw_gid)
    prefix = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
    # Python or the checkout may lie in root's home directory.
    return [*prefix, "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]


class Postgres:
    """The server that a Patroni runs. It is no child of Patroni, and outlives it."""

    def __init__(self, data: Path) -> None:
        self._data = data
        self._signalled: psutil.Process | None = None

    def postmaster(self) -> psutil.Process | None:
        with suppress(OSError, ValueError, psutil.Error):
            process = psutil.Process(int((self._data / "postmaster.pid").read_text().partition("\n")[0]))
            # A killed server leaves its file behind, and another process may get its ID.
            if str(self._data) in process.cmdline():
                return process
        return None

    def send(self, number: signal.Signals) -> None:
        self._signalled = postmaster = self.postmaster()
        assert postmaster, f"no PostgreSQL runs in {self._data}"
        if number == signal.SIGTERM:
            # A fast shutdown, as by `pg_ctl stop`. After SIGTERM the server would wait for its clients.
            postmaster.send_signal(signal.SIGINT)
        else:
            postmaster.suspend()
            send_to_all([*postmaster.children(), postmaster], number)

    def restart(self) -> None:
        wait_until(lambda: self.postmaster() not in (None, self._signalled), "Patroni starts PostgreSQL")

    def close(self) -> None:
        # Unlike SIGKILL, an immediate shutdown frees the shared memory.
        with suppress(psutil.NoSuchProcess):
            if postmaster := self.postmaster():
                send_to_all([*postmaster.children(), postmaster], signal.SIGCONT)
                postmaster.send_signal(signal.SIGQUIT)
        wait_until(lambda: not self.postmaster(), "PostgreSQL has stopped")


@dataclass(frozen=True)
class Node:
    name: str
    dsn: str
    api_port: int
    config: Path
    patroni: Daemon
    postgres: Postgres

    def health(self, check: str) -> dict[str, Any]:
        """Returns Patroni's status if the node passes a health check such as `primary`, and else nothing."""
        return json.loads(http(self.api_port, f"/{check}") or "{}")


@dataclass(frozen=True)
class Roles:
    primary: Node
    standby: Node
    """The synchronous standby."""


@dataclass(frozen=True)
class PatroniCluster:
    nodes: list[Node]

    def roles(self) -> Roles | None:
        """Returns the roles if all other nodes stream from a primary, and the store names the synchronous one."""
        by_name = {node.name: node for node in self.nodes}
        for node in self.nodes:
            node.patroni.check_alive()
            streams = node.health("primary").get("replication", [])
            streams = [each for each in streams if each["state"] == "streaming" and each["application_name"] in by_name]
            standbys = [by_name[each["application_name"]] for each in streams if each["sync_state"] == "sync"]

            if len(streams) == len(self.nodes) - 1 and standbys:
                # This call reads the store. The standby's own answer may date from before a promotion.
                stored = {member["name"]: member["role"] for member in node.health("cluster").get("members", [])}
                is_recorded = stored.get(standbys[0].name) == "sync_standby"
                is_managed = all(other.health("replica") for other in self.nodes if other is not node)
                return Roles(node, standbys[0]) if is_recorded and is_managed else None
        return None

    def wait_healthy(self) -> Roles:
        return wait_until(self.roles, "a primary has all its standbys", interval=0.5)

    def wait_for_cycles(self) -> None:
        """Waits until every node has read the store anew. Before that, a node may report the role that it once had."""
        since = time.time()

        def have_read() -> bool:
            return all(node.health("patroni").get("dcs_last_seen", 0) > since for node in self.nodes)

        wait_until(have_read, "every node reads the store", interval=0.5)

    def patronictl(self, *arguments: str, answers: str = "") -> str:
        command = [SCRIPTS / "patronictl", "--config-file", self.nodes[0].config, *arguments]
        # In its own session it has no terminal, so it reads a password from `answers` too.
        options = {"env": environment(), "start_new_session": True, "timeout": PATIENCE}
        result = subprocess.run(command, input=answers, capture_output=True, text=True, check=False, **options)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout


def environment() -> dict[str, str]:
    """The caller's PATRONI_ and PG variables could name another cluster."""
    inherited = {name: value for name, value in os.environ.items() if name in ("PATH", "COTERIE_TOKEN")}
    return inherited | {"LANG": "C.UTF-8", "PYTHONDONTWRITEBYTECODE": "1"}


def close_with_children(patroni: Daemon) -> None:
    if patroni.process.poll() is None:
        patroni.send(signal.SIGSTOP)
        send_to_all(psutil.Process(patroni.process.pid).children(recursive=True), signal.SIGKILL)
    patroni.close()


@contextmanager
def patroni_cluster(stores: Sequence[Mapping[str, Any]], logs: Path) -> Iterator[PatroniCluster]:
    """Starts a node for each item of `stores`, which is added to its configuration. Waits until all are healthy."""
    with ExitStack() as stack:
        home = Path(stack.enter_context(TemporaryDirectory(prefix="coterie-patroni-")))
        hand_over(home)
        password = secrets.token_hex(8)
        cluster = PatroniCluster([])

        for index, store in enumerate(stores):
            name = f"postgres-{index}"
            directory, config = home / name, home / f"{name}.yaml"
            api_port, port = stack.enter_context(reserved_port()), stack.enter_context(reserved_port())
            directory.mkdir()
            config.write_text(yaml.safe_dump({**configuration(directory, api_port, port, password), **store}))

            postgres = stack.enter_context(closing(Postgres(directory / "data")))
            command = [*hand_over(directory), SCRIPTS / "patroni", config]
            variables = environment() | {"HOME": str(directory)}
            patroni = Daemon(command, logs / f"{name}.log", cwd=directory, env=variables)
            stack.callback(close_with_children, patroni)

            dsn = f"postgresql://postgres:{password}@{HOST}:{port}/postgres"
            cluster.nodes.append(Node(name, dsn, api_port, config, patroni, postgres))

        cluster.wait_healthy()
        yield cluster
