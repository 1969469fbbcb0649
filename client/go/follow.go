package coterie

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
)

// OnLeader calls callback with the group's current leader and term, and again at each change. The leader is 0 while the
// group has none. The calls come in order from one goroutine. OnLeader waits for a group that does not exist yet, and
// outlasts its deletion. If more than 32 sidecars subscribe to a group, elections in quick succession may arrive as one
// change. A panic in callback is logged with [slog.Default], and the calls continue.
//
// The calls only inform: to act as leader, use [Member.Lead]. They end with the context, with stop, or with a permanent
// failure, which stop returns. stop waits for a running call, so inside callback cancel the context instead.
func (g *Group) OnLeader(ctx context.Context, callback func(leader MemberID, term Term)) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var failure error
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		var last Elected
		isFirst := true
		err := g.follow(ctx, func(change Change) {
			if next, ok := leaderAfter(last, change); ok && (isFirst || next != last) && ctx.Err() == nil {
				last, isFirst = next, false
				g.notify(ctx, callback, next)
			}
		})
		if isPermanent(err) {
			failure = err
		}
	}()
	return func() error {
		cancel()
		<-stopped
		return failure
	}
}

// notify calls a callback of [Group.OnLeader], and logs its panic.
func (g *Group) notify(ctx context.Context, callback func(MemberID, Term), elected Elected) {
	defer func() {
		if cause := recover(); cause != nil {
			slog.ErrorContext(ctx, "coterie: leader callback panicked",
				"group", g.name, "term", elected.Term, "panic", cause, "stack", string(debug.Stack()))
		}
	}()
	callback(elected.Leader, elected.Term)
}

// leaderAfter returns the leader and the term after a change, and whether the change tells them.
func leaderAfter(before Elected, change Change) (Elected, bool) {
	switch change := change.(type) {
	case Snapshot:
		return Elected{Term: change.Group.Term, Leader: change.Group.Leader}, true
	case Resync:
		return Elected{Term: change.Group.Term, Leader: change.Group.Leader}, true
	case Elected:
		return change, true
	case Vacated:
		return Elected{Term: change.Term}, true
	case Deleted:
		return Elected{Term: before.Term}, true
	default:
		return before, false
	}
}

// follow passes the changes of the group's election to handle. Unlike a watch, it waits while the group does not
// exist, and continues with a [Snapshot] once it does.
func (g *Group) follow(ctx context.Context, handle func(Change)) error {
	exists := false
	for backoff := newBackoff(); ; backoff.wait(ctx) {
		for event, err := range g.watch(ctx, electionOnly, "") {
			switch {
			case errors.Is(err, ErrGroupUnknown) && exists: // it was deleted while the watch was disconnected
				event.Change = Deleted{}
			case errors.Is(err, ErrGroupUnknown):
				continue
			case err != nil:
				return err
			}
			switch event.Change.(type) {
			case Snapshot:
				exists, backoff = true, newBackoff()
			case Deleted:
				exists = false
			}
			handle(event.Change)
		}
	}
}
