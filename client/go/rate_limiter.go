package coterie

import (
	"context"
	"errors"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// RateLimiter is a handle to a limit on the permits that all its users take in a period.
//
// It is a fixed window that starts with its first use: a [Counter] that expires. So up to twice the limit can be taken
// around the end of a window. A window never ends early, and ends about 100 ms late at most, or by a failover.
type RateLimiter struct {
	taken  *Counter
	limit  int64
	period time.Duration
}

// RateLimiter returns a handle that allows limit permits per period, and counts them in key. The period is 100 ms to
// 366 days.
func (m *Map) RateLimiter(key string, limit int64, period time.Duration) *RateLimiter {
	return &RateLimiter{taken: m.Counter(key).WithOptions(AddOptions{Max: &limit, TTL: period}), limit: limit, period: period}
}

// TryAcquire takes n permits if the current window has them, and reports whether it did.
func (r *RateLimiter) TryAcquire(ctx context.Context, n int64) (bool, error) {
	if err := r.validate(n); err != nil {
		return false, err
	}
	_, err := r.taken.Add(ctx, n)
	if errors.Is(err, ErrOutOfRange) {
		return false, nil
	}
	return err == nil, err
}

// Acquire takes n permits, and waits for a window that has them until the context ends. Waiters are served in order.
// In an outage it fails as any other call does.
func (r *RateLimiter) Acquire(ctx context.Context, n int64) error {
	if err := r.validate(n); err != nil {
		return err
	}

	entries := r.taken.entries
	request := &wire.TakePermitsRequest{
		Map: entries.name, PartitionGroup: entries.partitionGroup, Key: r.taken.key, Fence: entries.fence.wire(),
		Permits: uint64(n), Limit: uint64(r.limit), PeriodMs: wireMilliseconds(r.period), WaitMs: waitMaxMs,
	}
	for backoff := newBackoff(); ctx.Err() == nil; backoff.wait(ctx) {
		_, err := entries.client.maps.TakePermits(ctx, request)
		switch {
		case err == nil || isPermanent(err):
			return err
		case ctx.Err() == nil:
			if _, err := r.taken.Get(ctx); err != nil { // it fails if the outage lasts
				return err
			}
		}
	}
	return contextError(ctx, "the permits were not granted yet")
}

func (r *RateLimiter) validate(n int64) error {
	switch {
	case r.period <= 0: // the sidecar would read 0 as a window that never ends
		return invalidArgument("period: is %v; choose 100 ms to 366 days", r.period)
	case n < 1 || n > r.limit:
		return invalidArgument("n: is %d; choose 1 to the limit, which is %d", n, r.limit)
	}
	return nil
}
