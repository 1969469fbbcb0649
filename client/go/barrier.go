package coterie

import (
	"context"
	"errors"
)

// Barrier is a handle to a barrier that opens when a group has a number of members.
type Barrier struct {
	group *Group
	size  int
}

// Barrier returns a handle to a barrier that opens when this group has n members. Every member counts, however it
// joined.
func (g *Group) Barrier(n int) *Barrier { return &Barrier{group: g, size: n} }

// Enter joins the group, like [Group.Join], and waits until the group has had n members. A member that was in the group
// at that moment passes, even if others have left since. Call [Member.Leave] when you are done.
//
// If the context ends first, Enter leaves the group. It fails with [ErrMemberUnknown] if the membership ends first.
func (b *Barrier) Enter(ctx context.Context, options JoinOptions) (_ *Member, err error) {
	if err := b.validate(); err != nil {
		return nil, err
	}
	// The watch needs the group. It starts before the join, so that it misses no change after the join.
	if _, err := b.group.Create(ctx, nil); err != nil {
		return nil, err
	}
	var member *Member
	defer func() {
		if err != nil && member != nil {
			_ = cleanUp(ctx, member.Leave) // the membership ends even if this fails
		}
	}()
	members := memberSet{}
	for event, err := range b.group.Watch(ctx) {
		if err == nil && member == nil && event.ID != "" {
			member, err = b.group.Join(ctx, options)
		}
		if err != nil {
			return nil, err
		}
		if member == nil {
			continue
		}
		members.apply(event.Change)
		if members[member.ID()] && len(members) >= b.size {
			return member, nil
		}
		if !members[member.ID()] && b.hasEnded(ctx, member, event.Change) {
			break
		}
	}
	return nil, &Error{Code: ErrMemberUnknown, Message: "the membership ended before the barrier opened: enter again", Retry: RetryNever}
}

// hasEnded reports whether a member that the watch does not show has left, rather than not appeared yet.
func (b *Barrier) hasEnded(ctx context.Context, member *Member, change Change) bool {
	switch change := change.(type) {
	case Left:
		return change.Member == member.ID()
	case Resync: // its state may be older than the join
		var group GroupInfo
		err := ownRetries.Do(ctx, func(ctx context.Context) (err error) {
			group, err = b.group.Get(ctx)
			return err
		})
		_, isMember := group.Member(member.ID())
		return errors.Is(err, ErrGroupUnknown) || err == nil && !isMember
	default:
		return false
	}
}

// Wait waits until the group has n members, or the context ends. It does not join, and it waits for a group that does
// not exist yet.
func (b *Barrier) Wait(ctx context.Context) error {
	if err := b.validate(); err != nil {
		return err
	}
	members := memberSet{}
	return b.group.follow(ctx, wholeGroup, func(change Change) bool {
		members.apply(change)
		return len(members) < b.size
	})
}

func (b *Barrier) validate() error {
	if b.size < 1 {
		return invalidArgument("n: is %d; choose 1 or more", b.size)
	}
	return nil
}

// memberSet is the members of a group, as a watch reports them.
type memberSet map[MemberID]bool

func (s memberSet) apply(change Change) {
	switch change := change.(type) {
	case Snapshot:
		s.replace(change.Group.Members)
	case Resync:
		s.replace(change.Group.Members)
	case Joined:
		s[change.Member.ID] = true
	case Left:
		delete(s, change.Member)
	case Deleted:
		clear(s)
	}
}

func (s memberSet) replace(members []MemberInfo) {
	clear(s)
	for _, member := range members {
		s[member.ID] = true
	}
}
