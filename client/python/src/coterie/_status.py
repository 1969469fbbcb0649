"""The cluster as one sidecar sees it."""

from dataclasses import dataclass

from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, slots=True)
class ClusterMember:
    """A sidecar that is a member of the cluster."""

    name: str
    zone: str
    version: str
    voter: bool
    """Whether it votes in the management group."""
    reachable: bool
    """Whether this client's sidecar reaches it."""


@dataclass(frozen=True, slots=True)
class PartitionStatus:
    """One partition of a partition group."""

    partition_group: str
    partition: int
    leader: str
    """The name of the member that leads it; empty if unknown."""
    replicas: tuple[str, ...]
    """The names of the members that host it."""
    has_quorum: bool
    read_only: str
    """Why it rejects writes; empty if it accepts them."""


@dataclass(frozen=True, slots=True)
class Status:
    """The result of `Client.status`."""

    member: str
    """The name of this client's sidecar."""
    cluster: str
    state: str
    """`starting`, `waiting_for_members`, `waiting_for_management_group`, `refused`, `running` or `draining`."""
    reason: str
    """Why the sidecar is not running, or which partition is stalled."""
    version: str
    """The sidecar's release."""
    default_partition_group: str
    members: tuple[ClusterMember, ...]
    partitions: tuple[PartitionStatus, ...]
    """The partitions of all partition groups, the management group's first."""


def status_from_wire(status: v1.StatusResponse) -> Status:
    members = (ClusterMember(each.name, each.zone, each.version, each.voter, each.reachable) for each in status.members)
    partitions = (
        PartitionStatus(group.name, each.partition, each.leader, tuple(each.replicas), each.has_quorum, each.read_only)
        for group in status.partition_groups
        for each in group.partitions
    )
    return Status(
        member=status.member,
        cluster=status.cluster,
        state=status.state,
        reason=status.reason,
        version=status.version,
        default_partition_group=status.default_partition_group,
        members=tuple(members),
        partitions=tuple(partitions),
    )
