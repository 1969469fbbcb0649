package coterie

import (
	"context"
	"maps"
	"slices"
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

// stop cancels all work, and admits no more.
func (w *runningWork) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isClosing = true
	for _, cancel := range w.cancels {
		cancel()
	}
}

// wait waits up to the limit for the work that runs at this moment, and returns how much work runs afterwards.
func (w *runningWork) wait(limit time.Duration) int {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for _, returned := range w.pending() {
		waitFor(ctx, returned)
	}
	return len(w.pending())
}

func (w *runningWork) pending() []chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.cancels))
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
