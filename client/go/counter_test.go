package coterie

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

func mustCount(t *testing.T, counter *Counter, want int64) {
	t.Helper()
	if got, err := counter.Get(within(t)); got != want || err != nil {
		t.Fatalf("the counter is %d, %v; want %d", got, err, want)
	}
}

func TestACounterAddsReservesAndResets(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	counter := entries.Counter("key")
	mustCount(t, counter, 0)
	for _, step := range [][2]int64{{-2, -2}, {0, -2}, {5, 3}} {
		if sum, err := counter.Add(ctx, step[0]); sum != step[1] {
			t.Errorf("adding %d gave %d, %v", step[0], sum, err)
		}
	}
	if first, last, err := counter.Reserve(ctx, 10); first != 4 || last != 13 {
		t.Errorf("reserved %d to %d, %v", first, last, err)
	}
	_, _, err := counter.Reserve(ctx, 0)
	mustFail(t, err, ErrInvalidArgument)
	bounded := counter.WithOptions(AddOptions{Min: pointerTo[int64](0), Max: pointerTo[int64](13)})
	mustFail(t, errorOf(bounded.Add(ctx, 1)), ErrOutOfRange)
	mustFail(t, errorOf(bounded.Add(ctx, -14)), ErrOutOfRange)
	if added, err := entries.Add(ctx, "key", 1, AddOptions{TTL: time.Hour}); added.TTL.Round(time.Minute) != time.Hour || added.Revision == 0 {
		t.Errorf("got %+v, %v", added, err)
	}
	mustCount(t, counter, 14)
	must(t, counter.Reset(ctx))
	mustCount(t, counter, 0)
	for written, want := range map[string]int64{"2\n": 2, "\ufeff +1\r\n": 1, "\n": 0} {
		must(t, errorOf(entries.Put(ctx, "key", []byte(written))))
		if number, err := counter.Get(ctx); number != want || err != nil {
			t.Errorf("Get of %q returned %v, %v", written, number, err)
		}
	}
	must(t, errorOf(entries.Put(ctx, "key", []byte("many"))))
	mustFail(t, errorOf(counter.Get(ctx)), ErrInvalidArgument)
	mustFail(t, errorOf(counter.Add(ctx, 1)), ErrInvalidArgument)
}

func TestAnAdditionWhoseResponseWasLostCountsOnce(t *testing.T) {
	proxy, ctx := newFaultProxy(t, 0), within(t)
	far, near := dialTo(t, proxy.endpoint).Map(name(t)).Counter("key"), dial(t, 0).Map(name(t)).Counter("key")
	mustCount(t, far, 0) // so that the connection is open
	proxy.set(func() { proxy.dropsResponses = true })
	added := inBackground(func() error { return errorOf(far.Add(ctx, 1)) })
	eventually(t, "the addition was applied", func() bool {
		number, _ := near.Get(ctx)
		return number == 1
	})
	proxy.set(func() { proxy.dropsResponses = false })
	proxy.cut()
	must(t, awaitItem(t, added))
	mustCount(t, near, 1)
}

func TestARateLimiterRejectsWhatItsWindowLacks(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	limiter := entries.RateLimiter("key", 3, time.Hour)
	for at, want := range []bool{true, false} {
		if got, err := limiter.TryAcquire(ctx, 2); got != want || err != nil {
			t.Errorf("request %d got %v, %v", at, got, err)
		}
	}
	must(t, limiter.Acquire(ctx, 1))
	mustFail(t, limiter.Acquire(ctx, 4), ErrInvalidArgument)
	mustFail(t, limiter.Acquire(ctx, 0), ErrInvalidArgument)
	mustFail(t, entries.RateLimiter("key", 3, 0).Acquire(ctx, 1), ErrInvalidArgument)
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

func TestARateLimiterWaitsForTheNextWindowWithoutPolling(t *testing.T) {
	const period = 300 * time.Millisecond
	client := dial(t, 0)
	var requests atomic.Int64
	client.SetTracer(func(context.Context, string) (string, func(Code)) {
		requests.Add(1)
		return "", nil
	})
	limiter, started := client.Map(name(t)).RateLimiter("key", 2, period), time.Now()
	for range 3 {
		must(t, limiter.Acquire(within(t), 2))
	}
	if took := time.Since(started); took < 2*period-10*time.Millisecond || requests.Load() > 8 {
		t.Errorf("three windows began within %v, with %d requests", took, requests.Load())
	}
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
