package coterie

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"strings"
	"sync/atomic"
	"time"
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
// worker has lost the task or cannot confirm it, and at the end of the grace time. The handler must then return: it counts
// against the concurrency until it does. The context also ends when the handler returns. A task can start more than once,
// so make the work safe to repeat, or write with [Task.Fence].
func Handle[T, R any](
	worker *Worker, queue string, options HandlerOptions, handler func(ctx context.Context, task *Task, value T) (R, error),
) {
	codec := codecOrDefault(options.Codec)
	worker.handlers = append(worker.handlers, &queueHandler{
		queue:          worker.group.Queue(queue),
		concurrency:    cmp.Or(options.Concurrency, 1),
		retry:          options.Retry,
		logger:         worker.options.Logger,
		confirmTimeout: worker.options.ConfirmTimeout,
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
	queue          *Queue
	concurrency    int
	retry          *RetryPolicy
	logger         *slog.Logger
	confirmTimeout time.Duration
	handle         func(context.Context, *Task) ([]byte, error)
	// hasSeenGroup tells a deleted group from one that does not exist yet.
	hasSeenGroup atomic.Bool
}

// process starts, runs and settles a task. Once the context ends, the end of the stream returns the task to the queue.
func (h *queueHandler) process(ctx context.Context, task *Task, beats *heartbeat, slots *handlerSlots) {
	// held ends with the consumer's stream, which takes the task away and frees its credit.
	held, drop := context.WithCancelCause(ctx)
	defer drop(nil)
	defer context.AfterFunc(task.stream, func() { drop(taskLost("the consumer's stream has ended")) })()

	if err := h.repeat(held, task, task.Start); err != nil {
		if held.Err() == nil { // the task takes up the consumer's credit until it is settled
			err = fmt.Errorf("the start was rejected: %w", err)
			h.warn(ctx, "task failed", task, "error", err)
			_ = h.settleFailure(held, task, err)
		}
		return
	}
	if ctx.Err() != nil || task.stream.Err() != nil {
		return
	}

	claim, lose := context.WithCancelCause(held)
	defer lose(nil)
	context.AfterFunc(claim, func() {
		if cause := context.Cause(claim); isTaskLost(cause) && ctx.Err() == nil && !h.queue.group.client.work.isStopped() {
			h.warn(ctx, "task lost", task, "cause", cause)
		}
	})

	reply, err := h.run(claim, lose, task, beats, slots)
	if ctx.Err() != nil {
		return
	}

	// A task that is lost is settled too, for its credit.
	if err == nil {
		err = h.repeat(held, task, func(ctx context.Context) error { return task.Reply(ctx, reply) })
		if !isRejection(held, err) {
			lose(err)
			return
		}
		err = Permanent(fmt.Errorf("the reply was rejected: %w", err))
	}
	if !isCancellation(claim, err) {
		h.warn(ctx, "task failed", task, "error", err)
	}
	lose(h.settleFailure(held, task, err))
}

// run calls the handler of a started task. It calls lose if the task is lost meanwhile.
func (h *queueHandler) run(
	claim context.Context, lose context.CancelCauseFunc, task *Task, beats *heartbeat, slots *handlerSlots,
) (reply []byte, _ error) {
	if allowed := h.retry.wire().GetMaxAttempts(); allowed != 0 {
		task.task.MaxAttempts = min(task.task.MaxAttempts, allowed)
	}
	runs := supervisor{onHang: func() func() {
		h.warn(claim, "cancelled work has not returned", task)
		return slots.markHung()
	}}

	err := runs.contain(claim, func(ctx context.Context) (err error) {
		defer beats.watch(task, lose)()
		reply, err = h.handle(ctx, task)
		return err
	})
	return reply, err
}

// settleFailure requeues or fails a task.
func (h *queueHandler) settleFailure(ctx context.Context, task *Task, failure error) error {
	err := h.repeat(ctx, task, func(ctx context.Context) error {
		if errors.As(failure, new(permanentError)) {
			return task.Fail(ctx, deadLetterReason(failure))
		}
		return task.requeue(ctx, &wire.RequeueRequest{Reason: failure.Error(), Retry: h.retry.wire()})
	})
	if isRejection(ctx, err) {
		h.warn(ctx, "task settlement rejected", task, "error", err)
	}
	return err
}

func isTaskLost(err error) bool {
	return errors.Is(err, ErrTaskUnknown) || errors.Is(err, ErrGroupUnknown)
}

// isRejection reports whether a settlement has failed although the task is still held.
func isRejection(held context.Context, err error) bool {
	return err != nil && !isTaskLost(err) && held.Err() == nil
}

// repeat is [repeatUntilDecided] for a task. It logs the first expired request, the second, the fourth and so on.
func (h *queueHandler) repeat(ctx context.Context, task *Task, request func(context.Context) error) error {
	var expirations uint
	return repeatUntilDecided(ctx, func(ctx context.Context) error {
		err := request(ctx)
		if errors.Is(err, errExpired) {
			if expirations++; bits.OnesCount(expirations) == 1 {
				h.warn(ctx, "request expired, repeating it under a new ID", task, "expirations", expirations, "error", err)
			}
		}
		return err
	})
}

// repeatUntilDecided repeats a start or a settlement until it is accepted or permanently rejected, or the context ends.
// Each repetition has a new request ID. That is safe, because an attempt is started and settled once.
func repeatUntilDecided(ctx context.Context, request func(context.Context) error) error {
	for backoff := newBackoff(); ctx.Err() == nil; backoff.wait(ctx) {
		err := request(ctx)
		if err == nil || isPermanent(err) && !errors.Is(err, ErrUnknown) && !errors.Is(err, errExpired) {
			return err
		}
	}
	return context.Cause(ctx)
}

func (h *queueHandler) warn(ctx context.Context, event string, task *Task, fields ...any) {
	names := []any{"group", h.queue.group.name, "queue", h.queue.name, "task", task.ID(), "attempt", task.Attempt()}
	cmp.Or(h.logger, slog.Default()).WarnContext(ctx, "coterie worker: "+event, append(names, fields...)...)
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
