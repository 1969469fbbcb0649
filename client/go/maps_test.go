package coterie

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
)

func TestAMapWatchYieldsTheEntriesAndThenEveryChange(t *testing.T) {
	settings := dial(t, 0).Map(name(t))
	_, err := settings.Put(within(t), "a/1", []byte("one"))
	must(t, err)
	proxy, cut := startProxy(t, 1)
	next, stop := iter.Pull2(dialTo(t, proxy).Map(name(t)).Watch(within(t), "a/"))
	defer stop()
	// changed returns the next change, skipping connection events.
	changed := func() string {
		for {
			event, err, _ := next()
			must(t, err)
			if _, ok := event.Change.(Connection); !ok {
				return fmt.Sprintf("%T %+v", event.Change, event.Change)
			}
		}
	}
	event, err, _ := next()
	must(t, err)
	whole, ok := event.Change.(Entries)
	if !ok || !whole.First || !whole.Last || len(whole.Entries) != 1 || string(whole.Entries[0].Value) != "one" {
		t.Errorf("the watch started with %+v", event.Change)
	}
	cut()
	_, err = settings.Put(within(t), "b", nil)
	must(t, err)
	revision, err := settings.Put(within(t), "a/2", nil)
	must(t, err)
	if got, want := changed(), fmt.Sprintf("coterie.Put {Entry:{Key:a/2 Value:[] Revision:%d}}", revision); got != want {
		t.Errorf("%s came instead of %s", got, want)
	}
	must(t, settings.Delete(within(t), "a/1"))
	if got, want := changed(), "coterie.Removed {Key:a/1 Expired:false}"; got != want {
		t.Errorf("%s came instead of %s", got, want)
	}
}

func TestAWriteWithoutAnyResponseIsUnknown(t *testing.T) {
	client, batches := dialHolder(t)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	result := inBackground(func() error { return errorOf(client.Map("map").Put(ctx, "key", nil)) })
	awaitItem(t, batches)
	cancel()
	if err := <-result; !errors.Is(err, ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestAFencedMapRejectsAFormerLeader(t *testing.T) {
	group, plans := dial(t, 0).Group(name(t)), dial(t, 1).Map(name(t))
	first := join(t, group)
	old := leads(t, first)
	second := join(t, group)
	fenced := func(term Term) *Map { return plans.Fenced(Fence{Group: name(t), Token: uint64(term)}) }
	_, err := fenced(old).Put(within(t), "next", []byte("old"))
	must(t, err)
	must(t, first.Leave(within(t)))
	leads(t, second)
	fence, ok := second.Fence()
	none, formerOK := first.Fence()
	if _, err := plans.Fenced(none).Put(within(t), "next", nil); !ok || formerOK || err == nil {
		t.Errorf("the leader has a fence: %v; the former one: %v, and its write returned %v", ok, formerOK, err)
	}
	_, err = plans.Fenced(fence).Put(within(t), "next", []byte("new"))
	must(t, err)
	if err := fenced(old).Delete(within(t), "next"); !errors.Is(err, ErrStaleTerm) {
		t.Errorf("got %v", err)
	}
}

func TestCreateReturnsTheReplicationAndRejectsOverridesOnDisk(t *testing.T) {
	client, one := dial(t, 0), 1
	created := map[string]func(context.Context, Replication) (Replication, error){
		"map":  client.Map(name(t)).Create,
		"lock": client.Lock(name(t)).Create,
		"group": func(ctx context.Context, as Replication) (Replication, error) {
			two := 2
			_, err := client.Group(name(t)).CreateReplicated(ctx, nil, as)
			return Replication{Backups: &two, Acknowledged: ByAll}, err
		},
	}
	for kind, create := range created {
		made, err := create(within(t), Replication{})
		must(t, err)
		if *made.Backups != 2 || made.Acknowledged != ByAll {
			t.Errorf("a %s has %d backups and is acknowledged %d", kind, *made.Backups, made.Acknowledged)
		}
		if _, err = create(within(t), Replication{Backups: &one}); !errors.Is(err, Code("invalid_argument")) {
			t.Errorf("a %s with one backup on disks gives %v", kind, err)
		}
	}
}
