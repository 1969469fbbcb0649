package coterie

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"coterie.dev/client/go/internal/wire"
)

const (
	// backoffMin is the first delay before a retry. The delay doubles up to backoffMax.
	backoffMin = 10 * time.Millisecond
	backoffMax = 250 * time.Millisecond
	// pauseMax limits every pause. It is the longest delay that a queue accepts.
	pauseMax = 366 * 24 * time.Hour
	// defaultAttempts is the attempts of a policy that sets none.
	defaultAttempts = 10
)

// RetryPolicy describes growing pauses between attempts, and when to give up. With the zero value, the pauses
// start at 100 ms and double up to 10 s, with a jitter of 0.2, for at most 10 attempts.
type RetryPolicy struct {
	// FirstPause is the pause after the first attempt. Zero means 100 ms.
	FirstPause time.Duration
	// Factor multiplies the pause after each further attempt, at least 1. Zero means 2.
	Factor float64
	// LongestPause limits the pauses. Zero means 10 s, or the first pause if that is longer.
	LongestPause time.Duration
	// Jitter shortens each pause by a random part of up to this fraction, at most 1, so that clients do not retry in
	// step. Zero means 0.2, and a negative value means none.
	Jitter float64
	// Attempts limits the number of attempts, including the first. Zero means 10, and a negative value means no limit.
	Attempts int
	// Total is the time after which no further attempt starts. It does not interrupt an attempt. Zero means no limit.
	Total time.Duration
}

// Do runs operation, and runs it again after a pause while it fails with an [Error] whose advice is [RetryLater] or
// [RetryNow]. It returns the last attempt's error when the policy or the context allows no further attempt.
//
// Do never retries [ErrUnknown], because the write may have been applied, and another attempt would be a new request.
// Each attempt starts operation from its beginning, so the writes before the failed call must be safe to repeat.
func (p RetryPolicy) Do(ctx context.Context, operation func(context.Context) error) error {
	if err := p.validate(); err != nil {
		return err
	}
	started := time.Now()
	for attempt := 1; ; attempt++ {
		err := operation(ctx)
		failure, ok := errors.AsType[*Error](err)
		isWorthRetrying := ok && (failure.Retry == RetryLater || failure.Retry == RetryNow)
		if !isWorthRetrying || errors.Is(err, ErrUnknown) || p.isLast(attempt) {
			return err
		}
		pause := p.pause(attempt)
		if p.Total != 0 && time.Since(started)+pause > p.Total {
			return err
		}
		if sleep(ctx, pause); ctx.Err() != nil {
			return err
		}
	}
}

func (p RetryPolicy) validate() error {
	switch {
	case p.FirstPause < 0, p.LongestPause < 0, p.Total < 0:
		return invalidArgument("retry policy: has a negative duration; use 0 for the default")
	case p.Factor != 0 && !(p.Factor >= 1): // also rejects NaN
		return invalidArgument("factor: is %v; choose 1 or more", p.Factor)
	case !(p.Jitter <= 1):
		return invalidArgument("jitter: is %v; choose 1 or less", p.Jitter)
	}
	return nil
}

// pauses returns what shapes the pauses, with the defaults filled in.
func (p RetryPolicy) pauses() (first, longest time.Duration, factor, jitter float64) {
	first = cmp.Or(p.FirstPause, 100*time.Millisecond)
	longest = min(cmp.Or(p.LongestPause, max(first, 10*time.Second)), pauseMax)
	return min(first, longest), longest, cmp.Or(p.Factor, 2), max(cmp.Or(p.Jitter, 0.2), 0)
}

// pause returns the pause after the attempt with this number, which starts at 1.
func (p RetryPolicy) pause(attempt int) time.Duration {
	first, longest, factor, jitter := p.pauses()
	pause := min(float64(first)*math.Pow(factor, float64(attempt-1)), float64(longest))
	return time.Duration(pause * (1 - jitter*rand.Float64()))
}

// wire returns the policy for a sidecar to apply to a task, or nil for no policy.
func (p *RetryPolicy) wire() *wire.RetryPolicy {
	if p == nil {
		return nil
	}
	percent := func(fraction float64) uint32 { return uint32(min(math.Round(100*fraction), math.MaxUint32)) }
	first, longest, factor, jitter := p.pauses()
	firstMs, longestMs, jitterPercent := wireMilliseconds(first), wireMilliseconds(longest), percent(jitter)
	return &wire.RetryPolicy{
		FirstPauseMs: &firstMs, LongestPauseMs: &longestMs, FactorPercent: percent(factor), JitterPercent: &jitterPercent,
		MaxAttempts: uint32(min(max(cmp.Or(p.Attempts, defaultAttempts), 0), math.MaxInt32)),
	}
}

// isLast reports whether no attempt may follow the one with this number.
func (p RetryPolicy) isLast(attempt int) bool {
	return p.Attempts >= 0 && attempt >= cmp.Or(p.Attempts, defaultAttempts)
}

// ownRetries is the policy of this package's own retry loops, which only their context ends.
var ownRetries = RetryPolicy{FirstPause: backoffMin, LongestPause: backoffMax, Jitter: -1, Attempts: -1}

// retryBackoff counts the attempts of one of this package's own retry loops.
type retryBackoff struct{ attempts int }

func newBackoff() retryBackoff { return retryBackoff{} }

// wait sleeps for the next pause of [ownRetries], or until the context ends.
func (b *retryBackoff) wait(ctx context.Context) {
	b.attempts++
	sleep(ctx, ownRetries.pause(b.attempts))
}

// sleep waits for the duration, or until the context ends.
func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
}
