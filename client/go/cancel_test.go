package coterie

import (
	"context"
	"errors"
	"testing"
	"time"
)

func cancelledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// freeBeforeTheLeaseEnds fails if only the end of a lease frees the lock.
func freeBeforeTheLeaseEnds(t *testing.T, lock *Lock) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), lockTTL-time.Second)
	defer cancel()
	guard, err := lock.Acquire(ctx)
	must(t, err)
	must(t, guard.Release(within(t)))
}

func TestALockIsReleasedUnderACancelledContext(t *testing.T) {
	lock := dial(t, 0).Lock(name(t))
	guard, err := lock.Acquire(within(t))
	must(t, err)
	_ = guard.Release(cancelledContext())
	freeBeforeTheLeaseEnds(t, lock)
}

func TestALeadershipIsReleasedUnderACancelledContext(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	first, second := join(t, group), join(t, group)
	_ = first.Release(cancelledContext(), leads(t, first))
	leads(t, second)
}

func TestWaitersConsumersAndWatchesEndWithTheirClient(t *testing.T) {
	client, ctx := dial(t, 0), within(t)
	must(t, client.Close())
	_, err := client.Lock(name(t)).Acquire(ctx)
	errs := []error{err}
	for _, err := range client.Group(name(t)).Queue("mail").Consume(ctx, 1) {
		errs = append(errs, err)
	}
	for _, err := range client.Group(name(t)).Watch(ctx) {
		errs = append(errs, err)
	}
	for _, err := range errs {
		if !errors.Is(err, ErrUnreachable) || ctx.Err() != nil {
			t.Errorf("ended with %v", err)
		}
	}
}
