package coterie

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// beginClose returns the result of a Close that has begun.
func beginClose(t *testing.T, client *Client) <-chan error {
	t.Helper()
	closed := inBackground(client.Close)
	eventually(t, "the client closes", client.work.isStopped)
	return closed
}

func TestCloseLetsAHolderFinishAndAdmitsNoOther(t *testing.T) {
	client := dial(t, 0)
	guard, err := client.Lock(name(t)).Acquire(within(t))
	must(t, err)

	closed := beginClose(t, client)

	mustFail(t, errorOf(dial(t, 1).Lock(name(t)).TryAcquire(within(t))), ErrLockHeld)
	mustFail(t, errorOf(client.Lock("free-"+name(t)).Acquire(within(t))), ErrUnreachable)
	must(t, errorOf(client.Map(name(t)).Fenced(guard.Fence()).Put(within(t), "key", nil)))
	must(t, guard.Release(within(t)))
	must(t, awaitItem(t, closed))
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
