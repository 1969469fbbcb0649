"""Builds Patroni's view of a cluster from the entries of a map."""

from __future__ import annotations

import json
from collections.abc import Mapping

from coterie.map_event import Entry
from patroni.dcs import Cluster, ClusterConfig, Failover, Leader, Member, Status, SyncState, TimelineHistory


def cluster_from_entries(entries: Mapping[str, Entry]) -> Cluster:
    """`entries` has keys relative to the cluster's path, such as `leader`. A revision is what Patroni calls version."""
    texts = {key: entry.value.decode(errors="replace") for key, entry in entries.items()}
    versioned = {key: (entry.revision, texts[key]) for key, entry in entries.items()}

    members = {}
    for key, (revision, text) in versioned.items():
        directory, _, name = key.rpartition("/")
        if directory == "members":
            members[name] = Member.from_node(revision, name, None, text)

    leader = None
    if "leader" in versioned:
        revision, name = versioned["leader"]
        # The leader's member key may expire first.
        leader = Leader(revision, None, members.get(name, Member(-1, name, None, {})))

    return Cluster(
        texts.get("initialize"),
        ClusterConfig.from_node(*versioned["config"]) if "config" in versioned else None,
        leader,
        Status.from_node(texts.get("status") or texts.get("optime/leader")),
        list(members.values()),
        Failover.from_node(*versioned["failover"]) if "failover" in versioned else None,
        SyncState.from_node(*versioned["sync"]) if "sync" in versioned else SyncState.empty(),
        TimelineHistory.from_node(*versioned["history"]) if "history" in versioned else None,
        _failsafe_topology(texts.get("failsafe", "")),
    )


def _failsafe_topology(text: str) -> dict[str, str] | None:
    try:
        topology = json.loads(text)
    except ValueError:
        return None
    return topology if isinstance(topology, dict) else None
