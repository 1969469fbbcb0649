package coterie

import (
	"context"
	"errors"
	"log"
	"strings"
	"sync"
	"testing"
)

// endings has the ways in which a function ends by itself.
var endings = []func() error{
	func() error { return nil },
	func() error { return errors.New("the disk is full") },
	func() error { panic("the index is out of range") },
}

// untilTheTestEnds runs a call in the background.
func untilTheTestEnds(t *testing.T, call func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	result := inBackground(func() error { return call(ctx) })
	t.Cleanup(func() {
		stop()
		_ = awaitItem(t, result)
	})
}

func TestALeadersRunIsCancelledAndItsTermIsSpentHoweverItEnds(t *testing.T) {
	member := join(t, dial(t, 0).Group(name(t)))
	for _, end := range endings {
		var run context.Context
		var spent Term
		func() {
			defer func() { _ = recover() }()
			_ = member.Lead(within(t), func(ctx context.Context, term Term) error {
				run, spent = ctx, term
				return end()
			})
		}()

		if next := leads(t, member); run.Err() == nil || next <= spent {
			t.Errorf("term %d follows term %d, whose context has %v", next, spent, run.Err())
		}
	}
}

func TestATasksRunIsCancelledBeforeItsSettlement(t *testing.T) {
	queue, worker := newWorker(t, 0)
	started := make(chan context.Context, 1)
	Handle(worker, "tasks", HandlerOptions{}, func(ctx context.Context, _ *Task, ending int) (int, error) {
		started <- ctx
		return 0, endings[ending]()
	})
	runWorker(t, worker)

	for ending := range endings {
		_, _ = NewTypedQueue[int, int](queue.WithOptions(SubmitOptions{MaxAttempts: 1}), nil).Call(within(t), ending)
		if awaitItem(t, started).Err() == nil {
			t.Errorf("the context outlasts ending %d", ending)
		}
	}
}

func TestALeaderWhoseWorkHangsShowsItsSuspension(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	member, finish := join(t, group), make(chan struct{})
	untilTheTestEnds(t, func(ctx context.Context) error {
		return member.Lead(ctx, func(ctx context.Context, term Term) error {
			_ = member.Release(within(t), term)
			<-finish
			return nil
		})
	})
	defer close(finish)

	eventually(t, "the member and the group show the suspension", func() bool {
		own, _ := member.Leadership()
		listed, err := group.Get(within(t))
		must(t, err)
		return strings.Contains(own.Suspension, "has not returned") && listed.Members[0].Suspension == own.Suspension
	})
}

// capturedLog collects the default logger's output.
type capturedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (c *capturedLog) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.Write(line)
}

func (c *capturedLog) count(text string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Count(c.text.String(), text)
}

func TestEachLossIsLoggedOnceAndACloseIsNoLoss(t *testing.T) {
	var logged capturedLog
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)

	claimAll := func(client *Client, name string) {
		group := client.Group(name)
		leads(t, join(t, group))
		must(t, errorOf(client.Lock(name).Acquire(within(t))))
		started := ownShards(t, group, 2, ShardOptions{})
		awaitItem(t, started)
		awaitItem(t, started)

		must(t, errorOf(group.Queue("tasks").Submit(within(t), nil)))
		worker := group.Worker(WorkerOptions{Grace: -1})
		handling := handleUntil(worker, 1, nil)
		runWorker(t, worker)
		awaitItem(t, handling)
	}
	closing := dial(t, 0)
	claimAll(closing, "closed-"+name(t))
	must(t, closing.Close())
	proxy, cut := startProxy(t, 1)
	cutOff := dialTo(t, proxy)
	claimAll(cutOff, name(t))
	cut()

	events := []string{"leadership lost group=", "shards lost group=", "lock lost lock=", "task lost group="}
	for _, event := range events {
		eventually(t, event, func() bool { return logged.count(event+name(t)) > 0 })
	}
	must(t, cutOff.Close())
	for _, event := range events {
		if broken, closed := logged.count(event+name(t)), logged.count(event+"closed-"); broken != 1 || closed != 0 {
			t.Errorf("%q is logged %d times for a broken connection, and %d times for a close", event, broken, closed)
		}
	}
}
