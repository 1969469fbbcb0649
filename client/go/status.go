package coterie

import (
	"context"

	"coterie.dev/client/go/internal/wire"
)

// Status is the cluster as one sidecar sees it.
type Status struct {
	// Member is the sidecar's name, and Version its release.
	Member, Version string
	// Cluster is the cluster's name. ClusterID is empty until the sidecar has formed or found the cluster.
	Cluster, ClusterID string
	// State is "starting", "waiting_for_members", "waiting_for_management_group", "refused", "running" or "draining".
	State string
	// Reason says why the sidecar is not running, or which partition is stalled.
	Reason string
	// Members lists the members of the cluster.
	Members []StatusMember
	// PartitionGroups starts with the management group.
	PartitionGroups []StatusPartitionGroup
}

// StatusMember is a member of the cluster.
type StatusMember struct {
	Name, Zone, Version string
	// Reachable says whether this sidecar reaches the member.
	Reachable bool
}

// StatusPartitionGroup is a partition group with its partitions.
type StatusPartitionGroup struct {
	Name string
	// Type is "raft" or "primary-backup".
	Type       string
	Partitions []StatusPartition
}

// StatusPartition is the health of one partition.
type StatusPartition struct {
	Partition int
	// Leader is the name of the member that leads the partition, or empty if that is unknown.
	Leader    string
	HasQuorum bool
	// ReadOnly says why the partition rejects writes. It is empty if the partition accepts them.
	ReadOnly string
}

// Status returns the cluster as the sidecar sees it, in any state of the sidecar. It makes one attempt, so a health
// check learns at once that the sidecar is down.
func (c *Client) Status(ctx context.Context) (Status, error) {
	found, err := c.clusterInfo.Status(ctx, &wire.StatusRequest{})
	if err != nil {
		return Status{}, err
	}
	return Status{
		Member: found.Member, Version: found.Version, Cluster: found.Cluster, ClusterID: found.ClusterId,
		State: found.State, Reason: found.Reason,
		Members:         convertAll(found.Members, statusMember),
		PartitionGroups: convertAll(found.PartitionGroups, statusPartitionGroup),
	}, nil
}

func statusMember(member *wire.ClusterMember) StatusMember {
	return StatusMember{Name: member.Name, Zone: member.Zone, Version: member.Version, Reachable: member.Reachable}
}

func statusPartitionGroup(group *wire.PartitionGroupStatus) StatusPartitionGroup {
	return StatusPartitionGroup{Name: group.Name, Type: group.Type, Partitions: convertAll(group.Partitions, statusPartition)}
}

func statusPartition(found *wire.PartitionStatus) StatusPartition {
	return StatusPartition{Partition: int(found.Partition), Leader: found.Leader, HasQuorum: found.HasQuorum, ReadOnly: found.ReadOnly}
}
