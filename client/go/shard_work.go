package coterie

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

const (
	// rerunPause is how long a shard's work pauses after it has returned without an error.
	rerunPause = time.Second
	// earlierRunTimeout is how long a shard waits for its earlier work or handlers. It equals the default release timeout.
	earlierRunTimeout = 5 * time.Second
)

// Shard is an owned shard, as [Group.OwnShards] passes it. Each run of the work has its own value, and a handler gets
// that of the latest run.
type Shard struct {
	period *shardPeriod
	// The mutex of the owned shards guards these.
	isReady, hasReturned, hasFailed bool
	handlers                        int // those that run with this value
}

// Index returns the shard's index, from 0.
func (s *Shard) Index() int { return s.period.index }

// Token returns the fencing token, which is greater than that of every earlier owner of the shard.
func (s *Shard) Token() Token { return s.period.token }

// Contains reports whether a key belongs to this shard.
func (s *Shard) Contains(key string) bool {
	return ShardOf(key, s.period.owned.runner.count) == s.Index()
}

// Fence returns the fence of this ownership for [Map.Fenced]. Read a checkpoint through it too.
func (s *Shard) Fence() Fence {
	group := s.period.owned.member.group
	return Fence{Group: group.name, PartitionGroup: group.partitionGroup, Token: uint64(s.Token()), OfShard: true, Shard: s.Index()}
}

// IsHeld reports whether this run or handler may act for the shard at this moment, as [Member.Guard] does for a leader. It
// stays true while cancelled work writes its last checkpoint before a release. It is false once the run has failed.
// After a return without a failure, it is true only while a handler or [Shard.TryRun] runs with this value.
func (s *Shard) IsHeld() bool {
	s.period.owned.mu.Lock()
	defer s.period.owned.mu.Unlock()
	isInUse := !s.hasReturned || s.handlers > 0
	return isInUse && !s.hasFailed && s.period.held.Err() == nil && s.period.isValid()
}

// Ready lets the shard's messages through; see [ShardOptions.WaitForReady]. Only the current run's call has an effect.
func (s *Shard) Ready() {
	s.period.owned.mu.Lock()
	defer s.period.owned.mu.Unlock()
	s.isReady = s.isReady || !s.hasReturned
}

// TryRun calls f as part of this run of the shard's work, and reports whether it did. Use it for requests that arrive
// in other goroutines, as from a work queue or an HTTP server. It returns false once the run is cancelled or has returned.
//
// A release waits for f. The context of f derives from ctx. It also ends when f returns, when a release has waited for
// the group's release timeout, when the shard is lost or cannot be confirmed, and 5 s after the work has failed.
// A panic of f reaches the caller.
func (s *Shard) TryRun(ctx context.Context, f func(ctx context.Context)) bool {
	if !s.admitCall() {
		return false
	}
	defer s.period.owned.endHandler(s)

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(s.period.promised, func() { cancel(context.Cause(s.period.promised)) })
	defer stop()

	f(ctx)
	return true
}

func (s *Shard) admitCall() bool {
	s.period.owned.mu.Lock()
	defer s.period.owned.mu.Unlock()
	if s.hasReturned || !s.period.isWorking() {
		return false
	}

	s.beginHandler()
	return true
}

// beginHandler makes a release wait for one more handler. The caller holds the mutex.
func (s *Shard) beginHandler() {
	s.period.handlers.Add(1)
	s.handlers++
}

// shardPeriod is a shard's runs and handlers until the ownership ends, the validity lapses or the work fails.
type shardPeriod struct {
	*ownership
	held, working context.Context // of the handlers, and of the work
	abort, stop   context.CancelCauseFunc
	promised      context.Context // of TryRun: held, until a release is overdue
	expire        context.CancelCauseFunc
	handlers      sync.WaitGroup
	returned      chan struct{} // closed when the work and the handlers have returned
	run           *Shard        // the latest, or nil; the mutex of the owned shards guards it
}

func (r *shardRunner) start(shard *ownership) *shardPeriod {
	period := &shardPeriod{ownership: shard, returned: make(chan struct{})}
	period.held, period.abort = context.WithCancelCause(r.values)
	period.working, period.stop = context.WithCancelCause(period.held)
	period.promised, period.expire = context.WithCancelCause(period.held)
	earlier := r.latest[shard.index]

	r.runs.Go(func() {
		defer close(period.returned)
		if r.takeTurn(period, earlier) {
			for ; period.working.Err() == nil; sleep(period.working, rerunPause) {
				period.runWork()
			}
			period.handlers.Wait()
		}
	})
	return period
}

// takeTurn waits for the shard's earlier period, if any, and reports whether this one may start.
func (r *shardRunner) takeTurn(period, earlier *shardPeriod) bool {
	isHung := false
	if earlier != nil {
		select {
		case <-earlier.returned:
		case <-period.working.Done():
		case <-time.After(earlierRunTimeout):
			isHung = true
			slog.WarnContext(period.working, "coterie: earlier shard work hangs", "group", r.group.name, "shard", period.index)
		}
	}

	period.owned.mu.Lock()
	defer period.owned.mu.Unlock()
	switch {
	case period.working.Err() != nil:
		return false
	case isHung && earlier.ownership == period.ownership: // only a new token fences it
		period.owned.release(period.ownership, now(), nil)
		return false
	default:
		r.latest[period.index] = period
		return true
	}
}

// isWorking reports whether a run or a handler may start. The caller holds the mutex.
func (p *shardPeriod) isWorking() bool { return p != nil && p.working.Err() == nil && p.isValid() }

// runWork runs the work once. A failure ends the period.
func (p *shardPeriod) runWork() {
	owned, runner := p.owned, p.owned.runner
	owned.pacer.await(p.working)

	shard := &Shard{period: p, isReady: !runner.options.WaitForReady}
	owned.mu.Lock()
	if !p.isWorking() {
		owned.mu.Unlock()
		return
	}
	p.run = shard
	owned.mu.Unlock()

	err := p.call(p.working, "work", func(ctx context.Context) error { return runner.work(ctx, shard) })

	owned.mu.Lock()
	defer owned.mu.Unlock()
	shard.hasReturned = true
	if err != nil && p.isWorking() {
		shard.hasFailed, p.isFailing = true, true
		p.stop(nil)
		go p.fail(err) // a stop does not wait for the sidecar's response
	}
}

// fail ends the handlers of failed work, and lets the sidecar decide whether it runs again.
func (p *shardPeriod) fail(failure error) {
	select {
	case <-p.returned:
	case <-time.After(earlierRunTimeout):
	}
	p.abort(ownershipEnded("the shard's work has failed"))

	owned, member := p.owned, p.owned.member
	request := &wire.FailShardRequest{
		Group: member.group.name, PartitionGroup: member.group.partitionGroup, Member: uint64(member.ID()),
		Shard: uint32(p.index), Token: uint64(p.token), Error: cutText(failure.Error(), errorTextBytesMax),
	}
	var pause time.Duration
	err := repeatUntilDecided(member.lifetime, func(ctx context.Context) error {
		response, err := member.group.client.groups.FailShard(ctx, request)
		pause = milliseconds(response.GetRetryMs())
		return err
	})
	sleep(member.lifetime, pause)

	owned.mu.Lock()
	defer owned.mu.Unlock()
	if pause > 0 {
		p.isFailing = false
		owned.start(p.ownership)
	} else if err != nil && !p.hasEnded { // the sidecar has rejected the report
		owned.release(p.ownership, now(), nil)
	}
}

// call runs the work or a handler, and logs its failure.
func (p *shardPeriod) call(claim context.Context, what string, function func(context.Context) error) error {
	err := supervisor{ended: ownershipEnded("this run has returned")}.contain(claim, function)
	if err != nil && !isCancellation(claim, err) {
		slog.WarnContext(claim, "coterie: shard "+what+" failed", "group", p.owned.member.group.name, "shard", p.index, "error", err)
	}
	return err
}
