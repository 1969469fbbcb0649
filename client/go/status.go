package coterie

import (
	"context"
	"time"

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
	// DefaultPartitionGroup serves the requests that name none. It is empty if there is no default.
	DefaultPartitionGroup string
	// StartCounter says how often a sidecar has started on this data directory.
	StartCounter uint64
	// Quotas lacks those of a partition group whose members do not respond in time.
	Quotas         []QuotaUsage
	SlowParts      []SlowPart
	LookAlikeNames []LookAlikeNames
}

// QuotaUsage is one quota of a partition group.
type QuotaUsage struct {
	PartitionGroup string
	// Resource is "memory" (in bytes), "names" or "client_sidecars".
	Resource    string
	Used, Limit uint64
}

// SlowPart is a part of a member that has been slow for several seconds.
type SlowPart struct {
	Member string
	// Part is "disk", "link", "cpu" or "dns".
	Part  string
	Delay time.Duration
}

// LookAlikeNames are stored names that look the same but differ in their bytes.
type LookAlikeNames struct {
	// Kind is "group", "map", "lock" or "queue". Only queues have a Group.
	Kind, PartitionGroup, Group string
	// Names are as stored, and Escaped as in a URL.
	Names, Escaped []string
}

// StatusMember is a member of the cluster.
type StatusMember struct {
	Name, Type, Address, Zone, Version string
	// Voter says whether it votes in the management group. A Retired member should host no replicas.
	Voter, Retired bool
	// Refused says why the member's data directory is refused, if it is.
	Refused string
	// Reachable says whether this sidecar reaches the member.
	Reachable bool
}

// StatusPartitionGroup is a partition group with its partitions.
type StatusPartitionGroup struct {
	Name string
	// Type is "raft" or "primary-backup".
	Type string
	// State is the lifecycle state, such as "running".
	State      string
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
	// Term is the Raft term, or the epoch of the primary.
	Term uint64
	// Replicas names the members that host the partition, and Leaving those whose replica is being removed.
	Replicas, Leaving []string
	// Local says whether this sidecar hosts a replica, and Applied is the last log index that it has applied.
	Local   bool
	Applied uint64
	// InSync names the in-sync replicas of a primary-backup partition, and DataLosses counts how often it lost them all.
	InSync     []string
	DataLosses uint64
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
		State: found.State, Reason: found.Reason, DefaultPartitionGroup: found.DefaultPartitionGroup, StartCounter: found.StartCounter,
		Members:         convertAll(found.Members, statusMember),
		PartitionGroups: convertAll(found.PartitionGroups, statusPartitionGroup),
		Quotas:          convertAll(found.Quotas, quotaUsage),
		SlowParts:       convertAll(found.SlowParts, slowPart),
		LookAlikeNames:  convertAll(found.LookAlikeNames, lookAlikeNames),
	}, nil
}

func statusMember(member *wire.ClusterMember) StatusMember {
	return StatusMember{
		Name: member.Name, Type: member.Type, Address: member.Address, Zone: member.Zone, Version: member.Version,
		Voter: member.Voter, Retired: member.Retired, Refused: member.Refused, Reachable: member.Reachable,
	}
}

func statusPartitionGroup(group *wire.PartitionGroupStatus) StatusPartitionGroup {
	partitions := convertAll(group.Partitions, statusPartition)
	return StatusPartitionGroup{Name: group.Name, Type: group.Type, State: group.State, Partitions: partitions}
}

func statusPartition(found *wire.PartitionStatus) StatusPartition {
	return StatusPartition{
		Partition: int(found.Partition), Leader: found.Leader, HasQuorum: found.HasQuorum, ReadOnly: found.ReadOnly,
		Term: found.Term, Replicas: found.Replicas, Leaving: found.Leaving, Local: found.Local, Applied: found.Applied,
		InSync: found.InSync, DataLosses: found.DataLosses,
	}
}

func quotaUsage(quota *wire.QuotaUsage) QuotaUsage {
	return QuotaUsage{PartitionGroup: quota.PartitionGroup, Resource: quota.Resource, Used: quota.Used, Limit: quota.Limit}
}

func slowPart(slow *wire.SlowPart) SlowPart {
	return SlowPart{Member: slow.Member, Part: slow.Part, Delay: milliseconds(slow.DelayMs)}
}

func lookAlikeNames(set *wire.LookAlikeNames) LookAlikeNames {
	return LookAlikeNames{Kind: set.Kind, PartitionGroup: set.PartitionGroup, Group: set.Group, Names: set.Names, Escaped: set.Escaped}
}
