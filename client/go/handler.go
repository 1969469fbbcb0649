package coterie

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// extendIntervalMin is the time until a running task is first extended, and the shortest between two extensions. It
	// is a quarter of the shortest hold time. A faster handler costs no extension.
	extendIntervalMin = 250 * time.Millisecond
	// reasonBytesMax is the longest reason that a dead letter can have.
	reasonBytesMax = 253
)

// HandlerOptions holds the options of [Handle].
type HandlerOptions struct {
	// Concurrency is how many tasks the handler runs at once, 1 to 256. Zero means 1.
	Concurrency int
	// Codec decodes values and encodes replies. Nil means JSON. Use [RawCodec] for bytes.
	Codec Codec
	// Retry gives the pauses before a failed task is delivered again. Nil uses those of [Task.Requeue]. A task becomes a
	// dead letter when the policy's attempts or its own are used up. The total time does not apply.
	Retry *RetryPolicy
}

// Handle registers the handler for the named queue. Call it before [Worker.Run]. The worker settles each task by what
// the handler returns:
//
//   - A result becomes the task's reply.
//   - An error or a panic requeues the task with a growing pause.
//   - A [Permanent] error makes the task a dead letter, with the error's text as the reason. So does a value that cannot
//     be decoded, and a result that cannot be encoded or is too large.
//
// The worker extends the task's hold while the handler runs. The handler's context is cancelled when the worker learns
// that it has lost the task, and at the end of the grace time. The handler must then return. A task can start more than
// once, so make the work safe to repeat, or write with [Task.Fence].
func Handle[T, R any](
	worker *Worker, queue string, options HandlerOptions, handler func(ctx context.Context, task *Task, value T) (R, error),
) {
	codec := codecOrDefault(options.Codec)
	worker.handlers = append(worker.handlers, &queueHandler{
		queue:       worker.group.Queue(queue),
		concurrency: cmp.Or(options.Concurrency, 1),
		retry:       options.Retry,
		logger:      worker.options.Logger,
		handle: func(ctx context.Context, task *Task) ([]byte, error) {
			var value T
			if err := codec.Unmarshal(task.Value(), &value); err != nil {
				return nil, Permanent(fmt.Errorf("the value cannot be decoded: %w", err))
			}
			result, err := handler(ctx, task, value)
			if err != nil {
				return nil, err
			}
			reply, err := codec.Marshal(result)
			if err != nil {
				return nil, Permanent(fmt.Errorf("the reply cannot be encoded: %w", err))
			}
			return reply, nil
		},
	})
}

// Permanent marks a handler's error as one that another attempt cannot fix, so that the task becomes a dead letter at
// once. Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// queueHandler runs and settles the tasks of one queue.
type queueHandler struct {
	queue       *Queue
	concurrency int
	retry       *RetryPolicy
	logger      *slog.Logger
	handle      func(context.Context, *Task) ([]byte, error)
}

// process runs a task and settles it. Once the context ends, the end of the stream returns the task to the queue.
func (h *queueHandler) process(ctx context.Context, task *Task) {
	reply, err := h.run(ctx, task)
	if ctx.Err() != nil {
		return
	}
	// A task that is lost is settled too, because it takes up the consumer's credit until then.
	if err == nil {
		rejection := h.settle(ctx, task, func() error { return task.Reply(ctx, reply) })
		if rejection == nil {
			return
		}
		err = Permanent(fmt.Errorf("the reply was rejected: %w", rejection))
	}
	settlement := func() error { return task.Requeue(ctx) }
	message := "task failed, requeueing it"
	if _, ok := errors.AsType[permanentError](err); ok || h.retry != nil && h.retry.isLast(task.Attempt()) {
		settlement = func() error { return task.Fail(ctx, deadLetterReason(err)) }
		message = "task failed, making it a dead letter"
	} else if h.retry != nil {
		settlement = func() error { return task.RequeueAfter(ctx, h.retry.pause(task.Attempt())) }
	}
	h.warn(ctx, message, task, err)
	if rejection := h.settle(ctx, task, settlement); rejection != nil {
		h.warn(ctx, "task settlement rejected", task, rejection)
	}
}

// run calls the handler, and keeps the task held meanwhile.
func (h *queueHandler) run(ctx context.Context, task *Task) (reply []byte, err error) {
	var extender sync.WaitGroup
	defer extender.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	extender.Go(func() { cancel(keepHeld(ctx, task)) })
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return h.handle(ctx, task)
}

// keepHeld extends a task until the context ends, or returns why the task is lost. It extends a task without a hold time
// too, because a delivery does not tell the hold time, and because that is how it learns of a loss.
func keepHeld(ctx context.Context, task *Task) error {
	var valid Deadline
	for {
		if sleep(ctx, max(valid.Remaining()/3, extendIntervalMin)); ctx.Err() != nil {
			return nil
		}
		var err error
		if valid, err = task.Extend(ctx, 0); isTaskLost(err) {
			return err
		}
	}
}

func isTaskLost(err error) bool {
	return errors.Is(err, ErrTaskUnknown) || errors.Is(err, ErrGroupUnknown)
}

// settle repeats a settlement until the task is settled or lost, or the context ends. It returns any other permanent
// rejection. A repetition is safe, because an attempt is settled once.
func (h *queueHandler) settle(ctx context.Context, task *Task, settlement func() error) error {
	for backoff := newBackoff(); ctx.Err() == nil; backoff.wait(ctx) {
		switch err := settlement(); {
		case err == nil:
			return nil
		case isTaskLost(err):
			h.warn(ctx, "task not held any more, discarding its outcome", task, err)
			return nil
		case isPermanent(err) && !errors.Is(err, ErrUnknown) && !errors.Is(err, Code("expired")):
			return err
		}
	}
	return nil
}

func (h *queueHandler) warn(ctx context.Context, message string, task *Task, err error) {
	cmp.Or(h.logger, slog.Default()).WarnContext(ctx, "coterie worker: "+message,
		"group", h.queue.group.name, "queue", h.queue.name, "task", task.ID(), "attempt", task.Attempt(), "error", err)
}

// deadLetterReason turns an error into a text that a queue accepts: short, valid UTF-8, and without control characters.
func deadLetterReason(err error) string {
	reason := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, err.Error())
	return strings.ToValidUTF8(reason[:min(len(reason), reasonBytesMax)], "")
}
