package coterie

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// failedJoinPause is how long [Group.Lead] and [Group.OwnShards] wait after a failed join.
const failedJoinPause = time.Second

// Lead joins the group, runs work while its member leads, and then leaves. It returns the result of work, which runs as
// in [Member.Lead].
//
// Lead waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the membership
// ends. It logs each failed join with [slog.Default]. It fails only if the context ends or no retry can help.
func (g *Group) Lead(ctx context.Context, options JoinOptions, work func(ctx context.Context, term Term) error) error {
	for {
		hasEnded, err := g.leadAsNewMember(ctx, options, work)
		if !hasEnded {
			return err
		}
		if ctx.Err() != nil {
			return contextError(ctx, "no member of this call was elected")
		}
	}
}

// leadAsNewMember reports whether the membership has ended, or has not begun, for a reason that passes.
func (g *Group) leadAsNewMember(
	ctx context.Context, options JoinOptions, work func(ctx context.Context, term Term) error,
) (hasEnded bool, _ error) {
	joining, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	member, err := g.Join(joining, options)
	if err != nil {
		if !joinMayPass(err) || ctx.Err() != nil {
			return false, err
		}
		g.pauseAfterFailedJoin(ctx, err)
		return true, err
	}
	// The membership ends with its stream even if the call fails.
	defer func() { _ = cleanUp(ctx, member.Leave) }()
	return member.lead(ctx, work)
}

func joinMayPass(err error) bool {
	return !isPermanent(err) || errorCode(err) == "partition_group_unknown"
}

func (g *Group) pauseAfterFailedJoin(ctx context.Context, err error) {
	slog.WarnContext(ctx, "coterie: join failed, retrying", "group", g.name, "error", err)
	sleep(ctx, failedJoinPause)
}

// Lead runs work while this member leads, and returns its result. work receives the term, for use as a fencing token.
//
// If leadership is lost or the member is asked to release it, work's context is cancelled with the cause
// [ErrLeadershipEnded]. work must then return, and its result is discarded. Lead releases leadership after work has
// returned, so that the next member can lead. When this member is elected again, work restarts with a higher term.
//
// Lead fails with [ErrMemberUnknown] if the membership has ended. [Group.Lead] joins again instead.
func (m *Member) Lead(ctx context.Context, work func(ctx context.Context, term Term) error) error {
	_, err := m.lead(ctx, work)
	return err
}

// lead also reports whether the error is the end of the membership. work may return the same error about another one.
func (m *Member) lead(ctx context.Context, work func(ctx context.Context, term Term) error) (hasEnded bool, _ error) {
	for {
		term, err := m.untilLeading(ctx)
		if err != nil {
			return errors.Is(err, ErrMemberUnknown), err
		}
		if lost, err := m.leadIn(ctx, term, work); !lost {
			return false, err
		}
	}
}

// leadIn runs work for one term, and then releases the term. It reports whether leadership ended before work returned.
func (m *Member) leadIn(
	ctx context.Context, term Term, work func(ctx context.Context, term Term) error,
) (lost bool, err error) {
	leading, stop := context.WithCancelCause(ctx)
	end, ok := m.group.client.work.begin(func() {
		stop(&Error{Code: ErrLeadershipEnded, Message: "the client closes", Retry: RetryNow})
	})
	if !ok {
		stop(nil)
		<-m.Done() // Close ends the membership after the other work
		return true, nil
	}

	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		m.whileLeading(leading, term)
		stop(&Error{Code: ErrLeadershipEnded, Message: "this member lost leadership or was asked to release it", Retry: RetryNow})
	}()
	defer func() { // also if work panics
		stop(nil)
		<-stopped
	}()

	func() {
		defer end()
		err = work(leading, term)
		guarded, _ := m.Guard() // work may notice the end before its context does
		lost = guarded != term && ctx.Err() == nil || errors.Is(context.Cause(leading), ErrLeadershipEnded)
	}()

	if released := m.releaseWithRetries(ctx, term); err == nil {
		err = released
	}
	return lost, err
}

// untilLeading waits until this member may act as leader.
func (m *Member) untilLeading(ctx context.Context) (Term, error) {
	for {
		now, changed := m.Leadership()
		if now.Session == SessionLost {
			return 0, &Error{Code: ErrMemberUnknown, Message: "the membership has ended: join again", Retry: RetryNever}
		}
		if term, leads := m.Guard(); leads && !now.Releasing {
			return term, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, contextError(ctx, "this member was not elected")
		}
	}
}

// whileLeading waits until this member may not act in this term any more, or the context ends.
func (m *Member) whileLeading(ctx context.Context, term Term) {
	for {
		now, changed := m.Leadership()
		if !now.Leads || now.Releasing || now.Term != term {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// releaseWithRetries releases a term, because no other member can lead before that. After ctx has ended, it makes one
// more call and returns its error.
func (m *Member) releaseWithRetries(ctx context.Context, term Term) error {
	for m.lifetime.Err() == nil {
		err := m.Release(m.lifetime, term)
		if err == nil || isPermanent(err) || m.lifetime.Err() != nil {
			return nil
		}
		if ctx.Err() != nil {
			return err
		}
	}
	return nil
}
