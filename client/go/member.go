package coterie

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// JoinOptions holds the options of [Group.Join].
type JoinOptions struct {
	// Metadata is application data that every member and watcher can read. At most 16 KiB.
	Metadata map[string]string
	// Zone is the member's failure domain. Empty means the sidecar's zone.
	Zone string
	// Declines excludes the member from elections. [Group.SetCandidate] changes this later.
	Declines bool
	// ConfirmTimeout is how long this process may be frozen as the leader before it is replaced, 1 s to an hour. Zero
	// means the session timeout. Lengthen it for a debugger.
	ConfirmTimeout time.Duration
}

// Leadership is a member's leadership and session state.
type Leadership struct {
	// Leads says whether the member may act as leader. Check [Member.Guard] immediately before you act.
	Leads bool
	// Term is the term in which the member leads, or else the latest term that it knows.
	Term Term
	// Releasing says that the member was asked to release leadership. Stop acting as leader, then call
	// [Member.Release]. [Member.Lead] does both for you.
	Releasing bool
	// Session is the state of the sidecar's session. If the session is lost, so is the membership.
	Session SessionState
	// Suspension says why the member is no candidate for the moment. It is empty if the member is not suspended.
	Suspension string
}

// Member is a membership in a group. Call [Member.Leave] when you are done with it.
//
// A stream to the sidecar keeps the membership alive. If this process exits or crashes, the membership ends within
// milliseconds. It also ends if the connection breaks or the sidecar loses its session. Then join again.
type Member struct {
	group    *Group
	info     MemberInfo
	lifetime context.Context // ends with the membership
	end      context.CancelFunc
	tasks    sync.WaitGroup
	leading  runningWork
	// selfDue and shardsDue have a value if a Self or a SelfShards call is due.
	selfDue, shardsDue chan struct{}
	// unfinished is a term whose cancelled work has not returned, or 0.
	unfinished atomic.Uint64

	mu       sync.Mutex
	current  Leadership
	valid    validity      // of current.Leads
	released Term          // the highest released term, in which the member must never act again
	changed  chan struct{} // closed at the next change
}

// Join joins the group, and creates it if it does not exist. Each call adds a separate member. The context limits only
// the join: the membership outlives it.
func (g *Group) Join(ctx context.Context, options JoinOptions) (*Member, error) {
	return g.joinWithRetries(ctx, g.joinRequest(options))
}

func (g *Group) joinRequest(options JoinOptions) *wire.JoinRequest {
	request := &wire.JoinRequest{
		Group: g.name, PartitionGroup: g.partitionGroup, Metadata: options.Metadata, Zone: options.Zone, Brief: true,
		ConfirmTimeoutMs: new(wireMilliseconds(options.ConfirmTimeout)),
	}
	if options.Declines {
		request.Candidate = new(bool)
	}
	return request
}

func (g *Group) joinWithRetries(ctx context.Context, request *wire.JoinRequest) (*Member, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	var last *Error
	for backoff := newBackoff(); ctx.Err() == nil; {
		id := g.client.ids.mint()
		member, err := g.join(ctx, request, id)
		g.client.ids.finish(id)
		if err == nil {
			return member, nil
		}
		if g.client.ids.renumber(&id, err) {
			continue
		}
		// A join ends with its stream, so retrying after a failed stream cannot leave a second member.
		if !isPassing(err) && err.Code != ErrUnknown {
			return nil, err
		}
		if ctx.Err() == nil { // otherwise the error only reports the timeout
			last = err
		}
		backoff.wait(ctx)
	}
	return nil, timeoutError(ctx, g.client, idempotent, nil, last)
}

// join makes one attempt.
func (g *Group) join(ctx context.Context, request *wire.JoinRequest, id writeID) (_ *Member, failed *Error) {
	span := g.client.startSpan(ctx, wire.Groups_JoinStream_FullMethodName)
	defer func() { span.finish(failed) }()
	lifetime, end := context.WithCancel(context.Background())
	inTime := context.AfterFunc(ctx, end)
	deadline, _ := ctx.Deadline() // Join sets one
	streamContext := withMetadata(lifetime, &id, "coterie-timeout-ms", fmt.Sprint(sidecarTimeoutMs(time.Until(deadline))))
	stream, err := g.client.groups.JoinStream(span.inject(streamContext), request)
	if err != nil {
		end()
		return nil, fromOpening(err)
	}
	first, err := stream.Recv()
	if err != nil {
		end()
		return nil, fromStatus(err, stream.Trailer())
	}
	joined := first.GetJoined()
	if joined.GetMember() == nil {
		end()
		return nil, missing("member")
	}
	if !inTime() {
		return nil, contextError(ctx, "the join completed after the context had ended")
	}
	member := &Member{
		group:    g,
		info:     memberInfo(joined.Member),
		lifetime: lifetime,
		end:      end,
		current:  Leadership{Term: Term(joined.GetGroup().GetTerm()), Session: SessionLive},
		changed:  make(chan struct{}),

		selfDue:   make(chan struct{}, 1),
		shardsDue: make(chan struct{}, 1),
	}
	pushed := make(chan *wire.JoinStreamResponse)
	member.tasks.Go(func() { member.receive(stream, pushed) })
	member.tasks.Go(func() { member.monitor(pushed) })
	return member, nil
}

// receive forwards the sidecar's pushes until the stream ends.
func (m *Member) receive(stream grpc.ServerStreamingClient[wire.JoinStreamResponse], pushed chan<- *wire.JoinStreamResponse) {
	defer close(pushed)
	for {
		response, err := stream.Recv()
		if err != nil {
			return
		}
		select {
		case pushed <- response:
		case <-m.lifetime.Done():
			return
		}
	}
}

// ID returns the member's ID.
func (m *Member) ID() MemberID { return m.info.ID }

// Info returns the member's details at the time of the join.
func (m *Member) Info() MemberInfo { return m.info }

// SetMetadata replaces all metadata of this member, and returns its new details.
func (m *Member) SetMetadata(ctx context.Context, metadata map[string]string) (MemberInfo, error) {
	return m.group.SetMetadata(ctx, m.info.ID, metadata)
}

// Group returns the member's group.
func (m *Member) Group() *Group { return m.group }

// Done returns a channel that is closed when the membership has ended.
func (m *Member) Done() <-chan struct{} { return m.lifetime.Done() }

// Guard returns the term, and whether this member may act as leader at this moment. Check it immediately before you
// act.
//
// While it returns true, no other member becomes leader, provided that clocks run at about the same rate. If your
// process is paused after the check, only the term protects the resource. So pass the term with every write, and let
// the resource reject any term lower than the highest it has seen.
func (m *Member) Guard() (Term, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.current.Leads || m.valid.until.isPast() {
		return 0, false
	}
	return m.current.Term, true
}

// Fence returns the fence of this member's term for [Map.Fenced], and whether the member leads at this moment.
func (m *Member) Fence() (Fence, bool) {
	term, leads := m.Guard()
	return Fence{Group: m.group.name, PartitionGroup: m.group.partitionGroup, Token: uint64(term)}, leads
}

// Leadership returns the member's current state, and a channel that is closed when the state changes.
func (m *Member) Leadership() (Leadership, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current, m.changed
}

// Release releases the leadership of term. From this call on, [Member.Guard] never returns that term. The member stays
// in the group and moves to the end of the election order. If the call fails, the release is retried in the background.
// A term that has not begun is ignored.
func (m *Member) Release(ctx context.Context, term Term) error {
	if known, _ := m.Leadership(); term > known.Term {
		if group, err := m.group.Get(ctx); err != nil || term > group.Term {
			return err
		}
	}

	m.markReleased(term)
	group := m.group
	request := &wire.ReleaseRequest{Group: group.name, PartitionGroup: group.partitionGroup, Term: uint64(term)}
	_, err := group.client.groups.Release(ctx, request)
	return err
}

// Leave leaves the group. The membership ends even if Leave returns an error, because its stream closes.
//
// Leave first cancels the work of [Member.Lead], and waits up to 5 s for it, so that no successor starts beside it. Work
// that calls Leave itself passes context.WithoutCancel of its own context, and is then not waited for.
func (m *Member) Leave(ctx context.Context) error {
	defer m.tasks.Wait()
	defer m.end()

	if ctx.Value(leaderWorkKey{m}) == nil {
		deadline, _ := ctx.Deadline()
		m.leading.stop()
		m.leading.wait(capToDeadline(defaultTimeout, time.Now(), deadline))
	}

	m.markReleased(math.MaxUint64)
	if m.lifetime.Err() != nil {
		return nil
	}
	group := m.group
	request := &wire.LeaveRequest{Group: group.name, PartitionGroup: group.partitionGroup, Member: uint64(m.info.ID)}
	_, err := group.client.groups.Leave(ctx, request)
	return err
}

// markReleased stops the member from acting in this term and all earlier ones.
func (m *Member) markReleased(term Term) {
	m.update(func(*Leadership) { m.released = max(m.released, term) })
}

// update changes the member's state under its mutex, and ends a leadership that has lapsed or is released. A change of
// the validity alone does not wake waiters.
func (m *Member) update(change func(next *Leadership)) {
	m.mu.Lock()
	before, next, valid := m.current, m.current, m.valid
	hasLapsed := before.Leads && valid.until.isPast()
	change(&next)

	if hasLapsed {
		next.Leads, next.Releasing = false, false
	}
	next.Leads = next.Leads && next.Term > m.released
	isTaken := before.Leads && before.Term > m.released && (!next.Leads || next.Term != before.Term)

	if m.current = next; next != before {
		close(m.changed)
		m.changed = make(chan struct{})
	}
	m.mu.Unlock()

	if hasLapsed || isTaken {
		m.group.client.logLoss("leadership lost", "group", m.group.name, "term", before.Term, "cause", lossCause(before, next, valid))
	}
}

func lossCause(before, next Leadership, valid validity) string {
	switch {
	case before.Releasing && next.Session == SessionLive:
		return "the release timeout has passed"
	case valid.until.isPast():
		return valid.lapseCause()
	case next.Session == SessionLost:
		return causeMembershipEnded
	case next.Session == SessionSuspended:
		return causeNoQuorum
	default:
		return cmp.Or(next.Suspension, "the sidecar has ended the term")
	}
}
