package coterie

import (
	"context"
	"fmt"
	"iter"

	"coterie.dev/client/go/internal/wire"
)

// Map is a handle to a replicated map from string keys to byte values. Each entry carries the revision of its last
// change. A key has 1 to 1,024 bytes, and a value at most 1 MiB.
type Map struct {
	client               *Client
	name, partitionGroup string
	fence                *Fence
}

// Fence is a fencing token for map writes. It identifies the writer as the leader of a group, or as the holder of a
// shard, a lock or a task. Get one from [Member.Fence], [Shard.Fence], [LockGuard.Fence] or [Task.Fence], and pass it to
// [Map.Fenced].
type Fence struct {
	// Group names the group of a leader, a shard or a task. Lock names the held lock. Set one of them.
	Group, Lock string
	// Task is the [Task.ID] of the held task. A map that has seen an attempt rejects the earlier ones. This fence
	// cannot delete a key, so write an empty value instead.
	Task uint64
	// PartitionGroup stores the group or lock. Empty means the cluster's default.
	PartitionGroup string
	// Token is the leader's term, the token of the shard, lock or sequence, or the task's attempt.
	Token uint64
	// OfShard says that the writer owns a shard of Group.
	OfShard bool
	// Shard is the index of that shard.
	Shard int
	// Queue and Sequence name the held task's sequence, in place of Task. A map then also rejects the earlier tasks
	// of that sequence.
	Queue, Sequence string
}

func (f *Fence) wire() *wire.Fence {
	if f == nil {
		return nil
	}

	fence := &wire.Fence{
		Group: f.Group, Lock: f.Lock, PartitionGroup: f.PartitionGroup, Token: f.Token, Task: f.Task,
		Queue: f.Queue, Sequence: f.Sequence,
	}
	if f.OfShard || f.Shard != 0 {
		fence.Shard = new(uint32(f.Shard))
	}
	return fence
}

// Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
	// Revision is the revision of the entry's last change. [Map.PutIf] compares it.
	Revision Revision
}

func entry(entry *wire.Entry) Entry {
	return Entry{Key: entry.GetKey(), Value: entry.GetValue(), Revision: Revision(entry.GetRevision())}
}

// InPartitionGroup returns a handle to the map of the same name in another partition group.
func (m *Map) InPartitionGroup(name string) *Map {
	return &Map{client: m.client, name: m.name, partitionGroup: name, fence: m.fence}
}

// Fenced returns a handle whose reads and writes carry a fence.
//
// Once the map has seen a newer fence of the same group or lock, these calls fail with [ErrStaleTerm]. So a deposed
// leader cannot overwrite what its successor has read or written. Calls without a fence are not checked, nor are stale
// reads and the reads of a task.
//
//	if fence, ok := member.Fence(); ok {
//		_, err := plans.Fenced(fence).Put(ctx, "next", plan)
//	}
func (m *Map) Fenced(fence Fence) *Map {
	return &Map{client: m.client, name: m.name, partitionGroup: m.partitionGroup, fence: &fence}
}

// Name returns the map's name.
func (m *Map) Name() string { return m.name }

// Create creates the map if it does not exist, and returns its replication settings. You need it only to override the
// settings of the partition group. It fails with [ErrExistsDifferently] if the map exists with other settings.
func (m *Map) Create(ctx context.Context, as Replication) (Replication, error) {
	request := &wire.CreateMapRequest{Map: m.name, PartitionGroup: m.partitionGroup, Replication: as.wire()}
	created, err := m.client.maps.Create(ctx, request)
	return replication(created.GetReplication()), err
}

// Get reads the entry for key. The read is linearizable. It fails with [ErrEntryUnknown] if the key does not exist.
func (m *Map) Get(ctx context.Context, key string) (Entry, error) {
	return m.Read(ctx, key, Linearizable)
}

// Read is like [Map.Get], with the given consistency.
func (m *Map) Read(ctx context.Context, key string, consistency Consistency) (Entry, error) {
	found, _, err := m.get(ctx, key, consistency)
	return found, err
}

// GetFenced is like [Map.Get], and requires a fence.
func (m *Map) GetFenced(ctx context.Context, key string) (Entry, error) {
	if m.fence == nil {
		return Entry{}, invalidArgument("fence: is missing; call GetFenced on the result of Fenced")
	}

	request := &wire.GetFencedRequest{Map: m.name, PartitionGroup: m.partitionGroup, Key: key, Fence: m.fence.wire()}
	response, err := m.client.maps.GetFenced(ctx, request)
	if err != nil {
		return Entry{}, err
	}
	found, _, err := m.foundEntry(key, response)
	return found, err
}

func (m *Map) get(ctx context.Context, key string, consistency Consistency) (Entry, Expiry, error) {
	read := entryReads.Get().(*entryRead)
	defer func() {
		*read = entryRead{}
		entryReads.Put(read)
	}()
	read.request = wire.GetEntryRequest{Map: m.name, PartitionGroup: m.partitionGroup, Key: key, Consistency: consistency.wire()}
	read.response.Entry = &read.entry

	call := newCall(m.client, wire.Maps_Get_FullMethodName, &read.request, &read.response)
	if read.setFence(m.fence.wire()) && read.isWellFormed() {
		call.byHand = read
	}
	if err := call.run(ctx); err != nil {
		return Entry{}, Expiry{}, err
	}
	return m.foundEntry(key, &read.response)
}

func (m *Map) foundEntry(key string, found *wire.GetEntryResponse) (Entry, Expiry, error) {
	if found.GetEntry().GetRevision() == 0 { // no entry has that revision
		message := fmt.Sprintf("the map %q has no entry %q", m.name, key)
		return Entry{}, Expiry{}, &Error{Code: ErrEntryUnknown, Message: message, Retry: RetryNever}
	}
	expiry := Expiry{At: optionalTime(found.ExpiresMs), Ephemeral: found.Ephemeral}
	return Entry{Key: key, Value: found.Entry.Value, Revision: Revision(found.Entry.Revision)}, expiry, nil
}

// Put sets key unconditionally, and returns the entry's new revision. The entry is permanent, even if it had a time to
// live; see [Map.PutWith].
func (m *Map) Put(ctx context.Context, key string, value []byte) (Revision, error) {
	return m.put(ctx, &wire.PutRequest{Key: key, Value: value})
}

// PutIf sets key if its [Entry.Revision] equals revision. Revision 0 requires that the key does not exist. Otherwise
// PutIf changes nothing and fails with [ErrRevisionMismatch].
func (m *Map) PutIf(ctx context.Context, key string, value []byte, revision Revision) (Revision, error) {
	return m.put(ctx, &wire.PutRequest{Key: key, Value: value, IfRevision: unlessZero(uint64(revision)), IfAbsent: revision == 0})
}

func (m *Map) put(ctx context.Context, request *wire.PutRequest) (Revision, error) {
	request.Map, request.PartitionGroup, request.Fence = m.name, m.partitionGroup, m.fence.wire()
	written, err := m.client.maps.Put(ctx, request)
	return Revision(written.GetRevision()), err
}

// unlessZero returns an optional field of a request, which is unset for Go's zero value.
func unlessZero(number uint64) *uint64 {
	if number == 0 {
		return nil
	}
	return &number
}

// Delete deletes key. It succeeds if the key does not exist.
func (m *Map) Delete(ctx context.Context, key string) error { return m.delete(ctx, key, 0) }

// DeleteIf deletes key if its [Entry.Revision] equals revision, which must not be 0. Otherwise it changes nothing and
// fails with [ErrRevisionMismatch].
func (m *Map) DeleteIf(ctx context.Context, key string, revision Revision) error {
	if revision == 0 {
		return invalidArgument("revision: no entry has revision 0; use Delete to delete unconditionally")
	}
	return m.delete(ctx, key, revision)
}

func (m *Map) delete(ctx context.Context, key string, revision Revision) error {
	request := &wire.DeleteEntryRequest{
		Map: m.name, PartitionGroup: m.partitionGroup, Key: key, IfRevision: unlessZero(uint64(revision)),
		Fence: m.fence.wire(),
	}
	_, err := m.client.maps.Delete(ctx, request)
	return err
}

// Drop deletes the map with all its entries, and ends its watches. It succeeds if the map does not exist. Only a drop
// without a fence also forgets the fences that the map has seen.
func (m *Map) Drop(ctx context.Context) error {
	request := &wire.DropMapRequest{Map: m.name, PartitionGroup: m.partitionGroup, Fence: m.fence.wire()}
	_, err := m.client.maps.Drop(ctx, request)
	return err
}

// List yields the entries whose keys start with prefix, in key order. An empty prefix lists all entries.
//
// The entries are those of one revision. If the map has changed and that view is lost, as after a failover, the list
// fails with [ErrRevisionMismatch]: start it again. The list ends after an error.
func (m *Map) List(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	type cursor struct{ key, view string }
	return paged(entry, func(after cursor) ([]*wire.Entry, cursor, error) {
		page, err := m.client.maps.List(ctx, &wire.ListEntriesRequest{
			Map: m.name, PartitionGroup: m.partitionGroup, Fence: m.fence.wire(),
			Prefix: prefix, After: after.key, View: after.view,
		})
		if last := lastIfMore(page.GetEntries(), page.GetMore()); last != nil {
			return page.Entries, cursor{last.Key, page.View}, nil
		}
		return page.GetEntries(), cursor{}, err
	})
}
