package coterie

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestLockTokensIncrease(t *testing.T) {
	first, second := dial(t, 0).Lock(name(t)), dial(t, 1).Lock(name(t))
	var last Token
	for _, lock := range []*Lock{first, second, first} {
		guard, err := lock.Acquire(within(t))
		must(t, err)
		if guard.Token() <= last || !guard.IsHeld() || guard.Err() != nil {
			t.Errorf("token %d after %d; held: %v, %v", guard.Token(), last, guard.IsHeld(), guard.Err())
		}
		last = guard.Token()
		must(t, guard.Release(within(t)))
		if guard.IsHeld() {
			t.Error("the lock is held after its release")
		}
	}
}

func TestAReleasedLockIsGrantedToTheWaiter(t *testing.T) {
	first, second := dial(t, 0).Lock(name(t)), dial(t, 1).Lock(name(t))
	held, err := first.Acquire(within(t))
	must(t, err)
	if _, err := second.TryAcquire(within(t)); !errors.Is(err, ErrLockHeld) {
		t.Errorf("TryAcquire returned %v", err)
	}
	short, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err := second.Acquire(short); !errors.Is(err, ErrLockHeld) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Acquire with a short deadline returned %v", err)
	}
	granted := make(chan *LockGuard)
	ctx := within(t)
	go func() {
		guard, err := second.Acquire(ctx)
		if err != nil {
			t.Errorf("Acquire returned %v", err)
		}
		granted <- guard
	}()
	eventually(t, "the request waits", func() bool {
		info, err := first.Get(within(t))
		must(t, err)
		return info.Waiting == 1
	})
	must(t, held.Release(within(t)))
	if next := <-granted; next != nil {
		if next.Token() <= held.Token() {
			t.Errorf("token %d after %d", next.Token(), held.Token())
		}
		must(t, next.Release(within(t)))
	}
}

func TestAcquireSucceedsWhenTheGrantResponseIsLost(t *testing.T) {
	proxy := newFaultProxy(t, 0)
	far, near := dialTo(t, proxy.endpoint).Lock(name(t)), dial(t, 0).Lock(name(t))
	warm, err := far.Acquire(within(t)) // so that the connection is open
	must(t, err)
	must(t, warm.Release(within(t)))
	proxy.set(func() { proxy.dropsResponses = true })
	result := make(chan error)
	ctx := within(t)
	go func() {
		guard, err := far.Acquire(ctx)
		if err == nil {
			err = guard.Release(ctx)
		}
		result <- err
	}()
	eventually(t, "the lock is granted", func() bool {
		info, err := near.Get(within(t))
		must(t, err)
		return info.Token > warm.Token()
	})
	proxy.set(func() { proxy.dropsResponses = false })
	proxy.cut()
	must(t, <-result)
}

func TestAWaiterKeepsWaitingAfterItsConnectionWasCut(t *testing.T) {
	proxy := newFaultProxy(t, 1)
	near, far := dial(t, 0).Lock(name(t)), dialTo(t, proxy.endpoint).Lock(name(t))
	held, err := near.Acquire(within(t))
	must(t, err)
	result := make(chan error)
	ctx := within(t)
	go func() {
		guard, err := far.Acquire(ctx)
		if err == nil {
			err = guard.Release(ctx)
		}
		result <- err
	}()
	waiting := func(count int) func() bool {
		return func() bool {
			info, err := near.Get(within(t))
			must(t, err)
			return info.Waiting == count
		}
	}
	eventually(t, "the request waits", waiting(1))
	proxy.set(func() { proxy.rejects = true })
	proxy.cut()
	eventually(t, "the request is withdrawn", waiting(0))
	proxy.set(func() { proxy.rejects = false })
	eventually(t, "the request waits again", waiting(1))
	must(t, held.Release(within(t)))
	must(t, <-result)
}

func TestALockStaysHeldForLongerThanItsLease(t *testing.T) {
	t.Parallel()
	guard, err := dial(t, 0).Lock(name(t)).Acquire(within(t))
	must(t, err)
	select {
	case <-guard.Lost():
		t.Errorf("the lock was lost: %v", guard.Err())
	case <-time.After(lockTTL + time.Second): // the lock must survive this wait
	}
	must(t, guard.Release(within(t)))
}

func TestAHolderLearnsThatItsLockWasRevoked(t *testing.T) {
	lock := dial(t, 0).Lock(name(t))
	guard, err := lock.Acquire(within(t))
	must(t, err)
	thief := &lockLease{lock: dial(t, 1).Lock(name(t)), token: guard.Token()}
	must(t, thief.sendRelease(within(t)))
	awaitClosed(t, "the holder learns of the loss", guard.Lost())
	if !errors.Is(guard.Err(), ErrTokenUnknown) || guard.IsHeld() {
		t.Errorf("held: %v; lost because %v", guard.IsHeld(), guard.Err())
	}
	if err := guard.Release(within(t)); !errors.Is(err, ErrTokenUnknown) {
		t.Errorf("releasing a lost lock returned %v", err)
	}
}

func TestAnIsolatedHolderLosesItsLockBeforeTheNextGrant(t *testing.T) {
	t.Parallel()
	proxy := newFaultProxy(t, 0)
	guard, err := dialTo(t, proxy.endpoint).Lock(name(t)).Acquire(within(t))
	must(t, err)
	proxy.set(func() { proxy.silent = true })
	next := make(chan error)
	ctx := within(t)
	other := dial(t, 1).Lock(name(t))
	go func() {
		granted, err := other.Acquire(ctx)
		if err == nil && guard.IsHeld() {
			err = errors.New("the lock has two holders")
		}
		if err == nil {
			err = granted.Release(ctx)
		}
		next <- err
	}()
	awaitClosed(t, "the holder learns of the loss", guard.Lost())
	proxy.set(func() { proxy.silent = false })
	must(t, <-next)
}
