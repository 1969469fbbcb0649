package coterie

import (
	"context"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// enqueueMax is how long the sidecar may take to enqueue a waiter. It is the longest timeout that a sidecar accepts.
const enqueueMax = time.Minute

// attempt sends one acquire request, and reports whether the sidecar may have received it. It uses an operations
// stream, because a unary call ends within a minute, and cancelling one loses a grant that is already in flight.
func (l *Lock) attempt(ctx context.Context, id writeID, wait time.Duration) (_ *wire.AcquireResponse, _ bool, failed *Error) {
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
		return (&LockGuard{lock: l, token: Token(granted.Token)}).sendRelease(ctx)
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
