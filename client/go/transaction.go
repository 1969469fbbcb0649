package coterie

import (
	"context"
	"slices"

	"coterie.dev/client/go/internal/wire"
)

// Transaction collects the conditions and changes for [Map.Transact]: at most 128 of each, and one change per key. The
// zero value is empty. Each method extends the transaction and returns it, so calls can be chained.
type Transaction struct {
	conditions []*wire.EntryCondition
	changes    []*wire.EntryChange
}

// IfRevision requires that the [Entry.Revision] of key equals revision. As in [Map.PutIf], revision 0 requires that the
// key does not exist.
func (t *Transaction) IfRevision(key string, revision Revision) *Transaction {
	return t.require(&wire.EntryCondition{Key: key, IfRevision: uint64(revision), IfAbsent: revision == 0})
}

// IfAbsent requires that key does not exist.
func (t *Transaction) IfAbsent(key string) *Transaction { return t.IfRevision(key, 0) }

// IfPresent requires that key exists.
func (t *Transaction) IfPresent(key string) *Transaction {
	return t.require(&wire.EntryCondition{Key: key, IfPresent: true})
}

// IfValue requires that key exists and has this value.
func (t *Transaction) IfValue(key string, value []byte) *Transaction {
	return t.require(&wire.EntryCondition{Key: key, IfValue: presentCopy(value)})
}

// Put sets key, like [Map.Put].
func (t *Transaction) Put(key string, value []byte) *Transaction {
	return t.PutWith(key, value, PutOptions{})
}

// PutWith sets key, like [Map.PutWith]. The condition in options becomes a condition of the whole transaction.
func (t *Transaction) PutWith(key string, value []byte, options PutOptions) *Transaction {
	if options.IfAbsent {
		t.IfAbsent(key)
	}
	if options.IfRevision != nil {
		t.IfRevision(key, options.IfRevision.revision())
	}
	return t.change(&wire.EntryChange{
		Key: key, Value: presentCopy(value), TtlMs: unlessZero(wireMilliseconds(options.TTL)), Ephemeral: options.Ephemeral,
	})
}

// Add adds to the number in key, like [Map.Add].
func (t *Transaction) Add(key string, by int64, options AddOptions) *Transaction {
	return t.change(&wire.EntryChange{
		Key: key, Add: &by, Min: options.Min, Max: options.Max, TtlMs: unlessZero(wireMilliseconds(options.TTL)),
	})
}

// Delete deletes key, if it exists.
func (t *Transaction) Delete(key string) *Transaction {
	return t.change(&wire.EntryChange{Key: key, Delete: true})
}

func (t *Transaction) require(condition *wire.EntryCondition) *Transaction {
	t.conditions = append(t.conditions, condition)
	return t
}

func (t *Transaction) change(change *wire.EntryChange) *Transaction {
	t.changes = append(t.changes, change)
	return t
}

// presentCopy copies a value, so that the caller may reuse its buffer before the transaction is sent. The copy is never
// nil, which on the wire means that the field is not set.
func presentCopy(value []byte) []byte { return append([]byte{}, value...) }

// TransactionResult is the result of [Map.Transact].
type TransactionResult struct {
	// Revision is the revision of all changes.
	Revision Revision
	// Changes has the result of each change, in the order of the transaction.
	Changes []ChangeResult
}

// ChangeResult is the result of one change of a transaction.
type ChangeResult struct {
	// Previous is the entry's revision before the change, or 0 if there was no entry.
	Previous Revision
	// Sum is the sum of an addition.
	Sum int64
}

// Transact applies all changes at one revision if all conditions hold. Otherwise it changes nothing, and fails with
// [ErrRevisionMismatch], or with [ErrOutOfRange] if a sum is beyond its bounds.
func (m *Map) Transact(ctx context.Context, transaction *Transaction) (TransactionResult, error) {
	var owner string
	if slices.ContainsFunc(transaction.changes, (*wire.EntryChange).GetEphemeral) {
		owner = m.client.entryOwner.keep(m.client)
	}

	applied, err := m.client.maps.Transact(ctx, &wire.TransactRequest{
		Map: m.name, PartitionGroup: m.partitionGroup, Fence: m.fence.wire(), Owner: owner,
		Conditions: transaction.conditions, Changes: transaction.changes,
	})
	result := TransactionResult{Revision: Revision(applied.GetRevision())}
	for _, change := range applied.GetResults() {
		result.Changes = append(result.Changes, ChangeResult{Previous: Revision(change.PreviousRevision), Sum: change.Sum})
	}
	return result, err
}
