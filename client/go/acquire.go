package coterie

import (
	"context"
	"errors"
	"time"

	"coterie.dev/client/go/internal/wire"
)

const (
	// enqueueMax is how long the sidecar may take to enqueue a waiter. It is the longest timeout that a sidecar accepts.
	enqueueMax = time.Minute
	// waitMax is the longest wait that a sidecar accepts for one request. An older sidecar responds after an hour, and
	// the request is then repeated.
	waitMax = 366 * 24 * time.Hour
)

// lockClaim says how much of a lock a request asks for. As on the wire, 0 means all.
type lockClaim struct{ permits, of uint32 }

var wholeLock = lockClaim{}

// acquire repeats its request until the claim is granted or the context ends.
func (l *Lock) acquire(ctx context.Context, claim lockClaim) (*lockLease, error) {
	waited, backoff := false, newBackoff()
	for {
		lease, err := l.request(ctx, claim, waitMax)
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
		case errors.Is(err, ErrTokenUnknown), errors.Is(err, Code("session_unknown")), errors.Is(err, Code("expired")):
			// The lock request is gone, for example because the sidecar lost its session.
			backoff.wait(ctx)
		default:
			return nil, err
		}
	}
}

// tryAcquire makes one request that does not wait.
func (l *Lock) tryAcquire(ctx context.Context, claim lockClaim) (*lockLease, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	return l.request(ctx, claim, 0)
}

// request makes one lock request that waits for at most the given time.
func (l *Lock) request(ctx context.Context, claim lockClaim, wait time.Duration) (*lockLease, error) {
	id, done := l.client.ids.mint()
	defer done()
	at := now()
	granted, err := retryCall(ctx, l.client, &id, func() (*wire.AcquireResponse, bool, *Error) {
		return l.attempt(ctx, id, claim, wait)
	})
	if err != nil {
		return nil, err
	}
	lease := newLockLease(l, granted)
	if claim != wholeLock && granted.Share == 0 {
		// An older sidecar ignores the claim, and grants the whole lock.
		_ = lease.Release(ctx) // if this fails, the lease expires
		return nil, unsupported("shares of a lock (semaphores and read locks)")
	}
	if err := lease.start(ctx, at.after(milliseconds(granted.TtlMs))); err != nil {
		return nil, err
	}
	return lease, nil
}

// attempt sends one acquire request, and reports whether the sidecar may have received it. It uses an operations
// stream, because a unary call ends within a minute, and cancelling one loses a grant that is already in flight.
func (l *Lock) attempt(
	ctx context.Context, id writeID, claim lockClaim, wait time.Duration,
) (_ *wire.AcquireResponse, _ bool, failed *Error) {
	span := l.client.startSpan(ctx, wire.Locks_Acquire_FullMethodName)
	defer func() { span.finish(failed) }()
	lifetime, end := context.WithCancel(context.Background())
	opened := context.AfterFunc(ctx, end)
	stream, err := l.client.operations.Stream(lifetime)
	opened()
	if err != nil {
		end()
		return nil, false, fromOpening(err)
	}
	send := func(operation *wire.Operation) {
		_ = stream.Send(&wire.OperationBatch{Operations: []*wire.Operation{operation}}) // Recv reports a broken stream
	}
	send(&wire.Operation{
		TimeoutMs:   sidecarTimeoutMs(capToDeadline(ctx, min(wait+defaultTimeout, enqueueMax))),
		ClientId:    id.client[:],
		RequestId:   id.request[:],
		Traceparent: span.traceparent,
		Request: &wire.Operation_Acquire{Acquire: &wire.AcquireRequest{
			Lock: l.name, PartitionGroup: l.partitionGroup, WaitMs: uint64(wait.Milliseconds()), TtlMs: uint64(lockTTL.Milliseconds()),
			Permits: claim.permits, Of: claim.of,
		}},
	})
	var granted *wire.AcquireResponse
	var failure *Error
	responded := make(chan struct{})
	go func() {
		defer close(responded)
		defer end()
		granted, failure = receiveGrant(stream)
	}()
	select {
	case <-responded:
		return granted, true, failure
	case <-ctx.Done():
	}
	_ = cleanUp(ctx, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, end)()
		send(&wire.Operation{Request: &wire.Operation_Cancel{Cancel: &wire.Cancel{}}})
		<-responded
		if granted == nil {
			return nil
		}
		return newLockLease(l, granted).sendRelease(ctx)
	})
	return nil, true, &Error{Code: ErrUnknown, Message: ctx.Err().Error(), Retry: RetryLater}
}

// receiveGrant reads the response to the only operation of a stream.
func receiveGrant(stream wire.Operations_StreamClient) (*wire.AcquireResponse, *Error) {
	batch, err := stream.Recv()
	if err != nil {
		return nil, fromStatus(err, stream.Trailer())
	}
	for _, result := range batch.Results {
		if failure := result.GetFailure(); failure != nil {
			return nil, &Error{Code: Code(failure.Code), Message: failure.Message, Retry: Retry(failure.Retry)}
		}
		if granted := result.GetAcquire(); granted != nil {
			return granted, nil
		}
	}
	return nil, missing("token")
}
