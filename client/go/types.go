package coterie

import (
	"time"

	"coterie.dev/client/go/internal/wire"
)

// Term is the number of a leadership period in a group. Use it as a fencing token for external resources.
//
// Each new leader gets a higher term, even if the group was deleted and created again. Term 0 means that the group has
// had no leader.
type Term uint64

// MemberID identifies a group member. IDs increase in join order and are never reused. Zero means no member.
type MemberID uint64

// Revision is a position in the sequence of a partition's changes. Revisions of one partition only increase.
type Revision uint64

// Token is the fencing token of a lock holder. It is greater than the tokens of all earlier holders. Pass it to the
// resource that the lock protects, and let the resource reject any token lower than the highest it has seen.
type Token uint64

// Consistency is the consistency level of a read.
type Consistency int

const (
	// Linearizable reads include every write that was acknowledged before the read started. They need a quorum, and do
	// not depend on clocks.
	Linearizable Consistency = iota
	// Leased reads involve only the partition's leader. They are linearizable as long as the members' clocks run at
	// about the same rate.
	Leased
	// Stale reads return the state of the sidecar or a nearby replica. They need no quorum.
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

// Replication holds the replication settings of a map, lock or group in an in-memory partition group. The zero value
// uses the partition group's settings.
type Replication struct {
	// Backups is the number of replicas in addition to the primary. Nil uses the partition group's number.
	Backups *int
	// Acknowledged says when a write is acknowledged.
	Acknowledged Acknowledged
}

// Acknowledged says when a write to an in-memory partition is acknowledged.
type Acknowledged int

const (
	// AsTheGroup uses the partition group's setting.
	AsTheGroup Acknowledged = iota
	// ByAll acknowledges a write once all in-sync replicas have it.
	ByAll
	// ByPrimary acknowledges a write once the primary has it. If the primary then fails, the writes of its last 100 ms
	// may be lost. Only maps support this.
	ByPrimary
)

func (r Replication) wire() *wire.Replication {
	// Acknowledged has the same numeric values as wire.ReplicationMode.
	settings := &wire.Replication{Mode: wire.ReplicationMode(r.Acknowledged)}
	if r.Backups != nil {
		settings.Backups = new(uint32(max(*r.Backups, 0)))
	}
	return settings
}

func replication(settings *wire.Replication) Replication {
	return Replication{Backups: new(int(settings.GetBackups())), Acknowledged: Acknowledged(settings.GetMode())}
}

// SessionState is the state of a session or a watch, which says whether its data is current.
type SessionState int

const (
	// SessionLive means that the data is current.
	SessionLive SessionState = iota + 1
	// SessionSuspended means that contact is interrupted and the data may be stale. The state becomes live again, or
	// lost.
	SessionSuspended
	// SessionLost means that the session has ended, and its memberships with it.
	SessionLost
)

// String returns "live", "suspended" or "lost".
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
		// Without a reported state, the data cannot be assumed current.
		return SessionSuspended
	}
}

// GroupConfig is a group's configuration, which all its clients share.
type GroupConfig struct {
	// ReleaseTimeout is how long a leader may take to release after it was asked to: at most an hour, in whole
	// milliseconds. Nil means 5 s.
	ReleaseTimeout *time.Duration
	// MaxMembers is the maximum number of members, 1 to 16,000. Zero means 10,000.
	MaxMembers uint32
}

func (c GroupConfig) wire() *wire.GroupConfig {
	var config wire.GroupConfig
	if c.ReleaseTimeout != nil {
		config.ReleaseTimeoutMs = new(uint64(max(0, c.ReleaseTimeout.Milliseconds())))
	}
	if c.MaxMembers != 0 {
		config.MaxMembers = &c.MaxMembers
	}
	return &config
}

func groupConfig(config *wire.GroupConfig) GroupConfig {
	decoded := GroupConfig{MaxMembers: config.GetMaxMembers()}
	if config != nil && config.ReleaseTimeoutMs != nil {
		decoded.ReleaseTimeout = new(milliseconds(*config.ReleaseTimeoutMs))
	}
	return decoded
}

// MemberInfo describes a member of a group.
type MemberInfo struct {
	// ID identifies the member.
	ID MemberID
	// Metadata is application data.
	Metadata map[string]string
	// Zone is the member's failure domain, or empty if unknown.
	Zone string
	// Sidecar is the name of the sidecar through which the member joined.
	Sidecar string
	// Joined is when the member joined, by the clock of the partition's leader.
	Joined time.Time
	// Candidate says whether the member can be elected.
	Candidate bool
	// Suspension says, in the result of [Group.Get], why the member is no candidate for the moment. It is empty if the
	// member is not suspended.
	Suspension string
}

func memberInfo(member *wire.Member) MemberInfo {
	return MemberInfo{
		ID:         MemberID(member.GetId()),
		Metadata:   member.GetMetadata(),
		Zone:       member.GetZone(),
		Sidecar:    member.GetSidecar(),
		Joined:     time.UnixMilli(int64(member.GetJoinedMs())),
		Candidate:  member.GetCandidate(),
		Suspension: member.GetSuspension(),
	}
}

// GroupInfo is the state of a group at one revision.
type GroupInfo struct {
	// Name is the group's name.
	Name string
	// Term is the current term, or 0 before the first election.
	Term Term
	// Leader is the leader's ID, or 0 while the group has none.
	Leader MemberID
	// Releasing says whether the leader was asked to release.
	Releasing bool
	// Members lists the members in join order.
	Members []MemberInfo
	// Config is the configuration, with defaults filled in.
	Config GroupConfig
	// Revision is the partition's revision at the time of the read.
	Revision Revision
	// StaleFor is, for a stale read, the time since the replica last heard from its leader. Otherwise it is 0.
	StaleFor time.Duration
	// PartitionGroup is the partition group that stores the group.
	PartitionGroup string
}

// Member returns the member with this ID, and whether it exists.
func (g GroupInfo) Member(id MemberID) (MemberInfo, bool) {
	for _, member := range g.Members {
		if member.ID == id {
			return member, true
		}
	}
	return MemberInfo{}, false
}

func groupInfo(group *wire.Group) GroupInfo {
	return GroupInfo{
		Name:           group.GetName(),
		Term:           Term(group.GetTerm()),
		Leader:         MemberID(group.GetLeader()),
		Releasing:      group.GetReleasing(),
		Members:        convertAll(group.GetMembers(), memberInfo),
		Config:         groupConfig(group.GetConfig()),
		Revision:       Revision(group.GetRevision()),
		StaleFor:       milliseconds(group.GetStaleMs()),
		PartitionGroup: group.GetPartitionGroup(),
	}
}

func convertAll[W, T any](items []W, convert func(W) T) []T {
	converted := make([]T, len(items))
	for at, item := range items {
		converted[at] = convert(item)
	}
	return converted
}
