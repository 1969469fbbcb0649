package coterie

import (
	"context"
	"iter"

	"google.golang.org/grpc"
)

// changes is where a watch gets its events from. W is an event as the sidecar sends it, E as this package gives it.
type changes[W, E any] struct {
	// open asks for all changes after the event of this id; empty: from now.
	open func(ctx context.Context, after string) (grpc.ServerStreamingClient[W], error)
	// take gives the event, and what it means for going on.
	take func(*W) (E, meaning, error)
	// connection says how the connection is, as an event.
	connection func(SessionState) E
}

// meaning is what an event means for going on.
type meaning struct {
	id      string       // resumes a watch after it, if it is not empty
	session SessionState // if it only says how fresh the rest is
	last    bool
}

// watch gives all changes after the event of this id, across broken connections. Nothing runs between two of them: what is
// not read waits at the sidecar.
func watch[W, E any](ctx context.Context, source changes[W, E], after string) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		var nothing E
		last, session, pause := after, SessionLive, newPause()
		// say tells how the connection is, if that is news.
		say := func(state SessionState) bool {
			if state == session {
				return true
			}
			session = state
			return yield(source.connection(state), nil)
		}
		for ctx.Err() == nil {
			goesOn := true
			err := stretch(ctx, source, last, func(event E, means meaning) bool {
				if means.session != 0 {
					goesOn = say(means.session)
					return goesOn
				}
				if means.id != "" {
					last, pause = means.id, newPause()
				}
				goesOn = say(SessionLive) && yield(event, nil) && !means.last
				return goesOn
			})
			if !goesOn {
				return
			}
			if ctx.Err() != nil {
				break
			}
			if isFinal(err) {
				yield(nothing, err)
				return
			}
			if !say(SessionSuspended) {
				return
			}
			pause.wait(ctx)
		}
		yield(nothing, ended(ctx, "the watch was ended"))
	}
}

// stretch reads one connection until it breaks, and says why it did; or until take says no.
func stretch[W, E any](
	ctx context.Context, source changes[W, E], after string, take func(E, meaning) bool,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := source.open(outgoing(ctx, nil), after)
	if err != nil {
		return fromOpening(err)
	}
	for {
		received, err := stream.Recv()
		if err != nil {
			return fromStatus(err, stream.Trailer())
		}
		event, means, err := source.take(received)
		if err != nil {
			return err
		}
		if !take(event, means) {
			return nil
		}
	}
}
