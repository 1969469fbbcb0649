package coterie

import (
	"fmt"
	"iter"
	"testing"
)

// lastOf checks the length of a listing, and returns its last item.
func lastOf[T any](t *testing.T, want int, listing iter.Seq2[T, error]) (last T) {
	t.Helper()
	count := 0
	for item, err := range listing {
		must(t, err)
		last, count = item, count+1
	}
	if count != want {
		t.Fatalf("%d items of %T, want %d", count, last, want)
	}
	return last
}

func TestListingsReadAllPages(t *testing.T) {
	client, ctx, options := dial(t, 0), within(t), ListOptions{Prefix: name(t)}
	group := join(t, client.Group(name(t))).Group()
	for number := range catalogPage + 1 {
		_, err := group.Queue(fmt.Sprint("mail-", number)).Submit(ctx, nil)
		must(t, err)
	}
	_, err := client.Map(name(t)).Put(ctx, "key", nil)
	must(t, err)
	guard, err := client.Lock(name(t)).Acquire(ctx)
	must(t, err)
	if found := lastOf(t, 1, client.Groups(ctx, options)); len(found.Members) != 1 || found.PartitionGroup == "" {
		t.Errorf("group %+v", found)
	}
	if found := lastOf(t, 1, client.Maps(ctx, options)); found.Entries != 1 {
		t.Errorf("map %+v", found)
	}
	if found := lastOf(t, 1, client.Locks(ctx, options)); guard.Fence() != (Fence{Lock: found.Name, Token: uint64(found.Token)}) {
		t.Errorf("lock %+v", found)
	}
	if found := lastOf(t, catalogPage+1, client.Queues(ctx, name(t), ListOptions{})); found.Ready != 1 {
		t.Errorf("queue %+v", found)
	}
	must(t, guard.Release(ctx))
}
