package coterie

import (
	"context"
	"errors"

	"coterie.dev/client/go/internal/wire"
)

// Latch is a handle to a latch that opens after a number of calls to [Latch.CountDown]. Its entry counts up from 0, so
// nobody has to initialise it. Delete the entry to use the latch again.
type Latch struct {
	done  *Counter
	count int64
}

// Latch returns a handle to a latch that opens after count calls, and counts them in key. All its users must give the
// same count. A latch with a count below 1 is open.
func (m *Map) Latch(key string, count int64) *Latch {
	count = max(count, 0)
	return &Latch{done: m.Counter(key).WithOptions(AddOptions{Max: &count}), count: count}
}

// CountDown counts one call, and returns how many remain. It has no effect on an open latch.
func (l *Latch) CountDown(ctx context.Context) (int64, error) {
	switch done, err := l.done.Add(ctx, 1); {
	case errors.Is(err, ErrOutOfRange):
		return 0, nil
	case err != nil:
		return 0, err
	default:
		return l.count - done, nil
	}
}

// Remaining reads how many calls to [Latch.CountDown] are missing.
func (l *Latch) Remaining(ctx context.Context) (int64, error) {
	done, err := l.done.Get(ctx)
	if err != nil {
		return 0, err
	}
	return max(l.count-done, 0), nil
}

// Wait waits until the latch is open, or the context ends.
func (l *Latch) Wait(ctx context.Context) error {
	entries := l.done.entries
	if entries.fence != nil {
		// A wait carries no fence, so this read records the token.
		if _, err := l.done.Get(ctx); err != nil {
			return err
		}
	}

	request := &wire.WaitForNumberRequest{
		Map: entries.name, PartitionGroup: entries.partitionGroup, Key: l.done.key, Min: &l.count, WaitMs: waitMaxMs,
	}
	return repeatWait(ctx, "the latch is not open yet", func() error {
		_, err := entries.client.maps.WaitForNumber(ctx, request)
		return err
	})
}
