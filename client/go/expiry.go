package coterie

import (
	"context"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// PutOptions holds the lifetime and the condition of a put. With both TTL and Ephemeral, the first to end deletes the
// entry. With neither, the entry is permanent.
type PutOptions struct {
	// TTL is the time to live, 100 ms to 366 days. The entry is then deleted, never earlier, unless it is touched or put
	// again. Zero means no limit.
	TTL time.Duration
	// Ephemeral deletes the entry when this client closes or stays away for the session timeout, and when the sidecar's
	// session ends. The entry survives a reconnect.
	Ephemeral bool
	// IfAbsent requires that the key does not exist. It excludes IfRevision.
	IfAbsent bool
	// IfRevision requires that the entry was last changed at this revision. As in [Map.PutIf], revision 0 requires that
	// the key does not exist. Nil means no condition.
	IfRevision OptionalRevision
}

// OptionalRevision is a [Revision] or nil. So the revision 0 of a missing entry differs from no condition.
type OptionalRevision interface{ revision() Revision }

func (r Revision) revision() Revision { return r }

// PutWith sets key with a lifetime, and returns the entry's new revision. If its condition does not hold, it changes
// nothing and fails with [ErrRevisionMismatch].
func (m *Map) PutWith(ctx context.Context, key string, value []byte, options PutOptions) (Revision, error) {
	var revision Revision
	if options.IfRevision != nil {
		revision = options.IfRevision.revision()
		if options.IfAbsent && revision != 0 {
			return 0, invalidArgument("IfAbsent: excludes IfRevision; set one of them")
		}
	}

	if options.Ephemeral { // only a transaction names the entry's owner
		result, err := m.Transact(ctx, new(Transaction).PutWith(key, value, options))
		return result.Revision, err
	}
	return m.put(ctx, &wire.PutRequest{
		Key: key, Value: value, TtlMs: unlessZero(wireMilliseconds(options.TTL)),
		IfRevision: unlessZero(uint64(revision)), IfAbsent: options.IfAbsent || options.IfRevision != nil && revision == 0,
	})
}

// Expiry says when an entry ends. The zero value stands for a permanent entry.
type Expiry struct {
	// At is when the time to live ends, by the clock of the partition's leader, or the zero time if the entry has none.
	At time.Time
	// Ephemeral says whether the entry ends with the client or the sidecar that wrote it.
	Ephemeral bool
}

// GetWithExpiry is like [Map.Get], and also returns when the entry ends.
func (m *Map) GetWithExpiry(ctx context.Context, key string) (Entry, Expiry, error) {
	return m.get(ctx, key, Linearizable)
}

// Touch restarts the time to live of key with ttl, or with the entry's own if ttl is zero, and returns the time to live
// that has begun. The value and the revision stay, and watchers get no event. It fails with [ErrEntryUnknown] if the
// entry has ended.
func (m *Map) Touch(ctx context.Context, key string, ttl time.Duration) (time.Duration, error) {
	return m.touch(ctx, key, ttl, 0)
}

// TouchIf is like [Map.Touch] if the [Entry.Revision] equals revision, which must not be 0. Otherwise it fails with
// [ErrRevisionMismatch]. So it never renews an entry that another writer has put since.
func (m *Map) TouchIf(ctx context.Context, key string, ttl time.Duration, revision Revision) (time.Duration, error) {
	if revision == 0 {
		return 0, invalidArgument("revision: no entry has revision 0; use Touch to touch unconditionally")
	}
	return m.touch(ctx, key, ttl, revision)
}

func (m *Map) touch(ctx context.Context, key string, ttl time.Duration, revision Revision) (time.Duration, error) {
	touched, err := m.client.maps.Touch(ctx, &wire.TouchRequest{
		Map: m.name, PartitionGroup: m.partitionGroup, Key: key, Fence: m.fence.wire(),
		TtlMs: unlessZero(wireMilliseconds(ttl)), IfRevision: unlessZero(uint64(revision)),
	})
	return milliseconds(touched.GetTtlMs()), err
}
