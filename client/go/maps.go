package coterie

import (
	"context"
	"fmt"
	"iter"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// Map is a handle of one map: keys with values of bytes, each with the revision that last changed it. Keys have 1 to 1,024
// bytes, values up to 1 MiB. It holds nothing by itself.
type Map struct {
	client          *Client
	name, partition string
	fence           *Fence
}

// Fence shows that whoever writes leads a group, or holds a lock or a task; see [Map.Fenced].
type Fence struct {
	// Group is the one that is led, or whose Task is held, or Lock the one that is held.
	Group, Lock string
	// Task is the one that is held ([Task.ID]). Each entry remembers the last task that wrote it, and refuses earlier attempts of
	// that; so a task writes an empty value instead of deleting.
	Task uint64
	// PartitionGroup is where that is. Empty: the cluster's default.
	PartitionGroup string
	// Token is the term ([Member.Guard]), the token of the lock, or the attempt at the task ([Task.Attempt]).
	Token uint64
}

func (f *Fence) wire() *wire.Fence {
	if f == nil {
		return nil
	}
	return &wire.Fence{Group: f.Group, Lock: f.Lock, PartitionGroup: f.PartitionGroup, Token: f.Token, Task: f.Task}
}

// Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
	// Revision is that of the change that made it what it is.
	Revision Revision
}

func entry(entry *wire.Entry) Entry {
	return Entry{Key: entry.GetKey(), Value: entry.GetValue(), Revision: Revision(entry.GetRevision())}
}

// InPartitionGroup gives a handle of the same name in another partition group.
func (m *Map) InPartitionGroup(name string) *Map {
	return &Map{client: m.client, name: m.name, partition: name, fence: m.fence}
}

// Fenced gives a handle whose puts and deletes show a fence. Once the map has seen a newer one of the same group or lock, they
// fail with [ErrStaleTerm]: so a former leader changes nothing, whatever it still believes. Others who write without a fence
// are not asked for one.
//
//	if fence, ok := member.Fence(); ok {
//		_, err := plans.Fenced(fence).Put(ctx, "next", plan)
//	}
func (m *Map) Fenced(fence Fence) *Map {
	return &Map{client: m.client, name: m.name, partition: m.partition, fence: &fence}
}

// Name is the map's.
func (m *Map) Name() string { return m.name }

// Create makes the map if there is none, and says how it is replicated. Only needed where that is to be otherwise than its
// partition group has it. It fails with [ErrExistsDifferently] if there is one that is replicated otherwise.
func (m *Map) Create(ctx context.Context, as Replication) (Replication, error) {
	request := &wire.CreateMapRequest{Map: m.name, PartitionGroup: m.partition, Replication: as.wire()}
	made, err := write(ctx, m.client, m.client.maps.Create, request)
	return replication(made.GetReplication()), err
}

// Get gives the entry of this key, linearizable. It fails with [ErrEntryUnknown] if there is none.
func (m *Map) Get(ctx context.Context, key string) (Entry, error) {
	return m.Read(ctx, key, Linearizable)
}

// Read gives the entry of this key, as fresh as is asked for. It fails with [ErrEntryUnknown] if there is none.
func (m *Map) Read(ctx context.Context, key string, consistency Consistency) (Entry, error) {
	request := &wire.GetEntryRequest{Map: m.name, PartitionGroup: m.partition, Key: key, Consistency: consistency.wire()}
	found, err := read(ctx, m.client, m.client.maps.Get, request)
	if err != nil {
		return Entry{}, err
	}
	if found.Entry == nil {
		message := fmt.Sprintf("the map %q has no entry %q", m.name, key)
		return Entry{}, &Error{Code: ErrEntryUnknown, Message: message, Retry: RetryNever}
	}
	return entry(found.Entry), nil
}

// Put sets a key, whatever it was, and gives its new revision.
func (m *Map) Put(ctx context.Context, key string, value []byte) (Revision, error) {
	return m.put(ctx, &wire.PutRequest{Key: key, Value: value})
}

// PutIf sets a key if it was last changed at this revision; 0: if it is not there. Else it fails with [ErrRevisionMismatch],
// and nothing changed.
func (m *Map) PutIf(ctx context.Context, key string, value []byte, revision Revision) (Revision, error) {
	return m.put(ctx, &wire.PutRequest{Key: key, Value: value, IfRevision: uint64(revision), IfAbsent: revision == 0})
}

func (m *Map) put(ctx context.Context, request *wire.PutRequest) (Revision, error) {
	request.Map, request.PartitionGroup, request.Fence = m.name, m.partition, m.fence.wire()
	written, err := write(ctx, m.client, m.client.maps.Put, request)
	return Revision(written.GetRevision()), err
}

// Delete removes a key. One that is not there is no error.
func (m *Map) Delete(ctx context.Context, key string) error { return m.delete(ctx, key, 0) }

// DeleteIf removes a key if it was last changed at this revision. Else it fails with [ErrRevisionMismatch], and nothing
// changed.
func (m *Map) DeleteIf(ctx context.Context, key string, revision Revision) error {
	if revision == 0 {
		return &Error{Code: "invalid_argument", Message: "revision: 0 is that of no entry", Retry: RetryNever}
	}
	return m.delete(ctx, key, revision)
}

func (m *Map) delete(ctx context.Context, key string, revision Revision) error {
	request := &wire.DeleteEntryRequest{
		Map: m.name, PartitionGroup: m.partition, Key: key, IfRevision: uint64(revision), Fence: m.fence.wire(),
	}
	_, err := write(ctx, m.client, m.client.maps.Delete, request)
	return err
}

// List gives the entries whose keys begin with prefix (empty: all), in the order of the keys. They are read in pages, each
// linearizable by itself; what changes between two of them may show. It ends after an error.
func (m *Map) List(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		after := ""
		for {
			request := &wire.ListEntriesRequest{Map: m.name, PartitionGroup: m.partition, Prefix: prefix, After: after}
			page, err := read(ctx, m.client, m.client.maps.List, request)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, found := range page.Entries {
				if !yield(entry(found), nil) {
					return
				}
				after = found.Key
			}
			if !page.More {
				return
			}
		}
	}
}

// Watch gives the entries whose keys begin with prefix (empty: all), then every change, in order. It resumes by itself after a
// broken connection, and says [Connection] while it cannot. It ends after [Deleted], and after an error: that of the context,
// or one that waiting cannot cure.
func (m *Map) Watch(ctx context.Context, prefix string) iter.Seq2[MapEvent, error] {
	return m.WatchAfter(ctx, prefix, "")
}

// WatchAfter gives every change after the event with this id; all entries come first if that is too long ago.
func (m *Map) WatchAfter(ctx context.Context, prefix, id string) iter.Seq2[MapEvent, error] {
	return func(yield func(MapEvent, error) bool) {
		inside := false // some parts of a whole have come, and not the last
		watch(ctx, changes[wire.MapEvent, MapEvent]{
			open: func(ctx context.Context, after string) (grpc.ServerStreamingClient[wire.MapEvent], error) {
				inside = false
				request := &wire.WatchMapRequest{Map: m.name, PartitionGroup: m.partition, Prefix: prefix, After: after}
				return m.client.maps.Watch(ctx, request)
			},
			take: func(event *wire.MapEvent) (MapEvent, meaning, error) {
				taken, means, err := mapEvent(event)
				if part, ok := taken.Change.(Entries); ok {
					part.First = !inside
					inside = !part.Last
					taken.Change = part
				}
				return taken, means, err
			},
			connection: func(state SessionState) MapEvent { return MapEvent{Change: Connection{state}} },
		}, id)(yield)
	}
}

// MapEvent is one change of a map.
type MapEvent struct {
	// ID resumes a watch after this event. Empty for [Connection].
	ID string
	// Revision is the one that made it.
	Revision Revision
	// Change is what changed: one of the types that say so.
	Change MapChange
}

// MapChange is what changed in a map: [Entries], [Put], [Removed], [Deleted] or [Connection].
type MapChange interface{ ofMap() }

type (
	// Entries is a part of all entries, in the order of their keys: when a watch begins, and after changes that may have been
	// skipped.
	Entries struct {
		Entries []Entry
		// First says that the whole begins anew with this part: forget what was known before it.
		First bool
		// Last says that this part completes the whole.
		Last bool
	}
	// Put is a key that was set.
	Put struct{ Entry Entry }
	// Removed is a key that was removed.
	Removed struct{ Key string }
)

func (Entries) ofMap()    {}
func (Put) ofMap()        {}
func (Removed) ofMap()    {}
func (Deleted) ofMap()    {}
func (Connection) ofMap() {}

func mapEvent(event *wire.MapEvent) (MapEvent, meaning, error) {
	means := meaning{id: event.Id}
	var change MapChange
	switch kind := event.Kind.(type) {
	case *wire.MapEvent_Snapshot:
		change = entries(kind.Snapshot)
	case *wire.MapEvent_Resync:
		change = entries(kind.Resync)
	case *wire.MapEvent_Put:
		change = Put{entry(kind.Put)}
	case *wire.MapEvent_Deleted:
		change = Removed{kind.Deleted}
	case *wire.MapEvent_Dropped:
		change, means.last = Deleted{}, true
	case *wire.MapEvent_Connection:
		means.session = sessionState(kind.Connection.GetState())
		change = Connection{means.session}
	default:
		return MapEvent{}, means, missing("event that this version knows")
	}
	return MapEvent{ID: event.Id, Revision: Revision(event.Revision), Change: change}, means, nil
}

func entries(part *wire.Entries) Entries {
	taken := Entries{Last: part.GetLast()}
	for _, found := range part.GetEntries() {
		taken.Entries = append(taken.Entries, entry(found))
	}
	return taken
}
