package coterie

import (
	"context"
	"errors"

	"coterie.dev/client/go/internal/wire"
)

// lockClaim says how much of a lock a request asks for. As on the wire, 0 means all.
type lockClaim struct{ permits, of uint32 }

var wholeLock = lockClaim{}

// acquire repeats its request until the claim is granted or the context ends.
func (l *Lock) acquire(ctx context.Context, claim lockClaim) (*lockLease, error) {
	waited, backoff := false, newBackoff()
	for {
		lease, err := l.request(ctx, claim, waitMaxMs)
		if err == nil {
			return lease, nil
		}
		waited = waited || errors.Is(err, ErrLockHeld) || errors.Is(err, ErrUnknown)
		if waited && ctx.Err() != nil {
			message := "the lock was not granted in time: " + err.Error()
			return nil, &Error{Code: ErrLockHeld, Message: message, Retry: RetryLater, cause: ctx.Err()}
		}
		switch {
		case errors.Is(err, ErrLockHeld):
		case errors.Is(err, ErrTokenUnknown), errors.Is(err, Code("session_unknown")), errors.Is(err, errExpired):
			// The lock request is gone, for example because the sidecar lost its session.
			backoff.wait(ctx)
		default:
			return nil, err
		}
	}
}

// tryAcquire asks without waiting.
func (l *Lock) tryAcquire(ctx context.Context, claim lockClaim) (*lockLease, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	lease, err := l.request(ctx, claim, 0)
	if errors.Is(err, ErrTokenUnknown) { // the grant has ended with a broken stream
		return l.request(ctx, claim, 0)
	}
	return lease, err
}

// request makes one lock request that waits for at most the given time.
func (l *Lock) request(ctx context.Context, claim lockClaim, waitMs uint64) (*lockLease, error) {
	request := &wire.AcquireRequest{
		Lock: l.name, PartitionGroup: l.partitionGroup, Permits: claim.permits, Of: claim.of,
		WaitMs: waitMs, TtlMs: uint64(lockTTL.Milliseconds()), EndsWithStream: true,
	}
	granted, at := new(wire.AcquireResponse), now()
	call := newCall(l.client, wire.Locks_Acquire_FullMethodName, request, granted)
	call.undo = func() error { return newLockLease(l, granted, nil).sendRelease(context.WithoutCancel(ctx)) }
	if waitMs == 0 {
		call.attemptTimeout = defaultTimeout
	}
	if err := call.run(ctx); err != nil {
		return nil, err
	}

	lease := newLockLease(l, granted, call.stream)
	if err := lease.start(ctx, newValidity(at, granted.TtlMs)); err != nil {
		return nil, err
	}
	return lease, nil
}
