package coterie

import (
	"time"

	"coterie.dev/client/go/internal/wire"
)

// Term says who leads a group, as a number that only rises, also when the group is deleted and made again. Hand it to whatever
// the leader writes to, as a fencing token. 0: nobody has led yet.
type Term uint64

// MemberID names a member of a group. Ids rise in the order of joining and are never used again. 0: nobody.
type MemberID uint64

// Revision is a place among the changes of a partition. Those of one partition only rise.
type Revision uint64

// Token fences what the holder of a lock does: it is larger than that of every holder before. Hand it to whatever the lock
// protects, and let that refuse a smaller one than it has seen.
type Token uint64

// Consistency is how fresh a read must be, or was.
type Consistency int

const (
	// Linearizable: everything that was acknowledged before the read began is in it. Rests on no clock; needs a quorum.
	Linearizable Consistency = iota
	// Leased: as good as linearizable while the members' clocks run at about the same rate; asks the leader alone.
	Leased
	// Stale: what the sidecar, or a replica near it, knows. Needs no quorum.
	Stale
)

func (c Consistency) wire() wire.Consistency {
	switch c {
	case Stale:
		return wire.Consistency_CONSISTENCY_STALE
	case Leased:
		return wire.Consistency_CONSISTENCY_LEASED
	default:
		return wire.Consistency_CONSISTENCY_LINEARIZABLE
	}
}

// Replication is how a map, a lock or a group is to be replicated that lives in memory. The zero value: as its partition group has it.
type Replication struct {
	// Backups are the replicas beside the primary; nil: as many as the partition group has.
	Backups *int
	// Acknowledged says when a write is.
	Acknowledged Acknowledged
}

// Acknowledged is when a write to a partition in memory is acknowledged.
type Acknowledged int

const (
	// AsTheGroup: as the partition group has it.
	AsTheGroup Acknowledged = iota
	// ByAll: once all replicas that are in sync have it.
	ByAll
	// ByPrimary: by the primary alone. What it did in its last 100 ms may be lost with it. Only for maps.
	ByPrimary
)

func (r Replication) wire() *wire.Replication {
	// The numbers are the same.
	asked := &wire.Replication{Mode: wire.ReplicationMode(r.Acknowledged)}
	if r.Backups != nil {
		backups := uint32(max(*r.Backups, 0))
		asked.Backups = &backups
	}
	return asked
}

func replication(is *wire.Replication) Replication {
	backups := int(is.GetBackups())
	return Replication{Backups: &backups, Acknowledged: Acknowledged(is.GetMode())}
}

// SessionState says whether what this client was told can be relied upon.
type SessionState int

const (
	// SessionLive: up to date.
	SessionLive SessionState = iota + 1
	// SessionSuspended: not heard of in time; what is known may be stale. It becomes live again or lost.
	SessionSuspended
	// SessionLost: ended; the memberships on it are gone.
	SessionLost
)

// String gives the word that the sidecar uses.
func (s SessionState) String() string {
	switch s {
	case SessionLive:
		return "live"
	case SessionLost:
		return "lost"
	default:
		return "suspended"
	}
}

func sessionState(state wire.SessionState) SessionState {
	switch state {
	case wire.SessionState_SESSION_STATE_LIVE:
		return SessionLive
	case wire.SessionState_SESSION_STATE_LOST:
		return SessionLost
	default:
		// Whoever says nothing about freshness does not vouch for it.
		return SessionSuspended
	}
}

// GroupConfig is a group's replicated configuration.
type GroupConfig struct {
	// ReleaseTimeout is how long a leader that was asked to release may take; up to an hour, in whole milliseconds. nil: 5 s.
	ReleaseTimeout *time.Duration
	// MaxMembers is the largest number of members, 1 to 10,000. 0: 10,000.
	MaxMembers uint32
}

func (c GroupConfig) wire() *wire.GroupConfig {
	var config wire.GroupConfig
	if c.ReleaseTimeout != nil {
		ms := uint64(max(0, c.ReleaseTimeout.Milliseconds()))
		config.ReleaseTimeoutMs = &ms
	}
	if c.MaxMembers != 0 {
		config.MaxMembers = &c.MaxMembers
	}
	return &config
}

func groupConfig(config *wire.GroupConfig) GroupConfig {
	taken := GroupConfig{MaxMembers: config.GetMaxMembers()}
	if config != nil && config.ReleaseTimeoutMs != nil {
		timeout := milliseconds(*config.ReleaseTimeoutMs)
		taken.ReleaseTimeout = &timeout
	}
	return taken
}

// MemberInfo is a member of a group.
type MemberInfo struct {
	// ID names it.
	ID MemberID
	// Metadata is free for the application.
	Metadata map[string]string
	// Zone is its failure domain; empty if unknown.
	Zone string
	// Sidecar is the cluster member that holds it.
	Sidecar string
	// Joined is when it joined, by the clock of the partition's leader at that time.
	Joined time.Time
	// Candidate says whether it may be elected.
	Candidate bool
}

func memberInfo(member *wire.Member) MemberInfo {
	return MemberInfo{
		ID:        MemberID(member.GetId()),
		Metadata:  member.GetMetadata(),
		Zone:      member.GetZone(),
		Sidecar:   member.GetSidecar(),
		Joined:    time.UnixMilli(int64(member.GetJoinedMs())),
		Candidate: member.GetCandidate(),
	}
}

// GroupInfo is a group at one revision.
type GroupInfo struct {
	// Name is the group's.
	Name string
	// Term is the present one; 0 before the first leader.
	Term Term
	// Leader is who leads; 0 while nobody does.
	Leader MemberID
	// Releasing says whether the leader was asked to release.
	Releasing bool
	// Members are in the order of joining.
	Members []MemberInfo
	// Config has its defaults filled in.
	Config GroupConfig
	// Revision is the partition's, when this was read.
	Revision Revision
	// StaleFor is, for stale answers, how long ago the replica last heard from its leader; else 0.
	StaleFor time.Duration
	// PartitionGroup is the one that stores it.
	PartitionGroup string
}

// Member gives the member with this id, if it is there.
func (g GroupInfo) Member(id MemberID) (MemberInfo, bool) {
	for _, member := range g.Members {
		if member.ID == id {
			return member, true
		}
	}
	return MemberInfo{}, false
}

func groupInfo(group *wire.Group) GroupInfo {
	members := make([]MemberInfo, 0, len(group.GetMembers()))
	for _, member := range group.GetMembers() {
		members = append(members, memberInfo(member))
	}
	return GroupInfo{
		Name:           group.GetName(),
		Term:           Term(group.GetTerm()),
		Leader:         MemberID(group.GetLeader()),
		Releasing:      group.GetReleasing(),
		Members:        members,
		Config:         groupConfig(group.GetConfig()),
		Revision:       Revision(group.GetRevision()),
		StaleFor:       milliseconds(group.GetStaleMs()),
		PartitionGroup: group.GetPartitionGroup(),
	}
}
