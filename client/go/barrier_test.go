package coterie

import (
	"context"
	"testing"
)

func awaitMembers(t *testing.T, group *Group, count int) (info GroupInfo) {
	t.Helper()
	eventually(t, "the group has its members", func() bool {
		var err error
		info, err = group.Get(within(t))
		return err == nil && len(info.Members) == count
	})
	return info
}

func TestAWaitAtABarrierEndsWithItsContextOrItsMembership(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	enter := func(ctx context.Context) <-chan error {
		return inBackground(func() error { return errorOf(group.Barrier(2).Enter(ctx, JoinOptions{})) })
	}
	ctx, cancel := context.WithCancel(within(t))
	entered := enter(ctx)
	awaitMembers(t, group, 1)
	cancel()
	mustFail(t, awaitItem(t, entered), ErrCanceled)
	awaitMembers(t, group, 0)

	entered = enter(within(t))
	must(t, errorOf(group.Evict(within(t), awaitMembers(t, group, 1).Members[0].ID, "")))
	mustFail(t, awaitItem(t, entered), ErrMemberUnknown)
	mustFail(t, errorOf(group.Barrier(-1).Enter(within(t), JoinOptions{})), ErrInvalidArgument)
	must(t, group.Barrier(0).Wait(within(t)))
	must(t, errorOf(group.Barrier(0).Enter(within(t), JoinOptions{})))
}

func TestAnObserverOfABarrierWaitsForTheGroupAndItsMembers(t *testing.T) {
	group, barrier, ctx := dial(t, 0).Group(name(t)), dial(t, 1).Group(name(t)).Barrier(2), within(t)
	opened := inBackground(func() error { return barrier.Wait(ctx) })
	mustFail(t, barrier.Wait(briefly(t)), ErrDeadlineExceeded)
	join(t, group)
	mustFail(t, barrier.Wait(briefly(t)), ErrDeadlineExceeded)
	join(t, group)
	must(t, awaitItem(t, opened))
}
