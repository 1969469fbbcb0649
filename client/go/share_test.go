package coterie

import (
	"context"
	"testing"
)

func awaitWaiters(t *testing.T, count int) {
	t.Helper()
	lock := dial(t, 2).Lock(name(t))
	eventually(t, "the requests wait", func() bool {
		info, err := lock.Get(within(t))
		return err == nil && info.Waiting == count
	})
}

func TestASemaphoreGrantsItsPermitsInRequestOrder(t *testing.T) {
	near, far, ctx := dial(t, 0).Semaphore(name(t), 4), dial(t, 1).Semaphore(name(t), 4), within(t)
	two, err := near.Acquire(ctx, 2)
	must(t, err)
	one, err := far.TryAcquire(ctx, 1)
	must(t, err)
	if info, err := near.Get(ctx); err != nil || info.Shares != 2 || info.Permits != 3 || info.Token != 0 || !one.IsHeld() {
		t.Errorf("the semaphore is %+v, %v", info, err)
	}
	mustFail(t, errorOf(far.TryAcquire(ctx, 2)), ErrLockHeld)
	var three *Share
	granted := inBackground(func() (err error) {
		three, err = far.Acquire(ctx, 3)
		return err
	})
	awaitWaiters(t, 1)
	mustFail(t, errorOf(near.TryAcquire(ctx, 1)), ErrLockHeld) // one permit is free, but it would overtake
	must(t, two.Release(ctx))
	must(t, awaitItem(t, granted))
	must(t, three.Release(ctx))
	must(t, one.Release(ctx))
}

func TestASemaphoreRejectsImpossibleNumbers(t *testing.T) {
	for _, numbers := range [][2]int{{0, 3}, {-1, 3}, {4, 3}, {1, 0}, {1, -1}} {
		semaphore := dial(t, 0).Semaphore(name(t), numbers[1])
		mustFail(t, errorOf(semaphore.Acquire(within(t), numbers[0])), ErrInvalidArgument)
		mustFail(t, errorOf(semaphore.TryAcquire(within(t), numbers[0])), ErrInvalidArgument)
	}
}

func TestReadersShareALockAndDoNotStarveAWriter(t *testing.T) {
	near, far, ctx := dial(t, 0).ReadWriteLock(name(t)), dial(t, 1).ReadWriteLock(name(t)), within(t)
	first, err := near.Read(ctx)
	must(t, err)
	other, err := far.TryRead(ctx)
	must(t, err)
	mustFail(t, errorOf(far.TryWrite(ctx)), ErrLockHeld)
	var writer *LockGuard
	granted := inBackground(func() (err error) {
		writer, err = far.Write(ctx)
		return err
	})
	awaitWaiters(t, 1)
	mustFail(t, errorOf(near.TryRead(ctx)), ErrLockHeld)
	must(t, first.Release(ctx))
	must(t, other.Release(ctx))
	must(t, awaitItem(t, granted))
	mustFail(t, errorOf(near.TryRead(ctx)), ErrLockHeld)
	must(t, errorOf(dial(t, 0).Map(name(t)).Fenced(writer.Fence()).Put(ctx, "key", nil)))
	must(t, writer.Release(ctx))
}

func TestAShareIsRenewedAndItsHolderLearnsOfItsLoss(t *testing.T) {
	t.Parallel()
	held, err := dial(t, 0).Semaphore(name(t), 1).Acquire(within(t), 1)
	must(t, err)
	granted := now().after(held.validFor())
	eventually(t, "the share is renewed", func() bool { return now().after(held.validFor()) > granted.after(renewMin) })
	thief := &lockLease{lock: dial(t, 1).Lock(name(t)), share: held.share}
	must(t, thief.sendRelease(within(t)))
	awaitClosed(t, "the holder learns of the loss", held.Lost())
	mustFail(t, held.Err(), ErrTokenUnknown)
}

func TestCancelledRequestsLeaveNoShare(t *testing.T) {
	client := dial(t, 0)
	atManyMoments(func(ctx context.Context) {
		if held, err := client.ReadWriteLock(name(t)).Read(ctx); err == nil {
			_ = held.Release(ctx)
		}
	})
	freeBeforeTheLeaseEnds(t, client.Lock(name(t)))
}
