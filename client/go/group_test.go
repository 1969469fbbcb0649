package coterie

import (
	"context"
	"errors"
	"testing"
)

func TestAWatchEndsWithItsContext(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	_, err := group.Create(within(t), nil)
	must(t, err)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	for event, err := range group.Watch(ctx) {
		switch {
		case err == nil && event.ID != "":
			cancel()
		case errors.Is(err, context.Canceled) && errors.Is(err, ErrCanceled):
			return
		default:
			t.Fatalf("got %+v, %v", event, err)
		}
	}
	t.Fatal("the watch ended without an error")
}

// change returns the next change of a watch.
func change(t *testing.T, next func() (Event, error, bool)) Change {
	t.Helper()
	event, err, more := next()
	if err != nil || !more {
		t.Fatalf("the watch ended: %v", err)
	}
	return event.Change
}
