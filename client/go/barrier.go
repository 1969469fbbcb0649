package coterie

import (
	"context"
	"math"

	"coterie.dev/client/go/internal/wire"
)

// Barrier is a handle to a barrier that opens when a group has a number of members.
type Barrier struct {
	group *Group
	size  int
}

// Barrier returns a handle to a barrier that opens when this group has n members. Every member counts, however it
// joined. A barrier for 0 members is open.
func (g *Group) Barrier(n int) *Barrier { return &Barrier{group: g, size: n} }

// Enter joins the group, like [Group.Join], and waits until the group has had n members. A member that was in the group
// at that moment passes, even if others have left since. Call [Member.Leave] when you are done.
//
// If the context ends first, Enter leaves the group. It fails with [ErrMemberUnknown] if the membership ends first.
func (b *Barrier) Enter(ctx context.Context, options JoinOptions) (*Member, error) {
	if err := b.validate(); err != nil {
		return nil, err
	}

	request := b.group.joinRequest(options)
	request.OutlastsDrain = true
	member, err := b.group.joinWithRetries(ctx, request)
	if err != nil {
		return nil, err
	}

	if err := b.waitAs(ctx, member.ID()); err != nil {
		_ = cleanUp(ctx, member.Leave) // the membership ends even if this fails
		return nil, err
	}
	return member, nil
}

// Wait waits until the group has n members, or the context ends. It does not join, and it waits for a group that does
// not exist yet.
func (b *Barrier) Wait(ctx context.Context) error {
	if err := b.validate(); err != nil {
		return err
	}
	return b.waitAs(ctx, 0)
}

// waitAs waits until the barrier is open for a member that has entered, or with 0 for an observer.
func (b *Barrier) waitAs(ctx context.Context, member MemberID) error {
	if b.size == 0 {
		return nil
	}
	request := &wire.WaitForMembersRequest{
		Group: b.group.name, PartitionGroup: b.group.partitionGroup,
		Members: uint32(min(b.size, math.MaxInt32)), Member: uint64(member), WaitMs: waitMaxMs,
	}
	return repeatWait(ctx, "the barrier is not open yet", func() error {
		_, err := b.group.client.groups.WaitForMembers(ctx, request)
		return err
	})
}

func (b *Barrier) validate() error {
	if b.size < 0 {
		return invalidArgument("n: is %d; choose 0 or more", b.size)
	}
	return nil
}
