package coterie

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

var silent = slog.New(slog.NewTextHandler(io.Discard, nil))

// newWorker returns a queue named "tasks", and a worker for its group on another sidecar.
func newWorker(t *testing.T, grace time.Duration) (*Queue, *Worker) {
	producer, consumer := queues(t)
	return producer, consumer.group.Worker(WorkerOptions{Grace: grace, Logger: silent})
}

// runWorker runs a worker until the test ends or stop is called. stopped waits for its result.
func runWorker(t *testing.T, worker *Worker) (stop func(), stopped func() error) {
	ctx, stop := context.WithCancel(context.Background())
	result := inBackground(func() error { return worker.Run(ctx) })
	stopped = sync.OnceValue(func() error { return awaitItem(t, result) })
	t.Cleanup(func() {
		stop()
		_ = stopped()
	})
	return stop, stopped
}

func submitTyped[T, R any](t *testing.T, queue *TypedQueue[T, R], value T) *TypedSubmitted[R] {
	t.Helper()
	submitted, err := queue.Submit(within(t), value)
	must(t, err)
	return submitted
}

func mustReply[R comparable](t *testing.T, submitted *TypedSubmitted[R], want R) {
	t.Helper()
	if got, err := submitted.End(within(t)); got != want || err != nil {
		t.Fatalf("got %v, %v; want %v", got, err, want)
	}
}

// handleUntil registers a handler that reports its start, and replies with its attempt once finish lets it.
func handleUntil(worker *Worker, concurrency int, finish <-chan struct{}) <-chan context.Context {
	started := make(chan context.Context, 16)
	Handle(worker, "tasks", HandlerOptions{Concurrency: concurrency}, func(ctx context.Context, task *Task, _ int) (int, error) {
		started <- ctx
		select {
		case <-finish:
			return task.Attempt(), nil
		case <-ctx.Done():
			return 0, Permanent(ctx.Err())
		}
	})
	return started
}

func TestAWorkerRepliesThroughTheHandlerAndCodecOfEachQueue(t *testing.T) {
	type pair struct{ A, B int }
	queue, worker := newWorker(t, 0)
	Handle(worker, "tasks", HandlerOptions{}, func(_ context.Context, _ *Task, value pair) (int, error) { return value.A + value.B, nil })
	Handle(worker, "raw", HandlerOptions{Codec: RawCodec{}}, func(_ context.Context, _ *Task, value []byte) ([]byte, error) {
		return append(value, '!'), nil
	})
	runWorker(t, worker)
	sums := NewTypedQueue[pair, int](queue, nil)
	sum := submitTyped(t, sums, pair{1, 2})
	mustReply(t, sums.Submitted(sum.ID()), 3)
	raw := submitTyped(t, NewTypedQueue[[]byte, []byte](queue.group.Queue("raw"), RawCodec{}), []byte{0xff})
	if reply, err := raw.End(within(t)); string(reply) != "\xff!" {
		t.Errorf("got %q, %v", reply, err)
	}
	empty, err := queue.Submit(within(t), nil)
	must(t, err)
	mustReply(t, sums.Submitted(empty.ID()), 0)
	mustFail(t, errorOf(NewTypedQueue[pair, string](queue, nil).Submitted(sum.ID()).End(within(t))), ErrInvalidArgument)
	mustFail(t, errorOf(NewTypedQueue[func(), int](queue, nil).Submit(within(t), func() {})), ErrInvalidArgument)
}

func TestATaskThatCannotSucceedIsADeadLetterWithItsReason(t *testing.T) {
	queue, worker := newWorker(t, 0)
	Handle(worker, "tasks", HandlerOptions{}, func(_ context.Context, _ *Task, value string) (any, error) {
		switch value {
		case "function":
			return func() {}, nil
		case "large":
			return strings.Repeat("x", 1<<20), nil
		}
		return nil, fmt.Errorf("no\nsuch\xff: %w", Permanent(errors.New(strings.Repeat("ä", 200))))
	})
	runWorker(t, worker)
	for value, reason := range map[string]string{
		`{`: "value cannot be decoded", `"function"`: "reply cannot be encoded", `"large"`: "too_large", `"other"`: "no such",
	} {
		submitted, err := queue.Submit(within(t), []byte(value))
		must(t, err)
		if _, err := submitted.End(within(t)); !errors.Is(err, ErrTaskFailed) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s ended with %v", value, err)
		}
	}
}

func TestNeitherANilPointerAsErrorNorGoexitStallsAWorker(t *testing.T) {
	queue, worker := newWorker(t, 0)
	Handle(worker, "tasks", HandlerOptions{}, func(_ context.Context, task *Task, _ int) (int, error) {
		switch task.AttemptsUsed() {
		case 1:
			return 0, (*fs.PathError)(nil)
		case 2:
			runtime.Goexit()
		}
		return task.AttemptsUsed(), nil
	})
	runWorker(t, worker)
	mustReply(t, submitTyped(t, NewTypedQueue[int, int](queue, nil), 0), 3)
}

func TestAHandlerIsCancelledWhenItsTaskIsLostAndTheWorkerContinues(t *testing.T) {
	queue, _ := queues(t)
	proxy, cut := startProxy(t, 1)
	finish := make(chan struct{})
	worker := dialTo(t, proxy).Group(name(t)).Worker(WorkerOptions{Grace: -1, Logger: silent})
	started := handleUntil(worker, 1, finish)
	runWorker(t, worker)
	submitted := submitTyped(t, NewTypedQueue[int, int](queue, nil), 0)
	first := awaitItem(t, started)
	cut()
	awaitItem(t, started)
	mustFail(t, context.Cause(first), ErrTaskUnknown) // it has ended before the next one began
	close(finish)
	if attempt, err := submitted.End(within(t)); attempt < 2 {
		t.Errorf("got attempt %d, %v", attempt, err)
	}
}

func TestAWorkerRejectsInvalidHandlers(t *testing.T) {
	for _, concurrencies := range [][]int{{}, {1, 1}, {-1}, {257}} {
		worker := dial(t, 0).Group(name(t)).Worker(WorkerOptions{})
		for _, concurrency := range concurrencies {
			handleUntil(worker, concurrency, nil)
		}
		mustFail(t, worker.Run(within(t)), ErrInvalidArgument)
	}
}

func TestACallReturnsTheReplyOrWhyThereIsNone(t *testing.T) {
	queue, worker := newWorker(t, 0)
	Handle(worker, "tasks", HandlerOptions{}, func(_ context.Context, _ *Task, n int) (int, error) { return 2 * n, nil })
	runWorker(t, worker)
	doubles := NewTypedQueue[any, int](queue, nil)
	if got, err := doubles.Call(within(t), 21); got != 42 || err != nil {
		t.Fatalf("got %v, %v; want 42", got, err)
	}
	mustFail(t, errorOf(doubles.Call(within(t), "many")), ErrTaskFailed)
	mustFail(t, errorOf(doubles.Call(within(t), func() {})), ErrInvalidArgument)
}
