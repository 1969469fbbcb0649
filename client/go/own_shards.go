package coterie

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// shardsMax is the most shards that a group can have.
const shardsMax = 4096

// ShardOptions holds the options of [Group.OwnShards].
type ShardOptions struct {
	// MaxShards is how many shards this member owns at most. Zero means no limit.
	MaxShards int
	// RebalanceDelay sets, for the whole group, how long a new member waits before shards are taken from living owners
	// for it. Nil keeps the group's delay, which is 30 s at first.
	RebalanceDelay *time.Duration
	// Metadata is application data that [Group.Owner] returns. At most 16 KiB.
	Metadata map[string]string
	// Receivers has the handlers for [Messages.SendToOwner], by connection name.
	Receivers map[string]ShardHandler
	// WaitForReady makes a shard's messages wait at their senders until the current run has called [Shard.Ready].
	WaitForReady bool
	// ConfirmTimeout lengthens the time for which this process may be frozen before its shards move, up to an hour. That
	// time is at least three session timeouts, and at least 15 s.
	ConfirmTimeout time.Duration
}

// OwnShards joins the group, and runs work in a goroutine for each shard that this member owns. The group has count
// shards, 1 to 4,096. The first call fixes that number until the group is deleted.
//
// If the member is asked to release a shard, loses it or cannot confirm it, work's context is cancelled with the cause
// [ErrOwnershipEnded]. The shard is released after work has returned, or at the group's release timeout. So work can
// write a last checkpoint, with [context.WithoutCancel].
//
// Runs start a few at a time, and each run's context ends when it returns. Work that returns or panics while the shard is
// owned runs again after a second. Errors and panics are logged with [slog.Default], and after three of them in a row
// the shard goes to another member.
//
// A run waits up to 5 s for the shard's earlier one to return. It then starts beside it, as in another process, and
// always with a higher token: a shard whose token is unchanged is released first.
//
// When ctx ends, OwnShards cancels all work, hands each shard over as its work returns, leaves, and returns nil. Like
// [Group.Lead], it joins again whenever the membership ends, and fails only if no retry can help.
func (g *Group) OwnShards(
	ctx context.Context, count int, options ShardOptions, work func(ctx context.Context, shard *Shard) error,
) error {
	if err := options.check(count); err != nil {
		return err
	}

	running, stop := context.WithCancel(ctx)
	defer stop()
	end, ok := g.client.work.begin(stop)
	if !ok {
		return clientClosed()
	}
	defer end()

	runner := &shardRunner{
		group: g, count: count, options: options, work: work,
		values: context.WithoutCancel(ctx), latest: map[int]*shardPeriod{},
	}
	defer runner.runs.Wait()
	joinOptions := JoinOptions{Metadata: options.Metadata, Declines: true, ConfirmTimeout: options.ConfirmTimeout}
	err := g.keepJoining(running, joinOptions, func(member *Member) (bool, error) {
		err := runner.own(running, member)
		return err == nil || joinMayPass(err) || errors.Is(err, ErrMemberUnknown) || errors.Is(err, ErrGroupUnknown), err
	})

	switch {
	case ctx.Err() != nil:
		return nil
	case running.Err() != nil:
		return clientClosed()
	default:
		return err
	}
}

func (o ShardOptions) check(count int) error {
	switch {
	case count < 1 || count > shardsMax:
		return invalidArgument("count: is %d; choose 1 to %d shards", count, shardsMax)
	case o.MaxShards < 0:
		return invalidArgument("MaxShards: is %d; choose a positive number, or 0 for no limit", o.MaxShards)
	case o.RebalanceDelay != nil && *o.RebalanceDelay < 0:
		return invalidArgument("RebalanceDelay: is %v; choose 0 or more", *o.RebalanceDelay)
	default:
		return nil
	}
}

// shardRunner is one call of [Group.OwnShards]. It outlasts its memberships, as their work may.
type shardRunner struct {
	group   *Group
	count   int
	options ShardOptions
	work    func(context.Context, *Shard) error
	values  context.Context // has the caller's values, and never ends
	runs    sync.WaitGroup
	// latest has each shard's last period that has started. The mutex of the present membership guards it.
	latest map[int]*shardPeriod
}

// own owns shards until the membership or the context ends. It fails only before it has begun to.
func (r *shardRunner) own(ctx context.Context, member *Member) error {
	joining, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	// The membership ends with its stream even if the call fails.
	defer func() { _ = member.Leave(r.values) }()

	owned := newOwnedShards(r, member)
	defer owned.end()
	for connection, handler := range r.options.Receivers {
		if err := owned.openReceiver(joining, connection, handler); err != nil {
			return err
		}
	}
	if err := r.take(joining, member, min(cmp.Or(r.options.MaxShards, r.count), r.count), r.options.RebalanceDelay); err != nil {
		return err
	}

	member.tasks.Go(owned.monitor)
	if waitFor(ctx, member.Done()); ctx.Err() != nil {
		r.drain(owned)
	}
	return nil
}

// drain stops all work. The sidecar asks for each shard, so that slow work delays no other. Without a quorum it cannot,
// and the end of the membership frees them all.
func (r *shardRunner) drain(owned *ownedShards) {
	member := owned.member
	asking, done := context.WithTimeout(member.lifetime, confirmTimeout)
	member.tasks.Go(func() {
		defer done()
		_ = repeatUntilDecided(member.lifetime, func(ctx context.Context) error { return r.take(ctx, member, 0, nil) })
	})

	owned.stopWork()
	r.runs.Wait()

	// Until the sidecar has asked, it delivers messages, which must return to their senders.
	<-asking.Done()
	owned.deliveries.stop()
	owned.deliveries.wait(confirmTimeout)
}

func (r *shardRunner) take(ctx context.Context, member *Member, most int, delay *time.Duration) error {
	request := &wire.TakeShardsRequest{
		Group: r.group.name, PartitionGroup: r.group.partitionGroup, Member: uint64(member.ID()),
		Shards: uint32(r.count), MaxShards: new(uint32(most)),
	}
	if delay != nil {
		request.RebalanceDelayMs = new(wireMilliseconds(*delay))
	}

	_, err := r.group.client.groups.TakeShards(ctx, request)
	return err
}
