package coterie

import (
	"context"
	"errors"
	"iter"
	"slices"

	"google.golang.org/grpc"
)

// errOver ends a stream for good, without a word.
var errOver = errors.New("over")

// given gives what comes over a stream, which is opened again after it broke. It ends without a word when take fails with errOver,
// or, once it was open, the sidecar with one of these codes; and after an error: that of the context, or one that waiting cannot
// cure. What take gives nothing for is passed over.
func given[R, T any](
	ctx context.Context,
	open func(context.Context) (grpc.ServerStreamingClient[R], error),
	take func(*R) (*T, error),
	quietly ...Code,
) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		pause, wasOpen := newPause(), false
		for ctx.Err() == nil {
			isOpen, err := readOnce(ctx, open, func(response *R) error {
				item, err := take(response)
				if item != nil && err == nil {
					pause = newPause()
					if !yield(item, nil) {
						return errOver
					}
				}
				return err
			})
			wasOpen = wasOpen || isOpen
			switch {
			case errors.Is(err, errOver), wasOpen && slices.Contains(quietly, errorCode(err)):
				return
			case ctx.Err() == nil && isFinal(err):
				yield(nil, err)
				return
			}
			pause.wait(ctx)
		}
		yield(nil, ended(ctx, "its context has ended"))
	}
}

// readOnce reads one connection until it breaks or take fails. It says whether it was open, and why it ended.
func readOnce[R any](
	ctx context.Context, open func(context.Context) (grpc.ServerStreamingClient[R], error), take func(*R) error,
) (isOpen bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := open(outgoing(ctx, nil))
	if err != nil {
		return false, fromOpening(err)
	}
	header, _ := stream.Header() // a refusal has none; Recv says it
	for {
		response, err := stream.Recv()
		if err != nil {
			return header != nil, fromStatus(err, stream.Trailer())
		}
		if err := take(response); err != nil {
			return true, err
		}
	}
}
