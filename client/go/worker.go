package coterie

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
	"uuid"

	"coterie.dev/client/go/internal/wire"
)

// defaultGrace leaves a worker time to exit within the 30 s that Kubernetes gives a pod by default.
const defaultGrace = 25 * time.Second

// drainTimeout is how long a stop waits for the sidecar to confirm the drain. The sidecar completes it in any case.
const drainTimeout = time.Second

// WorkerOptions holds the options of [Group.Worker].
type WorkerOptions struct {
	// Grace is how long running handlers may continue after the worker was told to stop. Zero means 25 s, and a negative
	// value means no time.
	Grace time.Duration
	// Logger gets a warning for each task that fails or is lost. Nil means [slog.Default].
	Logger *slog.Logger
	// ConfirmTimeout is how long this process may be frozen before its tasks go to other workers, 1 s to an hour. Zero
	// means three session timeouts, and at least 15 s. A started task with a longer hold time keeps that.
	ConfirmTimeout time.Duration
}

// Worker runs handlers for the queues of one group. Register them with [Handle], and then call [Worker.Run].
type Worker struct {
	group    *Group
	options  WorkerOptions
	handlers []*queueHandler
}

// Worker returns a worker without handlers. It sends no request, and the worker does not join the group.
func (g *Group) Worker(options WorkerOptions) *Worker { return &Worker{group: g, options: options} }

// Run consumes the queues until the context ends, and then stops gracefully and returns nil.
//
// A stopping worker begins no new task. After [WorkerOptions.Grace], the contexts of the remaining handlers are
// cancelled. Their tasks go to other consumers, and so do those that were delivered but not begun. None of them uses an
// attempt. Run returns once every handler has.
//
// Run waits for a group that does not exist yet. If a queue fails permanently, Run stops in the same way and returns the
// error. That is [ErrGroupUnknown] if the group is deleted, and [ErrUnreachable] if the client is closed.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.validate(); err != nil {
		return err
	}
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	end, ok := w.group.client.workers.begin(stop)
	if !ok {
		return clientClosed()
	}
	defer end()

	working, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	context.AfterFunc(stopping, func() {
		sleep(working, cmp.Or(w.options.Grace, defaultGrace))
		abort()
	})
	var consumers sync.WaitGroup
	failures := make([]error, len(w.handlers))
	for at, handler := range w.handlers {
		consumers.Go(func() {
			defer stop()
			failures[at] = handler.serve(working, stopping)
		})
	}
	consumers.Wait()

	if ctx.Err() == nil && w.group.client.work.isStopped() {
		return clientClosed()
	}
	return cmp.Or(failures...)
}

func (w *Worker) validate() error {
	if len(w.handlers) == 0 {
		return invalidArgument("worker: has no handler; call Handle before Run")
	}
	for at, handler := range w.handlers {
		name := handler.queue.name
		if slices.ContainsFunc(w.handlers[:at], func(earlier *queueHandler) bool { return earlier.queue.name == name }) {
			return invalidArgument("queue: %q has two handlers; register one", name)
		}
		if handler.concurrency < 1 || handler.concurrency > creditMax {
			return invalidArgument("concurrency: is %d for the queue %q; choose 1 to %d", handler.concurrency, name, creditMax)
		}
		if handler.retry != nil {
			if err := handler.retry.validate(); err != nil {
				return err
			}
		}
	}
	return nil
}

// serve keeps a consumer open until stopping ends, except while all handlers hang. The end of ctx cancels the handlers.
func (h *queueHandler) serve(ctx, stopping context.Context) (err error) {
	slots := &handlerSlots{taken: make(chan struct{}, h.concurrency)}
	defer slots.goroutines.Wait()
	for backoff := newBackoff(); err == nil && slots.take(stopping, nil); {
		slots.free()
		err = h.consume(ctx, stopping, slots)

		if errors.Is(err, ErrGroupUnknown) && !h.hasSeenGroup.Load() {
			if backoff.attempts == 0 {
				names := []any{"group", h.queue.group.name, "queue", h.queue.name}
				cmp.Or(h.logger, slog.Default()).WarnContext(ctx, "coterie worker: waiting for the group", names...)
			}
			backoff.wait(stopping)
			err = nil
		}
	}
	return err
}

// consume processes tasks until all handlers hang, until the running tasks are settled after a stop, or until ctx ends.
//
// The stream stays open while tasks run, because closing it takes them away. A task that arrives during the stop is
// left unsettled rather than requeued, because a requeue uses up an attempt.
func (h *queueHandler) consume(ctx, stopping context.Context, slots *handlerSlots) error {
	// The stream outlasts the handlers' context, because it must not end before the drain.
	streaming, closeStream := context.WithCancel(context.WithoutCancel(ctx))
	defer closeStream()
	accepting, stopAccepting := context.WithCancel(stopping)
	defer stopAccepting()
	finishing, giveUp := context.WithCancel(ctx)
	defer giveUp()
	slots.whenAllHang(func() {
		stopAccepting()
		giveUp()
	})

	tag := uuid.NewV7().String() // a drained tag stays drained
	beats := &heartbeat{tasks: h.queue.group.client.tasks, tag: tag, running: map[attemptID]*runningTask{}}
	slots.goroutines.Go(func() { beats.run(streaming) })
	defer context.AfterFunc(accepting, func() {
		defer closeStream()
		// Without the drain, a waiting task may lose an attempt. A stop has time for only one call.
		_ = repeatUntilDecided(stopping, func(ctx context.Context) error { return h.drain(ctx, tag) })
		if stopping.Err() != nil {
			_ = h.drain(streaming, tag)
			for range h.concurrency {
				slots.take(finishing, nil)
			}
		}
	})()

	confirmTimeoutMs := wireMilliseconds(h.confirmTimeout)
	for task, err := range h.queue.consume(streaming, h.concurrency, &wire.ConsumeRequest{Tag: tag, ConfirmTimeoutMs: &confirmTimeoutMs}) {
		if streaming.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		h.hasSeenGroup.Store(true)

		// The loop must not wait for a slot, because only reading the stream tells that it has broken.
		slots.goroutines.Go(func() {
			beats.held.Add(1)
			defer beats.held.Add(-1)

			if slots.take(accepting, task.stream.Done()) {
				defer slots.free()
				h.process(ctx, task, beats, slots)
			} else if task.stream.Err() == nil {
				// The stream may have reconnected to a sidecar that has restarted, and has forgotten the drain.
				_ = h.drain(streaming, tag)
			}
		})
	}

	h.hasSeenGroup.Store(true)
	return &Error{Code: ErrGroupUnknown, Message: fmt.Sprintf("the group %q was deleted", h.queue.group.name), Retry: RetryNever}
}

// drain tells the sidecar that a consumer stops. If that fails, the stop counts like a crash.
func (h *queueHandler) drain(ctx context.Context, tag string) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	_, err := h.queue.group.client.tasks.Drain(ctx, &wire.DrainRequest{Tag: tag})
	return err
}
