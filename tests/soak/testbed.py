"""All that runs in a soak test. The faults use the main thread, and the workers share an event loop in another."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import time
from collections.abc import Coroutine
from contextlib import suppress
from random import Random
from threading import Thread
from typing import Any, TypeVar

from authority import YEAR_SECONDS
from inserter import Inserter
from nodes import patroni_cluster
from pod import HOST, PATIENCE, wait_until
from programs import driver_commands
from protocol import Driver
from sdk import Client
from sidecars import MEMBERS, TENANTS, ClientSidecar, Member, Site
from worker import TIMEOUT_MS, Tenant, Worker

T = TypeVar("T")


class WorkerPod:
    def __init__(self, site: Site, loop: asyncio.AbstractEventLoop, language: str, tenant: Tenant) -> None:
        self.name, self.language, self.tenant = f"{tenant.name}-{language}", language, tenant
        self._site, self._loop = site, loop
        self.sidecar = ClientSidecar(site, f"{self.name}-sidecar", tenant.name)
        self.start()
        site.stack.callback(self.stop, gracefully=False)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(PATIENCE)

    def start(self) -> None:
        async def start_worker() -> Worker:
            log, command = self._site.logs / f"{self.name}.log", driver_commands(self._site.home)[self.language]
            driver = await Driver.start(
                ["sh", "-c", 'exec setsid setpriv --pdeathsig=KILL "$@" 2>>"$0"', log, *command]
            )
            client = await Client.connect(driver, self.sidecar.endpoint, TIMEOUT_MS)
            return Worker(self.name, self.tenant, self.sidecar.endpoint, client, self._site.journal)

        self.sidecar.wait_ready()
        self.worker, self._is_stopped = self.run(start_worker()), False

    def stop(self, *, gracefully: bool) -> None:
        self._is_stopped = True
        self.run(self.worker.stop(gracefully=gracefully))

    def revive(self) -> None:
        """Starts the application unless it runs."""
        if not self._is_stopped:
            if self.worker.driver.is_running:
                return
            self._site.journal.record("exit", name=self.name, code="unknown", expected=None)
        self.stop(gracefully=False)
        self.start()


class Testbed:
    """A veteran is a member or a pod that no fault restarts after the upgrade, so that its leaks add up."""

    def __init__(self, site: Site, chance: Random) -> None:
        self.site = site
        site.authority.issue(site.home / "operator", ["operator"], YEAR_SECONDS)
        self.members = [Member(site, name) for name in MEMBERS]
        self.veteran_member, *self.mortal_members = chance.sample(self.members, len(self.members))
        self.wait_for_members()

        self.patroni_sidecars = [ClientSidecar(site, f"postgres-{index}-sidecar", TENANTS[0]) for index in range(3)]
        stores = [{"coterie": {"endpoint": sidecar.endpoint}} for sidecar in self.patroni_sidecars]
        self.patroni = site.stack.enter_context(patroni_cluster(stores, site.logs))
        self.inserter = site.stack.enter_context(Inserter(self.patroni))
        self._rows: set[int] = set()

        loop = asyncio.new_event_loop()
        Thread(target=loop.run_forever, daemon=True).start()
        tenants = [Tenant(name) for name in TENANTS]
        self.pods = [WorkerPod(site, loop, each, tenant) for tenant in tenants for each in driver_commands(site.home)]
        # The number of languages is odd, so each half has every language and both tenants.
        self.veteran_pods, self.mortal_pods = self.pods[::2], self.pods[1::2]
        self.sidecars = [*self.members, *self.patroni_sidecars, *(pod.sidecar for pod in self.pods)]

    def veterans(self) -> list[str]:
        return [self.veteran_member.name, *(name for pod in self.veteran_pods for name in (pod.sidecar.name, pod.name))]

    def coterie(self, *arguments: str) -> Any:
        """Runs an administrator's command."""
        address, home = f"{HOST}:{self.veteran_member.peer_port}", self.site.home
        variables = {"COTERIE_ADMIN_MEMBER": address, "COTERIE_ADMIN_IDENTITY": str(home / "operator")}
        command = [str(home / "coterie"), "--json", *arguments]
        result = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def wait_for_members(self) -> dict[str, str]:
        """Waits until all members are ready and agree on the Raft leaders, and returns the leaders."""

        def agreed() -> dict[str, str] | None:
            first, *others = [member.raft_leaders() for member in self.members]
            return first if first.keys() == {"system", *TENANTS} and all(each == first for each in others) else None

        for member in self.members:
            member.wait_ready()
        return wait_until(agreed, "the members agree on their leaders", interval=0.25)

    def heal(self) -> None:
        """Ends every fault, also one that has failed halfway."""
        for member in self.members:
            member.flush_ms.write_text("0")
        for sidecar in self.sidecars:
            sidecar.revive()
            sidecar.daemon.send(signal.SIGCONT)
        for pod in self.pods:
            pod.revive()
            pod.worker.driver.resume()

    def wait_for_progress(self) -> list[str]:
        """Waits until everything has worked anew. Returns the activities of the workers that have not."""
        self.wait_for_members()
        since = time.monotonic()

        def stalled() -> list[str]:
            led = {pod.tenant.name for pod in self.pods if pod.worker.progress.get("leader", 0) > since}
            activities = [f"{pod.name}: {activity}" for pod in self.pods for activity in pod.worker.stalled(since)]
            return activities + [f"{tenant}: leader" for tenant in TENANTS if tenant not in led]

        self.patroni.wait_for_cycles()
        self.patroni.wait_healthy()
        self.inserter.wait_for_insert()
        with suppress(AssertionError):
            wait_until(lambda: not stalled(), "all workers make progress", interval=0.25)
            return []
        return stalled()

    def record_rows(self) -> None:
        sent, rows = time.monotonic(), self.inserter.stored_rows()
        self.site.journal.record("rows", sent=sent, added=list(rows - self._rows), removed=list(self._rows - rows))
        self._rows = rows

    def save_state(self, name: str) -> None:
        state = {sidecar.name: {"status": sidecar.status(), "metrics": sidecar.metrics()} for sidecar in self.sidecars}
        (self.site.logs / f"{name}.json").write_text(json.dumps(state, indent=1))
