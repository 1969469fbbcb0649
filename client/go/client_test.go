package coterie

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// beginClose returns the result of a Close that has begun.
func beginClose(t *testing.T, client *Client) <-chan error {
	t.Helper()
	closed := inBackground(func() error { return client.CloseWithin(time.Hour) })
	eventually(t, "the client closes", client.work.isStopped)
	return closed
}

func TestCloseLetsAHolderFinishWithAnotherLock(t *testing.T) {
	client := dial(t, 0)
	guard, err := client.Lock(name(t)).Acquire(within(t))
	must(t, err)

	closed := beginClose(t, client)

	mustFail(t, errorOf(dial(t, 1).Lock(name(t)).TryAcquire(within(t))), ErrLockHeld)
	inner, err := client.Lock("inner-" + name(t)).Acquire(within(t))
	must(t, err)
	must(t, errorOf(client.Map(name(t)).Fenced(guard.Fence()).Put(within(t), "key", nil)))
	must(t, guard.Release(within(t)))
	must(t, inner.Release(within(t)))
	must(t, awaitItem(t, closed))
}

func TestCloseEndsHoldersThatKeepComingBetweenTheirTurns(t *testing.T) {
	client := dial(t, 0)
	guard, err := client.Lock(name(t)).Acquire(within(t))
	must(t, err)

	closed := beginClose(t, client)
	for turn := 0; err == nil; turn++ {
		previous := guard
		guard, err = client.Lock(fmt.Sprint(name(t), turn%2)).Acquire(within(t))
		must(t, previous.Release(within(t)))
	}

	mustFail(t, err, ErrUnreachable)
	must(t, awaitItem(t, closed))
}

func TestAMemberLeavesAfterItsWorkHasReturned(t *testing.T) {
	const steps = 10 // a leave that does not wait overtakes one of them
	group, started := dial(t, 0).Group(name(t)), make(chan Term, 1)
	member, err := group.Join(within(t), JoinOptions{})
	must(t, err)
	led := inBackground(func() error {
		return member.Lead(within(t), func(ctx context.Context, term Term) error {
			started <- term
			<-ctx.Done()
			for range steps {
				if found, err := group.Get(within(t)); err != nil || found.Leader != member.ID() {
					t.Errorf("the work runs under the leader %d: %v", found.Leader, err)
				}
			}
			return nil
		})
	})
	awaitItem(t, started)

	must(t, member.Leave(within(t)))
	mustFail(t, awaitItem(t, led), ErrMemberUnknown)
}

func TestTheStatusHasTheReplicasAndTheTypesOfMembers(t *testing.T) {
	status, err := dial(t, 0).Status(within(t))
	must(t, err)

	management := status.PartitionGroups[0].Partitions[0]
	if len(management.Replicas) == 0 || status.Members[0].Type == "" || status.DefaultPartitionGroup == "" {
		t.Errorf("got %+v", status)
	}
}

func TestCloseLetsARunningHandlerFinish(t *testing.T) {
	client, group := dial(t, 0), dial(t, 1).Group(name(t))
	must(t, errorOf(group.Create(within(t), nil)))
	submitted := submitTyped(t, NewTypedQueue[int, int](group.Queue("tasks"), nil), 0)
	worker, finish := client.Group(name(t)).Worker(WorkerOptions{}), make(chan struct{})
	handling := handleUntil(worker, 1, finish)
	_, stopped := runWorker(t, worker)
	awaitItem(t, handling)

	closed := beginClose(t, client)
	close(finish)

	mustReply(t, submitted, 1)
	mustFail(t, stopped(), ErrUnreachable)
	must(t, awaitItem(t, closed))
}

func TestNoFormatShowsTheToken(t *testing.T) {
	t.Setenv("COTERIE_TOKEN", "secret")
	client := dial(t, 0)
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
		if strings.Contains(fmt.Sprintf(verb, client), "secret") {
			t.Errorf("%s shows the token", verb)
		}
	}
}

func TestATokenOfTwoLinesIsRejectedAndNotQuoted(t *testing.T) {
	t.Setenv("COTERIE_TOKEN", "secret\nsecret")
	_, err := Dial(cluster.endpoints[0])
	mustFail(t, err, ErrEndpointInvalid)
	if strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}

func TestResultsCanBeRepliesAndBeLoggedAsJSON(t *testing.T) {
	queue, worker := newWorker(t, 0)
	entries := queue.group.client.Map(name(t))
	Handle(worker, "tasks", HandlerOptions{}, func(ctx context.Context, _ *Task, key string) (Revision, error) {
		return entries.Put(ctx, key, nil)
	})
	runWorker(t, worker)

	revision, err := submitTyped(t, NewTypedQueue[string, Revision](queue, nil), "key").End(within(t))
	must(t, err)
	found, err := entries.Get(within(t), "key")
	must(t, err)

	logged, err := json.Marshal(found)
	if err != nil || !strings.Contains(string(logged), fmt.Sprint(`"Revision":`, revision)) {
		t.Errorf("got %s, %v; want the revision %d", logged, err, revision)
	}
}
