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
//	work failed          returned   get 5 s    run again or given up, as the sidecar decides

// ownership is one grant of a shard.
type ownership struct {
	owned *ownedShards
	index int
	token Token

	// The mutex of owned guards these.
	period      *shardPeriod // the latest, or nil
	isReleasing bool
	releaseBy   instant
	isFailing   bool // from a failure until the sidecar allows another run, which may be never
	hasEnded    bool
}

// isValid reports whether the sidecar guarantees the ownership at this moment. The caller holds the mutex.
func (s *ownership) isValid() bool {
	isOverdue := s.isReleasing && s.releaseBy.isPast()
	return !s.hasEnded && !isOverdue && !s.owned.valid.until.isPast() && s.owned.member.lifetime.Err() == nil
}

func ownershipEnded(message string) error {
	return &Error{Code: ErrOwnershipEnded, Message: message, Retry: RetryNow}
}

// ownedShards holds the shards of one membership.
type ownedShards struct {
	runner     *shardRunner
	member     *Member
	expiry     *time.Timer
	deliveries runningWork
	pacer      startPacer

	mu         sync.Mutex
	shards     map[int]*ownership
	valid      validity
	isPaused   bool // the end of the validity has cancelled all runs
	isStopping bool
	hasEnded   bool
	lost       int // the shards that the current update has taken away
}

func newOwnedShards(runner *shardRunner, member *Member) *ownedShards {
	owned := &ownedShards{
		runner: runner, member: member, shards: map[int]*ownership{},
		pacer: startPacer{permits: make(chan struct{}, shardsMax), demand: make(chan struct{})},
	}
	owned.expiry = time.AfterFunc(0, func() { owned.update("", func() {}) })
	return owned
}

// monitor asks the sidecar for the member's shards until the membership ends.
func (o *ownedShards) monitor() {
	defer o.end()
	member, group := o.member, o.member.group
	request := &wire.SelfShardsRequest{Group: group.name, PartitionGroup: group.partitionGroup, Member: uint64(member.ID())}
	for member.lifetime.Err() == nil {
		at := now()
		delay := o.query(at, request)

		select {
		case <-member.shardsDue:
		case <-o.pacer.demand:
			sleep(member.lifetime, startRoundPause)
		case <-time.After(at.after(delay).remaining()):
		case <-member.Done():
		}
	}
}

// query makes one SelfShards call, advances the request's cursor, and returns the delay until the next call.
func (o *ownedShards) query(at instant, request *wire.SelfShardsRequest) time.Duration {
	ctx, cancel := context.WithTimeout(o.member.lifetime, confirmTimeout)
	defer cancel()
	started := uint32(o.pacer.unreported.Load())
	request.Started = &started
	report, err := o.member.group.client.groups.SelfShards(ctx, request)
	if err != nil {
		return queryRetryDelay // the join stream reports the end of the membership
	}

	request.After = report.Cursor
	cause := "the sidecar has ended the ownership"
	if sessionState(report.Session) == SessionSuspended {
		cause = causeNoQuorum
	}
	o.update(cause, func() { o.apply(at, report) })
	o.pacer.allow(report.GetStarts(), started)
	return confirmationInterval(milliseconds(report.ValidMs))
}

// update cancels all runs if the validity has lapsed, and then makes a change. It logs what either has taken away.
func (o *ownedShards) update(cause string, change func()) {
	o.mu.Lock()
	if o.followValidity(); o.lost > 0 {
		cause = o.valid.lapseCause()
	}
	if !o.hasEnded {
		change()
	}
	lost := o.lost
	o.lost = 0
	o.mu.Unlock()

	if group := o.member.group; lost > 0 {
		group.client.logLoss("shards lost", "group", group.name, "count", lost, "cause", cause)
	}
}

// stopWork cancels all work, and starts no more.
func (o *ownedShards) stopWork() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isStopping = true
	for _, shard := range o.shards {
		if shard.period != nil {
			shard.period.stop(ownershipEnded("this member stops"))
		}
	}
}

// end ends all ownerships, before or after the membership ends.
func (o *ownedShards) end() {
	o.update(causeMembershipEnded, func() {
		o.hasEnded = true
		o.expiry.Stop()
		o.keepOnly(nil)
	})
}

// The callers of the following methods hold the mutex.

func (o *ownedShards) apply(at instant, report *wire.OwnedShards) {
	for _, index := range report.Lost {
		o.forget(int(index))
	}
	if report.Whole {
		o.keepOnly(report.Shards)
	}

	o.valid = newValidity(at, report.ValidMs)
	for _, listed := range report.Shards {
		index, token := int(listed.Shard), Token(listed.Token)
		if known := o.shards[index]; known == nil || known.token != token {
			o.forget(index)
			o.shards[index] = &ownership{owned: o, index: index, token: token}
		}
		if listed.Releasing {
			o.release(o.shards[index], at.after(milliseconds(listed.ReleaseMs)), o.runner.latest[index])
		}
		o.start(o.shards[index])
	}

	o.followValidity()
	o.expiry.Reset(o.valid.until.remaining())
}

// followValidity cancels all runs if the validity has ended, and starts them if it is back.
func (o *ownedShards) followValidity() {
	if o.isPaused == o.valid.until.isPast() {
		return
	}

	o.isPaused = !o.isPaused
	for _, shard := range o.shards {
		if o.isPaused {
			o.abort(shard, "the sidecar has not confirmed the shard in time")
		}
		o.start(shard)
	}
}

func (o *ownedShards) start(shard *ownership) {
	isIdle := shard.period == nil || shard.period.working.Err() != nil
	if isIdle && shard.isValid() && !o.isStopping && !shard.isReleasing && !shard.isFailing {
		shard.period = o.runner.start(shard)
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
	if shard := o.shards[index]; shard != nil {
		o.abort(shard, "this member has lost the shard")
		shard.hasEnded = true
		delete(o.shards, index)
	}
}

// abort cancels a shard's work and handlers. That is a loss unless they have returned.
func (o *ownedShards) abort(shard *ownership, why string) {
	if period := shard.period; period != nil && period.held.Err() == nil {
		select {
		case <-period.returned:
		default:
			o.lost++
		}
		period.abort(ownershipEnded(why))
	}
}

// release stops the shard's work and releases it. It waits for the period after, if that belongs to this ownership.
func (o *ownedShards) release(shard *ownership, by instant, after *shardPeriod) {
	if shard.isReleasing {
		return
	}
	shard.isReleasing, shard.releaseBy = true, by
	member, group, period := o.member, o.member.group, shard.period
	if period != nil {
		period.stop(ownershipEnded("this member was asked to release the shard"))
	}

	member.tasks.Go(func() {
		if after != nil && after.ownership == shard {
			// The sidecar reports the loss only as it lets the next owner start.
			overdue := time.AfterFunc(by.remaining(), func() { after.expire(ownershipEnded("the release timeout has passed")) })
			waitFor(member.lifetime, after.returned)
			overdue.Stop()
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
