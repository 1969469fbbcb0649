package coterie

import (
	"context"
	"sync"
	"time"
)

// runningWork tracks what must return before a close, such as a leader's work.
type runningWork struct {
	mu        sync.Mutex
	isClosing bool
	cancels   map[chan struct{}]func() // by the channel that is closed when the work has returned
}

// begin registers work, unless stop was called. Call end when the work has returned.
func (w *runningWork) begin(cancel func()) (end func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isClosing {
		return nil, false
	}

	if w.cancels == nil {
		w.cancels = map[chan struct{}]func(){}
	}
	returned := make(chan struct{})
	w.cancels[returned] = cancel
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.cancels, returned)
		close(returned)
	}, true
}

// stop cancels all work, and waits for it up to the limit.
func (w *runningWork) stop(limit time.Duration) {
	var pending []chan struct{}
	w.mu.Lock()
	w.isClosing = true
	for returned, cancel := range w.cancels {
		cancel()
		pending = append(pending, returned)
	}
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for _, returned := range pending {
		waitFor(ctx, returned)
	}
}

func (w *runningWork) isStopped() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isClosing
}

// wake wakes the reader of a channel that has room for one value.
func wake(due chan<- struct{}) {
	select {
	case due <- struct{}{}:
	default:
	}
}

// waitFor waits until the channel is closed or the context ends.
func waitFor(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-ctx.Done():
	}
}
