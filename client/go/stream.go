package coterie

import (
	"context"
	"errors"
	"iter"
	"slices"

	"google.golang.org/grpc"
)

// errStreamDone ends a stream without reporting an error.
var errStreamDone = errors.New("stream done")

// reconnectingStream yields the items of a server stream, and reopens the stream after it breaks. It skips responses
// for which take returns nil. The context that take gets ends with the response's stream.
//
// It ends silently if take returns errStreamDone, or if the stream has been open and then fails with one of endCodes.
// It ends with an error when the context ends or the failure is permanent.
func reconnectingStream[R, T any](
	ctx context.Context,
	open func(context.Context) (grpc.ServerStreamingClient[R], error),
	take func(context.Context, *R) (*T, error),
	endCodes ...Code,
) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		backoff, wasOpen := newBackoff(), false
		for ctx.Err() == nil {
			isOpen, err := readOnce(ctx, open, func(stream context.Context, response *R) error {
				item, err := take(stream, response)
				if item != nil && err == nil {
					backoff = newBackoff()
					if !yield(item, nil) {
						return errStreamDone
					}
				}
				return err
			})
			wasOpen = wasOpen || isOpen
			switch {
			case errors.Is(err, errStreamDone), wasOpen && slices.Contains(endCodes, errorCode(err)):
				return
			case ctx.Err() == nil && isPermanent(err):
				yield(nil, err)
				return
			}
			backoff.wait(ctx)
		}
		yield(nil, contextError(ctx, "the stream's context has ended"))
	}
}

// readOnce reads one stream until it breaks or take fails. It returns whether the stream had opened, and why it ended.
func readOnce[R any](
	ctx context.Context,
	open func(context.Context) (grpc.ServerStreamingClient[R], error),
	take func(context.Context, *R) error,
) (isOpen bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := open(withMetadata(ctx, nil))
	if err != nil {
		return false, fromOpening(err)
	}
	header, _ := stream.Header() // a rejected stream has no header, and Recv returns the error
	for {
		response, err := stream.Recv()
		if err != nil {
			return header != nil, fromStatus(err, stream.Trailer())
		}
		if err := take(ctx, response); err != nil {
			return true, err
		}
	}
}
