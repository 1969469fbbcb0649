package coterie

import (
	"context"
	"errors"
	"iter"

	"google.golang.org/grpc"
)

// watchSource is the part of a watch that is specific to groups or maps. W is an event as the sidecar sends it, and E
// as the caller receives it.
type watchSource[W, E any] struct {
	// open opens a stream of the events after the given ID. An empty ID starts with the current state.
	open func(ctx context.Context, after string) (grpc.ServerStreamingClient[W], error)
	// decode converts an event, and says how it affects resumption.
	decode func(*W) (E, eventRole, error)
	// connection builds the event that reports a connection state.
	connection func(SessionState) E
}

// eventRole says how an event affects resumption.
type eventRole struct {
	id      string       // the watch resumes after this ID, unless it is empty
	session SessionState // set if the event only reports the connection's state
	last    bool
	// incomplete is set if the decoder holds the event back, and returns it with a later one.
	incomplete bool
}

// watch yields the events after the given ID, across broken connections. It runs no goroutine and does not read ahead:
// unread events stay in the sidecar.
func watch[W, E any](ctx context.Context, source watchSource[W, E], after string) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		var nothing E
		last, session, backoff := after, SessionLive, newBackoff()
		// report yields the connection state if it has changed.
		report := func(state SessionState) bool {
			if state == session {
				return true
			}
			session = state
			return yield(source.connection(state), nil)
		}

		// deliver yields an event, and reports whether the watch goes on.
		deliver := func(event E, role eventRole) bool {
			if role.session != 0 {
				return report(role.session)
			}
			if role.id != "" {
				last, backoff = role.id, newBackoff()
			}
			return report(SessionLive) && yield(event, nil) && !role.last
		}

		open := func(ctx context.Context) (grpc.ServerStreamingClient[W], error) { return source.open(ctx, last) }
		for ctx.Err() == nil {
			_, err := readOnce(ctx, open, func(_ context.Context, received *W) error {
				event, role, err := source.decode(received)
				if err == nil && !role.incomplete && !deliver(event, role) {
					return errStreamDone
				}
				return err
			})
			if errors.Is(err, errStreamDone) {
				return
			}
			if ctx.Err() != nil {
				break
			}
			if isPermanent(err) {
				yield(nothing, err)
				return
			}
			if !report(SessionSuspended) {
				return
			}
			backoff.wait(ctx)
		}
		yield(nothing, contextError(ctx, "the watch's context has ended"))
	}
}
