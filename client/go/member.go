package coterie

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// JoinOptions say how an application joins a group.
type JoinOptions struct {
	// Metadata is free for the application; every member and watcher sees it. At most 16 KiB.
	Metadata map[string]string
	// Zone is the failure domain. Empty: the sidecar's.
	Zone string
	// Declines says that it is never elected, until [Group.SetCandidate] says otherwise.
	Declines bool
}

// Leadership is how a member stands.
type Leadership struct {
	// Leads says whether it may act as leader. Ask [Member.Guard] at the moment of acting.
	Leads bool
	// Term is the one that it leads in, else the last that it was told of.
	Term Term
	// Releasing says that it was asked to release: stop acting, then call [Member.Release].
	Releasing bool
	// Session is how its sidecar's session is. Once it is lost, so is the membership.
	Session SessionState
}

// Member is a membership of one group. It is held by a stream to the sidecar: when this process ends, however it ends, the
// membership ends within milliseconds. It ends too when the connection breaks or the sidecar loses its session; then join
// again. Call [Member.Leave] when it is not needed any more.
type Member struct {
	group *Group
	info  MemberInfo
	life  context.Context // ends with the membership
	end   context.CancelFunc
	tasks sync.WaitGroup

	mu         sync.Mutex
	now        Leadership
	validUntil moment        // how long now.Leads holds without further word from the sidecar
	released   Term          // the newest term that was given back: it must not act in it any more, whatever the sidecar says
	changed    chan struct{} // closed at the next change
}

// Join joins the group, and makes it if there is none. Each call gives a member of its own. The context is for the joining
// only: the membership outlives it.
func (g *Group) Join(ctx context.Context, options JoinOptions) (*Member, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	var last *Error
	for pause := newPause(); ctx.Err() == nil; pause.wait(ctx) {
		member, err := g.join(ctx, options)
		if err == nil {
			return member, nil
		}
		// Whatever became of a join whose stream broke: it ended with the stream, so the next one is another.
		if err.Code != ErrDisconnected && err.Code != "waiting_for_management_group" {
			return nil, err
		}
		if ctx.Err() == nil { // else it says only that the time is over
			last = err
		}
	}
	return nil, gaveUp(ctx, g.client, nil, nil, last)
}

// join tries once.
func (g *Group) join(ctx context.Context, options JoinOptions) (*Member, *Error) {
	known, done := g.client.identities.mint()
	defer done()
	life, end := context.WithCancel(context.Background())
	inTime := context.AfterFunc(ctx, end)
	request := &wire.JoinRequest{
		Group: g.name, PartitionGroup: g.partition, Metadata: options.Metadata, Zone: options.Zone, Brief: true,
	}
	if options.Declines {
		request.Candidate = new(bool)
	}
	deadline, _ := ctx.Deadline() // Join sets one
	asking := outgoing(life, &known, "coterie-timeout-ms", fmt.Sprint(sidecarTimeoutMs(time.Until(deadline))))
	stream, err := g.client.groups.JoinStream(asking, request)
	if err != nil {
		end()
		return nil, fromStatus(err, nil)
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
		return nil, ended(ctx, "joined too late")
	}
	member := &Member{
		group:   g,
		info:    memberInfo(joined.Member),
		life:    life,
		end:     end,
		now:     Leadership{Term: Term(joined.GetGroup().GetTerm()), Session: SessionLive},
		changed: make(chan struct{}),
	}
	pushed := make(chan *wire.JoinStreamResponse)
	member.tasks.Go(func() { member.receive(stream, pushed) })
	member.tasks.Go(func() { member.hold(pushed) })
	return member, nil
}

// receive hands on what the sidecar pushes, until the stream ends.
func (m *Member) receive(stream grpc.ServerStreamingClient[wire.JoinStreamResponse], pushed chan<- *wire.JoinStreamResponse) {
	defer close(pushed)
	for {
		response, err := stream.Recv()
		if err != nil {
			return
		}
		select {
		case pushed <- response:
		case <-m.life.Done():
			return
		}
	}
}

// ID names the member.
func (m *Member) ID() MemberID { return m.info.ID }

// Info is the member as it joined.
func (m *Member) Info() MemberInfo { return m.info }

// Group is the one that it is a member of.
func (m *Member) Group() *Group { return m.group }

// Done is closed when the membership has ended.
func (m *Member) Done() <-chan struct{} { return m.life.Done() }

// Guard gives the term in which this member may act as leader right now, if it may. Ask at the moment of acting: nobody else
// is granted the leadership while this says yes, given that clocks run at about the same rate. A process that is paused after
// it asked is protected only by the term itself: hand it to whatever is written to, and let that refuse a lower one than it
// has seen.
func (m *Member) Guard() (Term, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.now.Leads || m.now.Term <= m.released || m.validUntil.isPast() {
		return 0, false
	}
	return m.now.Term, true
}

// Fence returns the fence of this member's term for [Map.Fenced], if it leads right now.
func (m *Member) Fence() (Fence, bool) {
	term, leads := m.Guard()
	return Fence{Group: m.group.name, PartitionGroup: m.group.partition, Token: uint64(term)}, leads
}

// Leadership gives how the member stands, and a channel that is closed when that changes.
func (m *Member) Leadership() (Leadership, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now, m.changed
}

// Release gives the leadership of this term back; from here on [Member.Guard] says no for it. The member stays, at the end of
// the queue. After an error the release is repeated in the background.
func (m *Member) Release(ctx context.Context, term Term) error {
	m.giveUp(term)
	group := m.group
	request := &wire.ReleaseRequest{Group: group.name, PartitionGroup: group.partition, Term: uint64(term)}
	_, err := write(ctx, group.client, group.client.groups.Release, request)
	return err
}

// Leave ends the membership, also when it returns an error: then the end of the stream does it.
func (m *Member) Leave(ctx context.Context) error {
	defer m.tasks.Wait()
	defer m.end()
	m.giveUp(math.MaxUint64)
	if m.life.Err() != nil {
		return nil
	}
	group := m.group
	request := &wire.LeaveRequest{Group: group.name, PartitionGroup: group.partition, Member: uint64(m.info.ID)}
	_, err := write(ctx, group.client, group.client.groups.Leave, request)
	return err
}

// giveUp says no for this term and all before it.
func (m *Member) giveUp(term Term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.released = max(m.released, term)
	m.set(m.now, m.validUntil)
}

// set takes how the member stands. It wakes only for what others can act on; a longer validity is not news. The caller has the
// mutex.
func (m *Member) set(next Leadership, validUntil moment) {
	next.Leads = next.Leads && next.Term > m.released
	news := next != m.now
	m.now, m.validUntil = next, validUntil
	if news {
		close(m.changed)
		m.changed = make(chan struct{})
	}
}
