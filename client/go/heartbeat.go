package coterie

import (
	"context"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// heartbeatInterval is a quarter of the shortest hold time. A faster handler costs no heartbeat.
const heartbeatInterval = 250 * time.Millisecond

// heartbeat tells the sidecar that a consumer is alive while it runs tasks, and cancels those that it has lost.
type heartbeat struct {
	client     *Client
	tag        string
	lifetime   context.Context
	goroutines *waitGroup

	mu        sync.Mutex
	running   map[attemptID]*runningTask
	isBeating bool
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

// keepHeld keeps a task held until stop is called. It calls cancel if the task is lost.
func (h *heartbeat) keepHeld(task *Task, cancel context.CancelCauseFunc) (stop func()) {
	id := attemptID{task.task.Task, task.task.Attempt}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running[id] = &runningTask{cancel: cancel, timeout: milliseconds(task.task.HeartbeatTimeoutMs)}
	if !h.isBeating {
		h.isBeating = true
		h.goroutines.Go(h.beatWhileRunning)
	}

	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.running, id)
	}
}

func (h *heartbeat) beatWhileRunning() {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-h.lifetime.Done():
			return
		}
		if h.stopIfIdle() {
			return
		}
		h.beat()
	}
}

func (h *heartbeat) stopIfIdle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isBeating = len(h.running) > 0
	return !h.isBeating
}

func (h *heartbeat) beat() {
	ctx, cancel := context.WithTimeout(h.lifetime, confirmTimeout)
	defer cancel()
	sent := time.Now()
	response, err := h.client.tasks.Heartbeat(ctx, &wire.HeartbeatRequest{Tag: h.tag}) // the next beat follows a failure
	waited := min(time.Since(sent), confirmTimeout)                                    // a pause of this process does not count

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
