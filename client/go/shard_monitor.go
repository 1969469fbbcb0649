package coterie

import (
	"context"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// As for a leader, shards are valid from before the SelfShards call that confirmed them, and a push only triggers a call.
//
//	event                work       handlers   then
//	release requested    cancelled  finish     released when both have returned
//	validity ended       cancelled  cancelled  run again with the same token, if it is confirmed
//	lost, or new token   cancelled  cancelled  forgotten

// Shard is one ownership of a shard, which [Group.OwnShards] passes to its work.
type Shard struct {
	owned *ownedShards
	index int
	token Token

	// The mutex of owned guards these.
	run         *shardRun // the latest, or nil
	isReleasing bool
	releaseBy   instant
	hasEnded    bool
}

// Index returns the shard's index, from 0.
func (s *Shard) Index() int { return s.index }

// Token returns the fencing token, which is greater than that of every earlier owner of the shard.
func (s *Shard) Token() Token { return s.token }

// Contains reports whether a key belongs to this shard.
func (s *Shard) Contains(key string) bool { return ShardOf(key, s.owned.runner.count) == s.index }

// Fence returns the fence of this ownership for [Map.Fenced]. A map learns of it only from a write, so make a fenced
// write before you read a checkpoint.
func (s *Shard) Fence() Fence {
	group := s.owned.member.group
	return Fence{Group: group.name, PartitionGroup: group.partitionGroup, Token: uint64(s.token), OfShard: true, Shard: s.index}
}

// IsHeld reports whether this member may act for the shard at this moment, as [Member.Guard] does for a leader. It stays
// true while cancelled work writes its last checkpoint before a release.
func (s *Shard) IsHeld() bool {
	s.owned.mu.Lock()
	defer s.owned.mu.Unlock()
	isOverdue := s.isReleasing && s.releaseBy.isPast()
	return !s.hasEnded && !isOverdue && !s.owned.validUntil.isPast() && s.owned.member.lifetime.Err() == nil
}

func (s *Shard) isWorking() bool { return s.run != nil && s.run.working.Err() == nil }

func ownershipEnded(message string) error {
	return &Error{Code: ErrOwnershipEnded, Message: message, Retry: RetryNow}
}

// ownedShards holds the shards of one membership.
type ownedShards struct {
	runner     *shardRunner
	member     *Member
	expiry     *time.Timer
	deliveries runningWork

	mu         sync.Mutex
	shards     map[int]*Shard
	validUntil instant
	isPaused   bool // the end of the validity has cancelled all runs
	isStopping bool
	hasEnded   bool
	refreshed  chan struct{} // closed after the next SelfShards call that starts
}

func newOwnedShards(runner *shardRunner, member *Member) *ownedShards {
	owned := &ownedShards{runner: runner, member: member, shards: map[int]*Shard{}, refreshed: make(chan struct{})}
	owned.expiry = time.AfterFunc(0, func() {
		owned.mu.Lock()
		defer owned.mu.Unlock()
		owned.followValidity()
	})
	return owned
}

// monitor asks the sidecar for the member's shards until the membership ends.
func (o *ownedShards) monitor() {
	defer o.end()
	member, group := o.member, o.member.group
	request := &wire.SelfShardsRequest{Group: group.name, PartitionGroup: group.partitionGroup, Member: uint64(member.ID())}
	for member.lifetime.Err() == nil {
		o.mu.Lock()
		refreshed := o.refreshed
		o.refreshed = make(chan struct{})
		o.mu.Unlock()

		delay := o.query(request)
		close(refreshed)

		select {
		case <-member.shardsChanged:
		case <-time.After(delay):
		case <-member.Done():
		}
	}
}

// query makes one SelfShards call, advances the request's cursor, and returns the delay until the next call.
func (o *ownedShards) query(request *wire.SelfShardsRequest) time.Duration {
	ctx, cancel := context.WithTimeout(o.member.lifetime, confirmTimeout)
	defer cancel()
	at := now()
	report, err := o.member.group.client.groups.SelfShards(ctx, request)
	if err != nil {
		return queryRetryDelay // the join stream reports the end of the membership
	}

	request.After = report.Cursor
	o.apply(at, report)
	return confirmationInterval(milliseconds(report.ValidMs))
}

// refresh waits for a SelfShards call that starts after this one.
func (o *ownedShards) refresh() {
	o.mu.Lock()
	refreshed := o.refreshed
	o.mu.Unlock()

	o.member.askForShards()
	waitFor(o.member.lifetime, refreshed)
}

func (o *ownedShards) apply(at instant, report *wire.OwnedShards) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.hasEnded {
		return
	}

	for _, index := range report.Lost {
		o.forget(int(index))
	}
	if report.Whole {
		o.keepOnly(report.Shards)
	}

	o.validUntil = at.after(milliseconds(report.ValidMs))
	for _, listed := range report.Shards {
		index, token := int(listed.Shard), Token(listed.Token)
		if known := o.shards[index]; known == nil || known.token != token {
			o.forget(index)
			o.shards[index] = &Shard{owned: o, index: index, token: token}
		}
		if listed.Releasing {
			o.release(o.shards[index], at.after(milliseconds(listed.ReleaseMs)), o.runner.latest[index])
		}
		o.start(o.shards[index])
	}

	o.followValidity()
	o.expiry.Reset(o.validUntil.remaining())
}

// stopWork cancels all work, and starts no more.
func (o *ownedShards) stopWork() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isStopping = true
	for _, shard := range o.shards {
		if shard.run != nil {
			shard.run.stop(ownershipEnded("this member stops"))
		}
	}
}

// end ends all ownerships, before or after the membership ends.
func (o *ownedShards) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hasEnded = true
	o.expiry.Stop()
	o.keepOnly(nil)
}

// The callers of the following methods hold the mutex.

// followValidity cancels all runs if the validity has ended, and starts them if it is back.
func (o *ownedShards) followValidity() {
	if o.isPaused == o.validUntil.isPast() {
		return
	}

	o.isPaused = !o.isPaused
	for _, shard := range o.shards {
		if o.isPaused && shard.run != nil {
			shard.run.abort(ownershipEnded("the sidecar has not confirmed the shard in time"))
		}
		o.start(shard)
	}
}

func (o *ownedShards) start(shard *Shard) {
	if !o.isPaused && !o.isStopping && !shard.isReleasing && !shard.isWorking() {
		shard.run = o.runner.start(shard)
	}
}

func (o *ownedShards) keepOnly(listed []*wire.OwnedShard) {
	isListed := make(map[int]bool, len(listed))
	for _, shard := range listed {
		isListed[int(shard.Shard)] = true
	}

	for index := range o.shards {
		if !isListed[index] {
			o.forget(index)
		}
	}
}

func (o *ownedShards) forget(index int) {
	shard := o.shards[index]
	if shard == nil {
		return
	}

	delete(o.shards, index)
	shard.hasEnded = true
	if shard.run != nil {
		shard.run.abort(ownershipEnded("this member has lost the shard"))
	}
}

// release stops the shard's work and releases it. It waits for the run after, if that belongs to this ownership.
func (o *ownedShards) release(shard *Shard, by instant, after *shardRun) {
	if shard.isReleasing {
		return
	}
	shard.isReleasing, shard.releaseBy = true, by
	member, group, run := o.member, o.member.group, shard.run
	if run != nil {
		run.stop(ownershipEnded("this member was asked to release the shard"))
	}

	member.tasks.Go(func() {
		if after != nil && after.shard == shard {
			waitFor(member.lifetime, after.returned)
		}
		o.mu.Lock()
		shard.hasEnded = true
		o.mu.Unlock()

		request := &wire.ReleaseShardsRequest{
			Group: group.name, PartitionGroup: group.partitionGroup, Member: uint64(member.ID()),
			Shards: []*wire.ShardToken{{Shard: uint32(shard.index), Token: uint64(shard.token)}},
		}
		// No timeout completes a release that the sidecar has not asked for.
		_ = repeatUntilDecided(member.lifetime, func(ctx context.Context) error {
			_, err := group.client.groups.ReleaseShards(ctx, request)
			return err
		})
	})
}
