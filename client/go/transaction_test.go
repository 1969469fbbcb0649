package coterie

import (
	"slices"
	"testing"
	"time"
)

func TestATransactionReachesWatchersTogetherAtOneRevision(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	old, err := entries.Put(ctx, "old", nil)
	must(t, err)
	next := watchTransactions(t, dial(t, 1).Map(name(t)))
	result, err := entries.Transact(ctx, new(Transaction).
		IfRevision("old", old).IfPresent("old").IfValue("old", nil).IfAbsent("new").
		Put("new", nil).Add("count", 5, AddOptions{}).Delete("old"))
	must(t, err)
	if want := []ChangeResult{{}, {Sum: 5}, {Previous: old}}; !slices.Equal(result.Changes, want) {
		t.Errorf("got %+v; want %+v", result.Changes, want)
	}
	events := next()
	if len(events) != 3 || !slices.ContainsFunc(events, func(event MapEvent) bool { return event.Change == Removed{Key: "old"} }) {
		t.Fatalf("got %+v", events)
	}
	for at, event := range events {
		if event.Revision != result.Revision || event.More != (at < 2) || event.More != (event.ID == "") {
			t.Errorf("event %d is %+v", at, event)
		}
	}
}

func TestARejectedTransactionChangesNothing(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	revision, err := entries.Put(ctx, "key", []byte("1"))
	must(t, err)
	for transaction, code := range map[*Transaction]Code{
		new(Transaction).IfRevision("key", revision+1):                        ErrRevisionMismatch,
		new(Transaction).IfAbsent("key"):                                      ErrRevisionMismatch,
		new(Transaction).IfPresent("other"):                                   ErrRevisionMismatch,
		new(Transaction).IfValue("key", nil):                                  ErrRevisionMismatch,
		new(Transaction).Add("key", -2, AddOptions{Min: pointerTo[int64](0)}): ErrOutOfRange,
		new(Transaction).Add("key", 1, AddOptions{Max: pointerTo[int64](1)}):  ErrOutOfRange,
		new(Transaction).Delete("witness"):                                    ErrInvalidArgument,
	} {
		mustFail(t, errorOf(entries.Transact(ctx, transaction.Put("witness", nil))), code)
	}
	mustFail(t, errorOf(entries.Get(ctx, "witness")), ErrEntryUnknown)
}

func TestEveryWriteOfAFencedMapCarriesTheFence(t *testing.T) {
	entries, ctx := dial(t, 0).Map(name(t)), within(t)
	var holders []*Map
	for range 2 {
		guard, err := dial(t, 0).Lock(name(t)).Acquire(ctx)
		must(t, err)
		holders = append(holders, entries.Fenced(guard.Fence()))
		must(t, errorOf(entries.Fenced(guard.Fence()).PutWith(ctx, "key", nil, PutOptions{TTL: time.Hour})))
		must(t, guard.Release(ctx))
	}
	mustFail(t, errorOf(holders[0].Transact(ctx, new(Transaction).Delete("key"))), ErrStaleTerm)
	mustFail(t, errorOf(holders[0].Touch(ctx, "key", 0)), ErrStaleTerm)
	mustFail(t, errorOf(holders[0].Counter("key").Add(ctx, 1)), ErrStaleTerm)
}
