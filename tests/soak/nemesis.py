"""The faults. Each returns the proof of its effect, or fails. A sleep here is the duration of a fault.

`Testbed.heal` follows every fault: it restarts and resumes the processes, and makes the disks fast.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from random import Random
from signal import SIGKILL, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2
from uuid import uuid4

from pod import GRACE_PERIOD, wait_until
from processes import http
from programs import PRESENT
from relay import DELAY_SECONDS
from sidecars import CERTIFICATE_SECONDS, TENANTS, Member, Sidecar
from testbed import Testbed, WorkerPod
from worker import BURST

FLUSH_MS = 300
SHORT_CERTIFICATE_SECONDS = 20


class Nemesis:
    def __init__(self, bed: Testbed, seed: int) -> None:
        self._bed, self._chance = bed, Random(seed)

    def schedule(self) -> Iterator[list[Callable[[], str]]]:
        """Yields rounds, each of which has every kind of fault. The first begins with the upgrade."""
        faults = [self.kill_member, self.kill_leader, self.kill_majority, self.kill_sidecar, self.kill_application]
        faults += [self.pause_leader, self.pause_sidecar, self.pause_application, self.slow_disks, self.slow_links]
        faults += [self.roll_members, self.roll_pods, self.roll_primary, self.backup, self.renew, self.burst]

        yield [self.upgrade, *self._chance.sample(faults, len(faults))]
        while True:
            yield self._chance.sample(faults, len(faults))

    def _excuse(self, pods: Sequence[WorkerPod] = (), *, postgres: bool = False) -> None:
        """Until the recovery, these pods may lose claims, their tenants' shards may move, or PostgreSQL fail over."""
        names, tenants = [pod.name for pod in pods], [pod.tenant.name for pod in pods]
        self._bed.site.journal.record("excuse", pods=names, tenants=tenants, postgres=postgres)

    def _last(self) -> None:
        """Outlasts a session, and often the time after which a PostgreSQL primary without its store demotes."""
        time.sleep(self._chance.uniform(6, 14))

    # Members.

    def kill_member(self) -> str:
        member = self._chance.choice(self._bed.mortal_members)
        member.stop(SIGKILL)
        wait_until(lambda: self._bed.veteran_member.metrics().get("members_unreachable"), "a member is missed", 0.25)
        self._last()
        return f"{member.name} was unreachable"

    def kill_leader(self) -> str:
        return self._depose(self._chance.choice(self._bed.mortal_members), lambda member: member.stop(SIGKILL))

    def pause_leader(self) -> str:
        return self._depose(self._chance.choice(self._bed.members), lambda member: member.daemon.send(SIGSTOP))

    def _depose(self, member: Member, hit: Callable[[Member], None]) -> str:
        group = self._chance.choice(["system", *TENANTS])
        witness = next(other for other in self._bed.members if other is not member)
        if self._bed.wait_for_members()[group] != member.name:
            self._bed.coterie("transfer", f"{group}/1", f"--to={member.name}")
        wait_until(lambda: witness.raft_leaders().get(group) == member.name, f"{member.name} leads {group}")

        hit(member)
        wait_until(lambda: witness.raft_leaders().get(group, member.name) != member.name, "another member leads")
        self._last()
        return f"{member.name} lost the lead of {group}"

    def kill_majority(self) -> str:
        self._excuse(self._bed.pods, postgres=True)
        for member in self._bed.mortal_members:
            member.stop(SIGKILL)
        wait_until(lambda: self._bed.veteran_member.metrics().get("has_quorum") == 0, "the quorum is lost", 0.25)
        self._last()
        return f"{self._bed.veteran_member.name} had no quorum"

    def slow_disks(self) -> str:
        members = self._chance.sample(self._bed.members, self._chance.choice([1, 3]))
        for member in members:
            member.flush_ms.write_text(str(FLUSH_MS))
        before = members[0].metrics()
        self._last()

        after, histogram = members[0].metrics(), "log_flush_duration_seconds"
        seconds, count = (after[name] - before[name] for name in (f"{histogram}_sum", f"{histogram}_count"))
        proof = f"a flush took {seconds / count:.2f} s on {len(members)} of the members"
        assert 1_000 * seconds / count > FLUSH_MS / 2, proof
        return proof

    def slow_links(self) -> str:
        members = self._chance.sample(self._bed.members, self._chance.choice([1, 3]))
        witness = next(other for other in self._bed.members if other is not members[0])
        for member in members:
            member.relay.send(SIGUSR1)
        self._last()
        metrics = witness.metrics()
        for member in members:
            member.relay.send(SIGUSR2)

        seconds = metrics[f'peer_last_round_trip_seconds{{member="{members[0].name}"}}']
        proof = f"a round trip took {seconds:.2f} s to {len(members)} of the members"
        assert seconds > DELAY_SECONDS, proof
        return proof

    # Pods.

    def kill_sidecar(self) -> str:
        return self._dispossess(self._bed.mortal_pods, lambda pod: pod.sidecar.stop(SIGKILL))

    def kill_application(self) -> str:
        return self._dispossess(self._bed.mortal_pods, lambda pod: pod.stop(gracefully=False))

    def pause_sidecar(self) -> str:
        return self._dispossess(self._bed.pods, lambda pod: pod.sidecar.daemon.send(SIGSTOP))

    def pause_application(self) -> str:
        return self._dispossess(self._bed.pods, lambda pod: pod.worker.driver.pause())

    def _dispossess(self, pods: Sequence[WorkerPod], hit: Callable[[WorkerPod], None]) -> str:
        """Hits a pod while it has every kind of claim, and waits until other pods have them."""
        pod = self._chance.choice(pods)
        others = [other.worker for other in self._bed.pods if other.tenant is pod.tenant and other is not pod]
        wait_until(lambda: "leader" in pod.worker.claims, f"{pod.name} leads")
        claims = {"leader", *pod.worker.claims} - {f"lock-{pod.name}"}

        self._excuse([pod])
        hit(pod)
        since = time.monotonic()

        def have_moved() -> bool:
            return all(any(other.progress.get(claim, 0) > since for other in others) for claim in claims)

        wait_until(have_moved, f"other pods have {claims} of {pod.name}")
        return f"{len(claims)} claims of {pod.name} moved within {time.monotonic() - since:.1f} s"

    def burst(self) -> str:
        for pod in self._bed.pods:
            pod.run(pod.worker.burst())
        return f"each pod in turn got answers to {BURST} acquires and {BURST} increments"

    # Maintenance.

    def _replace(self, sidecar: Sidecar) -> None:
        sidecar.stop(SIGTERM)
        sidecar.program = PRESENT
        sidecar.start()
        sidecar.wait_ready()
        self._bed.wait_for_members()

    def roll_members(self) -> str:
        for member in self._bed.mortal_members:
            self._replace(member)
        return ", ".join(f"start {each.status()['start_counter']} of {each.name}" for each in self._bed.mortal_members)

    def roll_pods(self) -> str:
        self._replace_pods(self._bed.mortal_pods)
        return f"{len(self._bed.mortal_pods)} pods are ready under new names"

    def _replace_pods(self, pods: Sequence[WorkerPod]) -> None:
        for pod in pods:
            self._excuse([pod])
            drained = http(pod.sidecar.api_port, "/v1/sidecar/drain", "POST", timeout=GRACE_PERIOD)
            pod.stop(gracefully=True)
            pod.sidecar.member_name = f"{pod.name}-{uuid4().hex[:8]}"
            self._replace(pod.sidecar)
            pod.start()
            assert drained is not None, f"the preStop hook of {pod.name} has failed"

    def roll_primary(self) -> str:
        self._excuse(postgres=True)
        roles = self._bed.patroni.wait_healthy()
        roles.primary.patroni.send(SIGTERM)
        try:
            wait_until(lambda: roles.standby.health("primary"), "the standby is promoted", 0.25)
            self._replace(self._bed.patroni_sidecars[self._bed.patroni.nodes.index(roles.primary)])
        finally:
            roles.primary.patroni.restart()
        return f"{roles.standby.name} took over from {roles.primary.name}"

    def upgrade(self) -> str:
        bed = self._bed
        old = bed.veteran_member.metrics()["machine_version"]
        for member in bed.members:
            self._replace(member)
            stalled = bed.wait_for_progress()
            assert not stalled, f"no progress after the upgrade of {member.name}: {stalled}"
        for sidecar in bed.patroni_sidecars:
            self._replace(sidecar)
        self._replace_pods(bed.pods)

        # The version alone proves nothing, because a tree may have the same one as its latest release.
        programs = {Path(f"/proc/{each.daemon.process.pid}/exe").readlink().name for each in bed.sidecars}
        assert programs == {PRESENT}, f"the sidecars run {programs}"
        new = bed.veteran_member.metrics()["supported_machine_version"]
        wait_until(lambda: all(each.metrics().get("machine_version") == new for each in bed.sidecars), "it rises", 1)
        return f"all run the new program, and the machine version went from {old:.0f} to {new:.0f}"

    def backup(self) -> str:
        written = {f"{pod.tenant.name}/1": pod.tenant.revision for pod in self._bed.pods}
        taken = self._bed.coterie("backup", str(self._bed.site.home / "backups"), "--keep=2")
        verified = self._bed.coterie("inspect", taken["backup"])

        saved = {each["partition"]: int(each["revision"]) for each in verified["partitions"]}
        assert all(saved[name] >= revision for name, revision in written.items()), f"{saved} lacks writes of {written}"
        return f"the verified file has the revisions {saved}"

    def renew(self) -> str:
        """Lets every sidecar's previous certificate expire, and then forces new handshakes."""
        sidecars = self._bed.sidecars
        for seconds in (SHORT_CERTIFICATE_SECONDS, CERTIFICATE_SECONDS):
            previous_expiry = max(sidecar.expiry for sidecar in sidecars)
            for sidecar in sidecars:
                sidecar.renew(seconds)
            for sidecar in sidecars:
                wait_until(sidecar.has_loaded_certificate, f"{sidecar.name} loads its certificate", 0.25)
        wait_until(lambda: time.time() > previous_expiry + 1, "the previous certificates expire")

        for member in self._bed.members:
            member.relay.send(SIGKILL)
            member.relay.restart()
        return f"{len(sidecars)} certificates were replaced and expired, and all connections were cut"
