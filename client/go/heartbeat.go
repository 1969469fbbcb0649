package coterie

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// heartbeatInterval is a quarter of the shortest hold time.
const heartbeatInterval = 250 * time.Millisecond

// heartbeat tells the sidecar that a consumer is alive while it holds tasks, and cancels those that it has lost.
type heartbeat struct {
	tasks wire.TasksClient
	tag   string
	held  atomic.Int64 // the tasks that wait for a slot, run or are being settled

	mu      sync.Mutex
	running map[attemptID]*runningTask
}

// runningTask is a task whose handler runs.
type runningTask struct {
	cancel context.CancelCauseFunc
	// The task counts as lost once heartbeats have been unanswered for the timeout.
	unanswered, timeout time.Duration
}

// attemptID identifies a delivery of one queue.
type attemptID struct {
	task    uint64
	attempt uint32
}

// watch calls cancel if the task is lost before stop is called.
func (h *heartbeat) watch(task *Task, cancel context.CancelCauseFunc) (stop func()) {
	id := attemptID{task.task.Task, task.task.Attempt}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running[id] = &runningTask{cancel: cancel, timeout: milliseconds(task.task.HeartbeatTimeoutMs)}

	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.running, id)
	}
}

func (h *heartbeat) run(ctx context.Context) {
	for ctx.Err() == nil {
		next := now().after(heartbeatInterval)
		if h.held.Load() > 0 {
			h.beat(ctx)
		}
		sleep(ctx, next.remaining())
	}
}

func (h *heartbeat) beat(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	sent := time.Now()
	response, err := h.tasks.Heartbeat(ctx, &wire.HeartbeatRequest{Tag: h.tag}) // the next beat follows a failure
	waited := min(time.Since(sent), confirmTimeout)                             // a pause of this process does not count

	h.mu.Lock()
	defer h.mu.Unlock()
	for _, lost := range response.GetLost() {
		if task := h.running[attemptID{lost.Task, lost.Attempt}]; task != nil {
			task.cancel(taskLost("the task's hold has ended"))
		}
	}
	for _, task := range h.running {
		if err == nil {
			task.unanswered = 0
		} else if task.unanswered += waited; task.unanswered >= task.timeout {
			task.cancel(taskLost("the sidecar does not respond"))
		}
	}
}

// taskLost builds the cause with which a handler is cancelled.
func taskLost(why string) *Error {
	return &Error{Code: ErrTaskUnknown, Message: why + ": another consumer may have the task", Retry: RetryNever}
}
