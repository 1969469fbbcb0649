"""The processes of the members and the client sidecars. All traffic to a member passes through its relay."""

from __future__ import annotations

import json
import signal
import sys
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from authority import Authority
from journal import Journal
from pod import GRACE_PERIOD, HOST, reserved_port, wait_until
from processes import Daemon, http
from programs import PRESENT, RELEASED, Command

MEMBERS = ["member-1", "member-2", "member-3"]
TENANTS = ["shop", "billing"]
QUOTA = {"memory": "256Mi", "names": 1_000, "client-sidecars": 50}
"""Every quota is checked, and only a leak reaches one."""
CERTIFICATE_SECONDS = 30 * 60
"""Outlasts two rounds of faults, each of which has a renewal."""


@dataclass(frozen=True)
class Site:
    """What all processes of a run share."""

    stack: ExitStack
    journal: Journal
    authority: Authority
    logs: Path
    home: Path
    """Has the programs, the keys and the data directories. It is deleted after the run."""
    relay_ports: dict[str, int]

    def port(self) -> int:
        return self.stack.enter_context(reserved_port())

    def spawn(self, name: str, command: Command) -> Daemon:
        # The environment is empty, because the caller's COTERIE_ variables would override the files.
        daemon = Daemon(["setpriv", "--pdeathsig=KILL", *command], self.logs / f"{name}.log", env={})
        return self.stack.enter_context(closing(daemon))


class Sidecar:
    program: str

    def __init__(self, site: Site, name: str, roles: list[str], settings: dict[str, Any], wrapper: Command) -> None:
        self.name = self.member_name = name
        self.api_port, self.health_port = site.port(), site.port()
        self.endpoint = f"http://{HOST}:{self.api_port}"
        self.data = site.home / name
        self._site, self._roles, self._wrapper = site, roles, wrapper
        self._config, self._tls = site.home / f"{name}.yaml", site.home / f"{name}.tls"

        members = {name: {"type": "persistent", "address": f"{HOST}:{port}"} for name, port in site.relay_ports.items()}
        files = {"ca": "ca.pem", "certificate": "tls.pem", "key": "tls.key"}
        common = {
            "cluster": {"name": "soak", "members": members},
            "data-directory": self.data,
            "api": {"port": self.api_port, "address": HOST},
            "health": {"port": self.health_port, "address": HOST},
            "security": {key: self._tls / file for key, file in files.items()},
        }
        self._config.write_text(json.dumps(common | settings, default=str))
        self.start()

    def start(self) -> None:
        self.renew()
        arguments = ["run", f"--config={self._config}", f"--local-member={self.member_name}"]
        self.daemon = self._site.spawn(self.name, [*self._wrapper, self._site.home / self.program, *arguments])
        self._is_stopped = False

    def stop(self, number: signal.Signals) -> None:
        self.daemon.send(number)
        code = self.daemon.process.wait(GRACE_PERIOD)
        self._is_stopped = True
        expected = 0 if number == signal.SIGTERM else -number
        self._site.journal.record("exit", name=self.name, code=code, expected=expected)

    def revive(self) -> None:
        """Starts the sidecar unless it runs."""
        if (code := self.daemon.process.poll()) is not None:
            if not self._is_stopped:
                self._site.journal.record("exit", name=self.name, code=code, expected=None)
            self.start()

    def renew(self, seconds: int = CERTIFICATE_SECONDS) -> None:
        names = [*self._roles, "own", f"{self.member_name}.own"]
        self.expiry = self._site.authority.issue(self._tls, names, seconds)

    def has_loaded_certificate(self) -> bool:
        return self.metrics().get("certificate_expiry_timestamp_seconds") == self.expiry

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            self.daemon.check_alive()
            return http(self.health_port, "/readyz") is not None

        wait_until(is_ready, f"{self.name} is ready")

    def metrics(self) -> dict[str, float]:
        lines = (http(self.health_port, "/metrics") or "").splitlines()
        series = [line.removeprefix("coterie_").rsplit(" ", 1) for line in lines if line.startswith("coterie_")]
        return {name: float(value) for name, value in series}

    def status(self) -> Any:
        return json.loads(http(self.api_port, "/v1/status") or "{}")

    def raft_leaders(self) -> dict[str, str]:
        """Returns the leader of each partition group that has a quorum. A group has one partition."""
        groups = self.status().get("partition_groups", [])
        return {group["name"]: each["leader"] for group in groups for each in group["partitions"] if each["has_quorum"]}


class ClientSidecar(Sidecar):
    program = PRESENT
    """The applications' SDKs refuse a released sidecar."""

    def __init__(self, site: Site, name: str, tenant: str) -> None:
        roles = ["client", f"{tenant}.namespace", "default.service-account"]
        super().__init__(site, name, roles, {"profiles": ["client"]}, [])


class Member(Sidecar):
    program = RELEASED

    def __init__(self, site: Site, name: str) -> None:
        self.peer_port = site.port()
        route = f"{site.relay_ports[name]}:{self.peer_port}"
        self.relay = site.spawn(f"{name}-relay", [sys.executable, site.home / "relay.py", route])
        self.flush_ms = site.home / f"{name}.flush-ms"
        self.flush_ms.write_text("0")

        raft = {"type": "raft", "members": MEMBERS}
        # The workers delete groups and maps.
        rule = {"access": "administer", "default": True}
        groups = {each: {**raft, "clients": [{"namespace": each, **rule}], "quota": QUOTA} for each in TENANTS}
        settings = {"management-group": raft, "partition-groups": groups, "peer": {"bind": f"{HOST}:{self.peer_port}"}}
        super().__init__(site, name, ["member"], settings, [site.home / "slowdisk", self.flush_ms])
