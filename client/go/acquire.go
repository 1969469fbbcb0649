package coterie

import (
	"context"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// enqueueMax is how long the sidecar may take to put a waiter into the queue: the longest deadline that it accepts.
const enqueueMax = time.Minute

// attempt sends one acquire, and reports whether the sidecar may have got it. It waits on a stream of operations: a unary call
// ends within a minute, and cancelling one loses a grant that is already on its way.
func (l *Lock) attempt(ctx context.Context, known identity, wait time.Duration) (*wire.AcquireResponse, bool, *Error) {
	life, end := context.WithCancel(context.Background())
	opened := context.AfterFunc(ctx, end)
	stream, err := l.client.operations.Stream(life)
	opened()
	if err != nil {
		end()
		return nil, false, fromOpening(err)
	}
	send := func(operation *wire.Operation) {
		_ = stream.Send(&wire.OperationBatch{Operations: []*wire.Operation{operation}}) // Recv reports a broken stream
	}
	send(&wire.Operation{
		TimeoutMs: sidecarTimeoutMs(limited(ctx, min(wait+timeout, enqueueMax))),
		ClientId:  known.client[:],
		RequestId: known.request[:],
		Request: &wire.Operation_Acquire{Acquire: &wire.AcquireRequest{
			Lock: l.name, PartitionGroup: l.partition, WaitMs: uint64(wait.Milliseconds()), TtlMs: uint64(lease.Milliseconds()),
		}},
	})
	var granted *wire.AcquireResponse
	var failure *Error
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		defer end()
		granted, failure = receiveGrant(stream)
	}()
	select {
	case <-answered:
		return granted, true, failure
	case <-ctx.Done():
	}
	_ = cleanUp(ctx, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, end)()
		send(&wire.Operation{Request: &wire.Operation_Cancel{Cancel: &wire.Cancel{}}})
		<-answered
		if granted == nil {
			return nil
		}
		return (&LockGuard{lock: l, token: Token(granted.Token)}).giveBack(ctx)
	})
	return nil, true, &Error{Code: ErrUnknown, Message: ctx.Err().Error(), Retry: RetryLater}
}

// receiveGrant reads the answer to the only operation of a stream.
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
