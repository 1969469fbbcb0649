package coterie

// This file does for an older sidecar or cluster what a current one does itself: it keeps tasks held, counts their
// attempts, paces and retries the work on shards, and waits for numbers and members.

import (
	"context"
	"errors"
	"strings"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// attemptsJump is the step by which a restore or a recovery raises the attempt numbers of all tasks.
const attemptsJump = 1 << 20

const (
	// olderSidecarStarts is how many runs start after each SelfShards call. 4,096 shards then take about 6 s.
	olderSidecarStarts = 32
	// olderSidecarRetryPause is the pause before a shard's failed work runs again.
	olderSidecarRetryPause = time.Second
)

func allowedStarts(report *wire.OwnedShards) uint32 {
	if report.Starts == nil {
		return olderSidecarStarts
	}
	return *report.Starts
}

// isUnknownOperation reports whether the sidecar is older than an operation, and so finds no request in it.
func isUnknownOperation(failure *wire.Failure) bool {
	return Code(failure.Code) == ErrInvalidArgument && strings.Contains(failure.Message, "not known to this version")
}

// isFromOlderSidecar reports whether the task's sidecar lacks starts, heartbeats and retry policies.
func (t *Task) isFromOlderSidecar() bool { return t.task.MaxAttempts == 0 }

// keepExtended extends a task until the context ends. It calls cancel if the task is lost, and so extends a task without
// a hold time too.
func keepExtended(ctx context.Context, task *Task, cancel context.CancelCauseFunc) {
	var valid Deadline
	for ctx.Err() == nil {
		sleep(ctx, max(valid.Remaining()/3, heartbeatInterval))
		var err error
		if valid, err = task.Extend(ctx, 0); isTaskLost(err) {
			cancel(err)
		}
	}
}

// applyRetryPolicy requeues a task with the policy's pause, or fails it after the policy's last attempt.
func applyRetryPolicy(ctx context.Context, task *Task, policy RetryPolicy, failure error) error {
	used := task.Attempt() % attemptsJump
	if policy.isLast(used) {
		return task.Fail(ctx, deadLetterReason(failure))
	}
	return task.RequeueAfter(ctx, policy.pause(used))
}

// acquireByWatching tries to take n permits whenever the window has them.
func (r *RateLimiter) acquireByWatching(ctx context.Context, n int64) error {
	for {
		if acquired, err := r.TryAcquire(ctx, n); acquired || err != nil {
			return err
		}
		if err := r.taken.watchUntil(ctx, func(taken int64) bool { return taken <= r.limit-n }); err != nil {
			return err
		}
	}
}

// watchUntil watches the counter until its number is accepted.
func (c *Counter) watchUntil(ctx context.Context, accepts func(int64) bool) error {
	for { // a watch ends when its map is dropped
		for event, err := range c.entries.Watch(ctx, c.key) {
			if err != nil {
				return err
			}
			if value, ok := c.valueAfter(event.Change); ok {
				if number, err := c.parse(value); err != nil || accepts(number) {
					return err
				}
			}
		}
	}
}

// valueAfter returns the entry's value after a change, and whether the change tells it. The watch also reports the
// longer keys that start with the counter's, which follow it in a snapshot.
func (c *Counter) valueAfter(change MapChange) ([]byte, bool) {
	switch change := change.(type) {
	case Entries:
		if len(change.Entries) > 0 && change.Entries[0].Key == c.key {
			return change.Entries[0].Value, true
		}
		return nil, change.First
	case Put:
		return change.Entry.Value, change.Entry.Key == c.key
	case Removed:
		return nil, change.Key == c.key
	default:
		return nil, false
	}
}

// probe fails with [ErrNotInThisVersion] if the sidecar cannot wait for members. An entrant must know that before it
// joins: a watch that starts later can miss the moment at which the barrier was open.
func (b *Barrier) probe(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	request := &wire.WaitForMembersRequest{Group: b.group.name, PartitionGroup: b.group.partitionGroup, Members: 1, WaitMs: 1}
	_, err := b.group.client.groups.WaitForMembers(ctx, request)
	if errors.Is(err, ErrDeadlineExceeded) && ctx.Err() == nil {
		return nil
	}
	return err
}

// enterByWatching joins once its watch has started, and waits until the barrier is open. With an error, it returns the
// member that has joined.
func (b *Barrier) enterByWatching(ctx context.Context, options JoinOptions) (member *Member, _ error) {
	if _, err := b.group.Create(ctx, nil); err != nil {
		return nil, err
	}
	members := memberSet{}
	for event, err := range b.group.Watch(ctx) {
		if err == nil && member == nil && event.ID != "" {
			member, err = b.group.Join(ctx, options)
		}
		if err != nil {
			return member, err
		}
		if member == nil {
			continue
		}

		members.apply(event.Change)
		if members[member.ID()] && len(members) >= b.size {
			return member, nil
		}
		if !members[member.ID()] && b.hasEnded(ctx, member, event.Change) {
			break
		}
	}
	return member, &Error{Code: ErrMemberUnknown, Message: "the membership ended before the barrier opened: enter again", Retry: RetryNever}
}

// hasEnded reports whether a member that the watch does not show has left, rather than not appeared yet.
func (b *Barrier) hasEnded(ctx context.Context, member *Member, change Change) bool {
	switch change := change.(type) {
	case Left:
		return change.Member == member.ID()
	case Resync: // its state may be older than the join
		var group GroupInfo
		err := ownRetries.Do(ctx, func(ctx context.Context) (err error) {
			group, err = b.group.Get(ctx)
			return err
		})
		_, isMember := group.Member(member.ID())
		return errors.Is(err, ErrGroupUnknown) || err == nil && !isMember
	default:
		return false
	}
}

// waitByWatching watches the group until the barrier is open.
func (b *Barrier) waitByWatching(ctx context.Context) error {
	members := memberSet{}
	return b.group.follow(ctx, wholeGroup, func(change Change) bool {
		members.apply(change)
		return len(members) < b.size
	})
}

// memberSet is the members of a group, as a watch reports them.
type memberSet map[MemberID]bool

func (s memberSet) apply(change Change) {
	switch change := change.(type) {
	case Snapshot:
		s.replace(change.Group.Members)
	case Resync:
		s.replace(change.Group.Members)
	case Joined:
		s[change.Member.ID] = true
	case Left:
		delete(s, change.Member)
	case Deleted:
		clear(s)
	}
}

func (s memberSet) replace(members []MemberInfo) {
	clear(s)
	for _, member := range members {
		s[member.ID] = true
	}
}
