package coterie

import (
	"context"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// Leadership is valid from before the Self call that confirmed it. A pushed state may have waited in a buffer while
// this process was paused, so a push never grants leadership: it only triggers a Self call.

const (
	// followerInterval is how often a follower checks its session.
	followerInterval = 2 * time.Second
	// leaderIntervalMax is the longest interval between a leader's Self calls. A leader makes three per validity
	// period.
	leaderIntervalMax = time.Second
	// queryRetryDelay is the delay after a failed Self call, and the shortest interval between two calls.
	queryRetryDelay = 250 * time.Millisecond
	// confirmTimeout limits a Self call or a lock renewal, so that a hanging sidecar does not delay the next attempt.
	confirmTimeout = time.Second
)

// selfReport is the result of a Self call, with the time just before the call was sent.
type selfReport struct {
	at    instant
	state *wire.SelfState // nil if the sidecar does not know the member
	err   error
}

// selfQuery is a Self call in flight.
type selfQuery struct {
	reports chan selfReport
	cancel  context.CancelFunc
}

// monitor tracks the member's leadership and session until the membership ends.
func (m *Member) monitor(pushed <-chan *wire.JoinStreamResponse) {
	defer m.markLost()
	var query selfQuery
	defer func() { query.drop() }()
	nextQuery, expiry := time.NewTimer(0), time.NewTimer(0)
	defer nextQuery.Stop()
	defer expiry.Stop()
	for {
		select {
		case <-m.lifetime.Done():
			return
		case response, open := <-pushed:
			if !open || response.GetSession() == wire.SessionState_SESSION_STATE_LOST {
				return
			}
			if response.GetSession() != 0 {
				m.setSession(sessionState(response.GetSession()))
			}
			if response.GetOwnedShards() != nil {
				wake(m.shardsDue)
			}
			if state := response.GetSelf(); state != nil {
				m.onPush(state)
				// A response that is in flight may be older than this push.
				if query.drop() || state.Leads || state.Suspension != "" {
					nextQuery.Reset(0)
				}
			}
		case <-m.selfDue:
			query.drop()
			nextQuery.Reset(0)
		case <-nextQuery.C:
			query = m.querySelf()
		case report := <-query.reports:
			query.drop()
			delay, isGone := m.onReport(report)
			if isGone {
				return
			}
			nextQuery.Reset(report.at.after(delay).remaining())
		case <-expiry.C:
			m.update(func(*Leadership) {})
		}
		expiry.Reset(m.validFor())
	}
}

// drop cancels the query, and reports whether one was in flight.
func (q *selfQuery) drop() bool {
	if q.reports == nil {
		return false
	}
	q.cancel()
	*q = selfQuery{}
	return true
}

// querySelf asks the sidecar whether this member leads, and confirms that this process lives.
func (m *Member) querySelf() selfQuery {
	ctx, cancel := context.WithTimeout(m.lifetime, confirmTimeout)
	reports := make(chan selfReport, 1)
	group := m.group
	m.tasks.Go(func() {
		at := now()
		request := &wire.SelfRequest{
			Group: group.name, PartitionGroup: group.partitionGroup, Member: uint64(m.info.ID),
			Confirms: true, UnfinishedTerm: m.unfinished.Load(),
		}
		response, err := group.client.groups.Self(ctx, request)
		report := selfReport{at: at, err: err}
		for _, state := range response.GetMembers() {
			if state.Member == uint64(m.info.ID) {
				report.state = state
			}
		}
		reports <- report
	})
	return selfQuery{reports: reports, cancel: cancel}
}

// onReport applies the result of a Self call. It returns the delay until the next call, and whether the membership has
// ended.
func (m *Member) onReport(report selfReport) (time.Duration, bool) {
	if report.err != nil {
		m.setSession(SessionSuspended)
		return queryRetryDelay, false
	}
	state := report.state
	if state == nil {
		return queryRetryDelay, false // the join stream reports its own end
	}
	session := sessionState(state.Session)
	if session == SessionLost {
		return 0, true
	}

	m.update(func(next *Leadership) {
		if state.Leads && Term(state.Term) == m.released {
			// The release was cancelled or failed. Repeat it, because no other member can lead until it arrives.
			m.tasks.Go(func() { _ = m.Release(m.lifetime, Term(state.Term)) })
		}
		m.valid = newValidity(report.at, state.ValidMs)
		*next = Leadership{
			Leads: state.Leads && !m.valid.until.isPast(), Term: Term(state.Term), Releasing: state.Releasing,
			Session: session, Suspension: state.Suspension,
		}
	})

	switch {
	case state.Leads:
		return confirmationInterval(milliseconds(state.ValidMs)), false
	case state.Suspension != "", m.unfinished.Load() != 0:
		return leaderIntervalMax, false
	default:
		return followerInterval, false
	}
}

// confirmationInterval returns the delay until a validity of this length is confirmed again.
func confirmationInterval(granted time.Duration) time.Duration {
	return min(max(granted/3, queryRetryDelay), leaderIntervalMax)
}

func (m *Member) setUnfinished(term Term) {
	m.unfinished.Store(uint64(term))
	wake(m.selfDue)
}

// onPush applies a pushed state. A push can end leadership at once, but only a Self call can start or extend it.
func (m *Member) onPush(state *wire.SelfState) {
	m.update(func(next *Leadership) {
		next.Leads = next.Leads && state.Leads && next.Term == Term(state.Term)
		next.Releasing = state.Leads && state.Releasing
		next.Suspension = state.Suspension
		if !state.Leads {
			next.Term = Term(state.Term)
		}
	})
}

func (m *Member) setSession(session SessionState) {
	m.update(func(next *Leadership) { next.Session = session })
}

// validFor returns the time until the leadership's validity ends, or a long time if the member does not lead.
func (m *Member) validFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.current.Leads {
		return time.Hour // the monitor recomputes this after every event
	}
	return m.valid.until.remaining()
}

// markLost ends the membership.
func (m *Member) markLost() {
	m.update(func(next *Leadership) {
		*next = Leadership{Term: next.Term, Session: SessionLost}
		m.end()
	})
}
