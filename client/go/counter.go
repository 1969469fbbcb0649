package coterie

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// AddOptions holds the bounds and the lifetime of an addition.
type AddOptions struct {
	// Min and Max are the smallest and the largest sum that is allowed. Nil means that of int64.
	Min, Max *int64
	// TTL is the time to live for an entry that has none, 100 ms to 366 days. One that is running is not extended.
	TTL time.Duration
}

// AddResult is the result of [Map.Add].
type AddResult struct {
	// Sum is the entry's new number.
	Sum int64
	// Revision is the entry's new revision.
	Revision Revision
	// TTL is what was left of the entry's time to live, or 0 if it has none.
	TTL time.Duration
}

// Add adds to the number in key, which is stored as decimal text. A missing or empty entry counts as 0. If the sum is
// beyond its bounds, Add changes nothing and fails with [ErrOutOfRange].
func (m *Map) Add(ctx context.Context, key string, by int64, options AddOptions) (AddResult, error) {
	added, err := m.client.maps.Add(ctx, &wire.AddRequest{
		Map: m.name, PartitionGroup: m.partitionGroup, Key: key, Fence: m.fence.wire(),
		By: &by, Min: options.Min, Max: options.Max, TtlMs: unlessZero(wireMilliseconds(options.TTL)),
	})
	return AddResult{Sum: added.GetValue(), Revision: Revision(added.GetRevision()), TTL: milliseconds(added.GetTtlMs())}, err
}

// Counter is a handle to a number in one entry of a map. It starts at 0.
type Counter struct {
	entries *Map
	key     string
	options AddOptions
}

// Counter returns a handle to the number in key. It sends no request.
func (m *Map) Counter(key string) *Counter { return &Counter{entries: m, key: key} }

// WithOptions returns a handle to the same counter that adds with these options.
func (c *Counter) WithOptions(options AddOptions) *Counter {
	return &Counter{entries: c.entries, key: c.key, options: options}
}

// Add adds a number, which may be negative, and returns the sum. See [Map.Add].
func (c *Counter) Add(ctx context.Context, by int64) (int64, error) {
	added, err := c.entries.Add(ctx, c.key, by, c.options)
	return added.Sum, err
}

// Reserve takes the next n numbers, and returns the first and the last of them. No other caller gets these numbers,
// unless the counter is lowered, reset or expires.
func (c *Counter) Reserve(ctx context.Context, n int64) (first, last int64, err error) {
	if n < 1 {
		return 0, 0, invalidArgument("n: is %d; choose 1 or more", n)
	}
	if last, err = c.Add(ctx, n); err != nil {
		return 0, 0, err
	}
	return last - n + 1, last, nil
}

// Get reads the number. The read is linearizable.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	found, err := c.entries.Get(ctx, c.key)
	if err != nil && !errors.Is(err, ErrEntryUnknown) {
		return 0, err
	}
	return c.parse(found.Value)
}

// Reset deletes the entry, so that the counter is 0.
func (c *Counter) Reset(ctx context.Context) error { return c.entries.Delete(ctx, c.key) }

// parse reads a number. As the sidecar does, it accepts what shells and editors add.
func (c *Counter) parse(value []byte) (int64, error) {
	text := strings.Trim(strings.TrimLeft(string(value), "\ufeff"), " \t\n\f\r")
	if text == "" {
		return 0, nil
	}
	number, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, invalidArgument("key: the entry %q of the map %q is not a decimal number; use another key", c.key, c.entries.name)
	}
	return number, nil
}
