package coterie

import (
	"testing"
	"time"
)

func mustCount(t *testing.T, counter *Counter, want int64) {
	t.Helper()
	if got, err := counter.Get(within(t)); got != want || err != nil {
		t.Fatalf("the counter is %d, %v; want %d", got, err, want)
	}
}

func TestAFencedRateLimiterRejectsAStaleFence(t *testing.T) {
	client, ctx := dial(t, 0), within(t)
	var limiters []*RateLimiter
	for range 2 {
		guard, err := client.Lock(name(t)).Acquire(ctx)
		must(t, err)
		limiter := client.Map(name(t)).Fenced(guard.Fence()).RateLimiter("key", 3, time.Hour)
		must(t, limiter.Acquire(ctx, 1))
		must(t, guard.Release(ctx))
		limiters = append(limiters, limiter)
	}
	mustFail(t, limiters[0].Acquire(ctx, 1), ErrStaleTerm)
}

func TestALatchOpensAtItsCountAndStaysOpen(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	near, far := entries.Latch("key", 2), dial(t, 1).Map(name(t)).Latch("key", 2)
	countDown := func(want int64) {
		t.Helper()
		if remaining, err := near.CountDown(ctx); remaining != want || err != nil {
			t.Fatalf("%d remain, %v; want %d", remaining, err, want)
		}
	}
	opened := inBackground(func() error { return far.Wait(ctx) })
	must(t, errorOf(entries.Put(ctx, "key-of-another", []byte("9"))))
	countDown(1)
	mustFail(t, near.Wait(briefly(t)), ErrDeadlineExceeded)
	if remaining, err := far.Remaining(ctx); remaining != 1 || len(opened) != 0 {
		t.Errorf("%d remain, %v; open: %d", remaining, err, len(opened))
	}
	countDown(0)
	must(t, awaitItem(t, opened))
	countDown(0)
	must(t, near.Wait(ctx))
	mustCount(t, entries.Counter("key"), 2)
}
