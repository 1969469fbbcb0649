package coterie

import (
	"context"
	"hash/crc32"
	"iter"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// ShardOf returns the shard of a key, from 0 to count-1: the CRC-32 of its bytes, modulo count. It is the same in all
// SDKs and releases. ShardOf panics if count is not positive.
func ShardOf(key string, count int) int {
	if count < 1 {
		panic("coterie: ShardOf needs a positive count")
	}
	return int(uint64(crc32.ChecksumIEEE([]byte(key))) % uint64(count))
}

// Shards holds the owners of a group's shards, or their changes.
type Shards struct {
	// Count is the group's number of shards, or 0 if no member has taken shards yet.
	Count int
	// RebalanceDelay is how long a new member waits before shards are taken from living owners for it.
	RebalanceDelay time.Duration
	// Whole says that Owners lists every shard. Otherwise it lists those that have changed.
	Whole bool
	// Owners is ordered by shard.
	Owners []ShardOwner
	// Revision is the revision of the change, or of the partition at the time of the read.
	Revision Revision
	// Failures lists, in a read, the shards that their owners have given up lately.
	Failures []ShardFailure
}

// ShardFailure is the last time that an owner gave up a shard, because its work kept failing.
type ShardFailure struct {
	// Shard is the shard's index.
	Shard int
	// Member is that owner.
	Member MemberID
	// Sidecar is the name of its sidecar.
	Sidecar string
	// Error is the last error of its work.
	Error string
	// Count is how often in a row the shard was given up.
	Count int
	// Failed is when it was last given up.
	Failed time.Time
}

// ShardOwner says who owns a shard.
type ShardOwner struct {
	// Shard is the shard's index.
	Shard int
	// Member is the owner. Its ID is 0 if the shard has none.
	Member OwningMember
	// Token is the owner's fencing token, or 0.
	Token Token
	// Releasing says whether the owner was asked to release the shard.
	Releasing bool
}

// OwningMember describes a member that owns shards.
type OwningMember struct {
	// ID identifies the member.
	ID MemberID
	// Sidecar is the name of the sidecar through which the member joined.
	Sidecar string
	// Metadata is application data, such as the member's address.
	Metadata map[string]string
}

// Shards reads the owners of all shards. The read is linearizable.
func (g *Group) Shards(ctx context.Context) (Shards, error) { return g.readShards(ctx, nil) }

// Owner reads who owns the shard of a key. It fails with [ErrMemberUnreachable] if no member has taken shards yet.
func (g *Group) Owner(ctx context.Context, key string) (ShardOwner, error) {
	shards, err := g.readShards(ctx, &key)
	if err != nil {
		return ShardOwner{}, err
	}
	if len(shards.Owners) == 0 {
		return ShardOwner{}, &Error{Code: ErrMemberUnreachable, Message: "no member has taken shards yet", Retry: RetryLater}
	}
	return shards.Owners[0], nil
}

func (g *Group) readShards(ctx context.Context, key *string) (Shards, error) {
	found, err := g.client.groups.GetShards(ctx, &wire.GetShardsRequest{Group: g.name, PartitionGroup: g.partitionGroup, Key: key})
	return shardsFromWire(found), err
}

// WatchShards yields the owners of all shards, and then those that change. After a broken connection it yields all
// again; see [Shards.Whole]. It may lag, so only [Shard.IsHeld] says who may act.
//
// It ends when the group is deleted, or with an error when the context ends or the failure is permanent.
func (g *Group) WatchShards(ctx context.Context) iter.Seq2[Shards, error] {
	changes := reconnectingStream(ctx,
		func(ctx context.Context) (grpc.ServerStreamingClient[wire.ShardsEvent], error) {
			return g.client.groups.WatchShards(ctx, &wire.WatchShardsRequest{Group: g.name, PartitionGroup: g.partitionGroup})
		},
		func(_ context.Context, event *wire.ShardsEvent) (*wire.Shards, error) {
			if event.GetDeleted() != nil {
				return nil, errStreamDone
			}
			return event.GetShards(), nil
		},
		ErrGroupUnknown)

	return func(yield func(Shards, error) bool) {
		changes(func(change *wire.Shards, err error) bool {
			return yield(shardsFromWire(change), err)
		})
	}
}

func shardsFromWire(found *wire.Shards) Shards {
	members := make(map[uint64]OwningMember, len(found.GetMembers()))
	for _, member := range found.GetMembers() {
		members[member.Id] = OwningMember{ID: MemberID(member.Id), Sidecar: member.Sidecar, Metadata: member.Metadata}
	}

	shards := Shards{
		Count: int(found.GetCount()), RebalanceDelay: milliseconds(found.GetRebalanceDelayMs()),
		Whole: found.GetWhole(), Revision: Revision(found.GetRevision()),
	}
	for _, owner := range found.GetOwners() {
		shards.Owners = append(shards.Owners, ShardOwner{
			Shard: int(owner.Shard), Member: members[owner.Member], Token: Token(owner.Token), Releasing: owner.Releasing,
		})
	}
	for _, failure := range found.GetFailures() {
		shards.Failures = append(shards.Failures, ShardFailure{
			Shard: int(failure.Shard), Member: MemberID(failure.Member), Sidecar: failure.Sidecar, Error: failure.Error,
			Count: int(failure.Count), Failed: optionalTime(failure.FailedMs),
		})
	}
	return shards
}
