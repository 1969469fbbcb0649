package coterie

import (
	"context"
	"errors"
	"testing"
	"time"
)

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
