package coterie

import (
	"slices"
	"testing"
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
