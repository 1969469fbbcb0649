package coterie

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"unicode"

	"coterie.dev/client/go/internal/wire"
)

// reasonBytesMax is the longest reason that a dead letter can have.
const reasonBytesMax = 253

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
//   - An error or a panic requeues the task with a growing pause. After the last attempt, its text is the dead
//     letter's reason.
//   - A [Permanent] error makes the task a dead letter, with the error's text as the reason. So does a value that cannot
//     be decoded, and a result that cannot be encoded or is too large.
//
// The task stays held while the handler runs, unless this process is paused. The handler's context is cancelled when the
// worker has lost the task or cannot confirm it, and at the end of the grace time. The handler must then return. A task
// can start more than once, so make the work safe to repeat, or write with [Task.Fence].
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

// process starts, runs and settles a task. Once the context ends, the end of the stream returns the task to the queue.
func (h *queueHandler) process(ctx context.Context, task *Task, beats *heartbeat) {
	// held ends with the consumer's stream, which takes the task away and frees its credit.
	held, drop := context.WithCancelCause(ctx)
	defer drop(nil)
	defer context.AfterFunc(task.stream, func() { drop(taskLost("the consumer's stream has ended")) })()
	running, cancel := context.WithCancelCause(held)
	defer cancel(nil)

	if err := repeatUntilDecided(held, task.Start); err != nil {
		if held.Err() == nil { // the task takes up the consumer's credit until it is settled
			h.settleFailure(held, task, fmt.Errorf("the start was rejected: %w", err))
		}
		return
	}
	if ctx.Err() != nil || task.stream.Err() != nil {
		return
	}

	if allowed := h.retry.wire().GetMaxAttempts(); allowed != 0 {
		task.task.MaxAttempts = min(task.task.MaxAttempts, allowed)
	}
	if task.isFromOlderSidecar() {
		beats.goroutines.Go(func() { keepExtended(running, task, cancel) })
	} else {
		defer beats.keepHeld(task, cancel)()
	}
	var reply []byte
	err := contain(func() (err error) {
		reply, err = h.handle(running, task)
		return err
	})
	cancel(nil)
	if ctx.Err() != nil {
		return
	}

	// A task that is lost is settled too, for its credit.
	if err == nil {
		rejection := h.settle(held, task, func(ctx context.Context) error { return task.Reply(ctx, reply) })
		if rejection == nil {
			return
		}
		err = Permanent(fmt.Errorf("the reply was rejected: %w", rejection))
	}
	h.settleFailure(held, task, err)
}

// contain calls a function of the application, and turns its panic or the end of its goroutine into an error.
func contain(function func() error) (err error) {
	err = errors.New("the handler called runtime.Goexit")
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
			}
		}()
		if err = function(); err != nil {
			_, _ = err.Error(), errors.As(err, new(permanentError)) // these panic if the error is a nil pointer
		}
	}()
	<-done
	return err
}

// settleFailure logs why a task failed, and requeues or fails it.
func (h *queueHandler) settleFailure(ctx context.Context, task *Task, failure error) {
	h.warn(ctx, "task failed", task, failure)
	rejection := h.settle(ctx, task, func(ctx context.Context) error {
		switch {
		case errors.As(failure, new(permanentError)):
			return task.Fail(ctx, deadLetterReason(failure))
		case task.isFromOlderSidecar() && h.retry != nil:
			return applyRetryPolicy(ctx, task, *h.retry, failure)
		default:
			return task.requeue(ctx, &wire.RequeueRequest{Reason: failure.Error(), Retry: h.retry.wire()})
		}
	})
	if rejection != nil {
		h.warn(ctx, "task settlement rejected", task, rejection)
	}
}

func isTaskLost(err error) bool {
	return errors.Is(err, ErrTaskUnknown) || errors.Is(err, ErrGroupUnknown)
}

// settle repeats a settlement until the task is settled or lost. It returns any other permanent rejection.
func (h *queueHandler) settle(ctx context.Context, task *Task, settlement func(context.Context) error) error {
	err := repeatUntilDecided(ctx, settlement)
	if err != nil && (isTaskLost(err) || ctx.Err() != nil) {
		h.warn(ctx, "task not held any more, discarding its outcome", task, err)
		return nil
	}
	return err
}

// repeatUntilDecided repeats a start or a settlement until it is accepted or permanently rejected, or the context ends. A
// repetition is safe, because an attempt is started and settled once.
func repeatUntilDecided(ctx context.Context, request func(context.Context) error) error {
	for backoff := newBackoff(); ctx.Err() == nil; backoff.wait(ctx) {
		err := request(ctx)
		if err == nil || isPermanent(err) && !errors.Is(err, ErrUnknown) && !errors.Is(err, Code("expired")) {
			return err
		}
	}
	return context.Cause(ctx)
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
	return cutText(reason, reasonBytesMax)
}
