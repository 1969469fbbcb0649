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
	return g.keepJoining(ctx, options, func(member *Member) (bool, error) {
		// The membership ends with its stream even if the call fails.
		defer func() { _ = cleanUp(ctx, member.Leave) }()
		if hasEnded, err := member.lead(ctx, work); !hasEnded {
			return false, err
		}
		return true, nil
	})
}

// keepJoining passes one new member after another to use, for as long as that asks for another.
func (g *Group) keepJoining(ctx context.Context, options JoinOptions, use func(*Member) (again bool, _ error)) error {
	for ctx.Err() == nil {
		joining, cancel := context.WithTimeout(ctx, defaultTimeout)
		member, err := g.Join(joining, options)
		cancel()

		again := joinMayPass(err)
		if err == nil {
			again, err = use(member)
		}

		switch {
		case !again, err != nil && ctx.Err() != nil:
			return err
		case err != nil && errorCode(err) != "shutting_down": // a drain lasts until this process exits
			slog.WarnContext(ctx, "coterie: join failed, retrying", "group", g.name, "error", err)
			sleep(ctx, failedJoinPause)
		}
	}
	return contextError(ctx, "no member of this call was elected")
}

func joinMayPass(err error) bool {
	return !isPermanent(err) || errorCode(err) == "partition_group_unknown"
}

// Lead runs work while this member leads, and returns its result. work receives the term, for use as a fencing token.
//
// If leadership is lost or the member is asked to release it, work's context is cancelled with the cause
// [ErrLeadershipEnded]. work must then return, and its result is discarded. Lead releases leadership after work has
// returned, so that the next member can lead. When this member is elected again, work restarts with a higher term.
//
// The context also ends when work returns or panics. While cancelled work does not return, the member is no candidate.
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

// leaderWorkKey marks the context of a member's work, so that [Member.Leave] does not wait for its own caller.
type leaderWorkKey struct{ member *Member }

// leadIn runs work for one term, and then releases the term. It reports whether leadership ended before work returned.
func (m *Member) leadIn(
	ctx context.Context, term Term, work func(ctx context.Context, term Term) error,
) (lost bool, err error) {
	leading, stop := context.WithCancelCause(context.WithValue(ctx, leaderWorkKey{m}, true))
	defer stop(nil)
	end, ok := m.group.client.work.begin(func() {
		stop(&Error{Code: ErrLeadershipEnded, Message: "the client closes", Retry: RetryNow})
	})
	if !ok {
		<-m.Done() // Close ends the membership after the other work
		return true, nil
	}

	unblockLeave, ok := m.leading.begin(func() {
		stop(&Error{Code: ErrLeadershipEnded, Message: "this member leaves", Retry: RetryNow})
	})
	if !ok {
		end()
		<-m.Done()
		return true, nil
	}

	go func() {
		m.whileLeading(leading, term)
		stop(&Error{Code: ErrLeadershipEnded, Message: "this member lost leadership or was asked to release it", Retry: RetryNow})
	}()
	runs := supervisor{onHang: func() func() {
		m.setUnfinished(term)
		slog.WarnContext(ctx, "coterie: cancelled work has not returned", "group", m.group.name, "term", term)
		return func() { m.setUnfinished(0) }
	}}

	func() {
		defer end()
		defer unblockLeave()
		defer m.markReleased(term) // after a panic, the monitor sends the release
		err = runs.run(leading, func(ctx context.Context) error { return work(ctx, term) })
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
