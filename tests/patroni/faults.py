"""The faults, and a run of them under load. Each fault hits a healthy cluster."""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path
from random import Random
from threading import Event

from history import FaultWindow, Insert
from inserter import Inserter
from nodes import LOOP_WAIT, TTL, PatroniCluster, Roles, patroni_cluster
from pod import PATIENCE
from processes import Daemon, Victim
from stores import DOWN_SECONDS, Store

SIGNALS = {"kill": signal.SIGKILL, "pause": signal.SIGSTOP, "stop": signal.SIGTERM}

EXPIRY_SECONDS = TTL + 8
"""Long enough for the leader key to expire, and for a successor to take writes while the fault lasts."""


class Target(StrEnum):
    FOLLOWER = "a follower of the store"
    RAFT_LEADER = "the store's Raft leader"
    QUORUM = "two members of the store"
    PRIMARY_SIDECAR = "the primary's sidecar"
    PRIMARY_PATRONI = "the primary's Patroni"
    PRIMARY_POSTGRES = "the primary's PostgreSQL"
    PRIMARY_POD = "the primary's whole pod"
    STANDBY_SIDECAR = "the standby's sidecar"
    STANDBY_PATRONI = "the standby's Patroni"
    STANDBY_POSTGRES = "the standby's PostgreSQL"


@dataclass(frozen=True)
class Fault:
    action: str
    target: Target | None = None

    def __str__(self) -> str:
        return f"{self.action} {self.target}" if self.target else self.action

    def seconds(self) -> int:
        match self.action, self.target:
            case "kill" | "stop", Target.PRIMARY_POSTGRES | Target.STANDBY_POSTGRES:
                # Patroni restarts it.
                return 0
            case "kill" | "pause", Target.PRIMARY_PATRONI | Target.PRIMARY_POD:
                return EXPIRY_SECONDS
            case "pause", Target.PRIMARY_SIDECAR | Target.PRIMARY_POSTGRES | Target.QUORUM | Target.RAFT_LEADER:
                return EXPIRY_SECONDS
            case _:
                return DOWN_SECONDS


SWITCHOVER = Fault("switchover")
FAULTS = [*(Fault(action, target) for target in Target for action in SIGNALS), SWITCHOVER]
# A pod stops Patroni before the sidecar, so this is the stop of Patroni.
FAULTS.remove(Fault("stop", Target.PRIMARY_POD))


def find_victims(cluster: PatroniCluster, roles: Roles, store: Store, chance: Random) -> dict[Target, list[Victim]]:
    leader = store.wait_for_leader()
    followers = [member for member in store.members if member is not leader]
    primary, standby = roles.primary, roles.standby
    sidecars = {node.name: sidecar for node, sidecar in zip(cluster.nodes, store.sidecars, strict=True)}
    return {
        Target.FOLLOWER: [chance.choice(followers)],
        Target.RAFT_LEADER: [leader],
        Target.QUORUM: chance.sample([leader, *followers], 2),
        Target.PRIMARY_SIDECAR: [sidecars[primary.name]],
        Target.PRIMARY_PATRONI: [primary.patroni],
        Target.PRIMARY_POSTGRES: [primary.postgres],
        Target.PRIMARY_POD: [sidecars[primary.name], primary.patroni, primary.postgres],
        Target.STANDBY_SIDECAR: [sidecars[standby.name]],
        Target.STANDBY_PATRONI: [standby.patroni],
        Target.STANDBY_POSTGRES: [standby.postgres],
    }


def inject(fault: Fault, cluster: PatroniCluster, store: Store, chance: Random) -> None:
    """Returns when all processes run again."""
    roles = cluster.wait_healthy()
    if fault.target is None:
        cluster.patronictl("switchover", "--force", "--candidate", roles.standby.name)
        assert cluster.wait_healthy().primary is roles.standby, "the switchover has not promoted its candidate"
        return

    victims = find_victims(cluster, roles, store, chance)[fault.target]
    for victim in victims:
        victim.send(SIGNALS[fault.action])

    # `coterie up` counts from a process's exit, so all do. After SIGTERM, etcd stays in its quorum for some seconds.
    for victim in victims:
        if fault.action == "stop" and isinstance(victim, Daemon):
            victim.process.wait(PATIENCE)
    time.sleep(fault.seconds())

    for victim in victims:
        if fault.action == "pause":
            victim.send(signal.SIGCONT)
        else:
            victim.restart()


def wait_recovered(cluster: PatroniCluster, store: Store) -> None:
    store.wait_for_leader()
    cluster.wait_for_cycles()
    cluster.wait_healthy()


@dataclass(frozen=True)
class FaultRun:
    inserts: list[Insert]
    windows: list[FaultWindow]
    stored: set[int]
    """The rows of the last primary."""


def run_faults(store: Store, faults: Sequence[Fault], seed: int, logs: Path, cancelled: Event) -> FaultRun:
    """The seed chooses the order of the faults, their members, and their moments within Patroni's cycle."""
    chance, windows = Random(seed), []
    with patroni_cluster(store.sections, logs) as cluster:
        with Inserter(cluster) as inserter:
            inserter.wait_for_insert()
            for fault in chance.sample(faults, len(faults)):
                if cancelled.wait(chance.uniform(0, LOOP_WAIT)):
                    break
                print(time.strftime("%X"), f"{logs.name}: {fault}", flush=True)
                start = time.monotonic()
                inject(fault, cluster, store, chance)
                wait_recovered(cluster, store)

                may_fail_over = fault.target not in (Target.FOLLOWER, Target.RAFT_LEADER)
                windows.append(FaultWindow(str(fault), start, time.monotonic(), may_fail_over))
                inserter.wait_for_insert()

        run = FaultRun(inserter.inserts, windows, inserter.stored_rows())
    (logs / "history.json").write_text(json.dumps(asdict(run), default=sorted))
    return run
