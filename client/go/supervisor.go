package coterie

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// hangTimeout is how long cancelled work may take to return before it counts as hung.
const hangTimeout = time.Second

// supervisor runs a function of the application under a claim: a lead, a shard or a task.
type supervisor struct {
	// ended is the cause of a run's context once the function has returned. Nil means [context.Canceled].
	ended error
	// onHang is called when a run hangs, unless it is nil. Its result is called when that run returns.
	onHang func() (onReturn func())
}

// run calls the function with a context of its own, which ends with the claim and when the function ends in any way.
func (s supervisor) run(claim context.Context, function func(context.Context) error) error {
	if s.onHang != nil {
		defer s.watchForHang(claim)()
	}

	ctx, cancel := context.WithCancelCause(claim)
	defer cancel(s.ended)
	return function(ctx)
}

// contain is like run, and turns a panic or the end of the function's goroutine into an error.
func (s supervisor) contain(claim context.Context, function func(context.Context) error) error {
	err := errors.New("the handler called runtime.Goexit")
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
			}
		}()
		if err = s.run(claim, function); err != nil {
			_, _ = err.Error(), errors.As(err, new(*Error)) // these panic if the error is a nil pointer
		}
	}()

	<-done
	return err
}

func (s supervisor) watchForHang(claim context.Context) (stop func()) {
	returned, reported := make(chan struct{}), make(chan struct{})
	stopWaiting := context.AfterFunc(claim, func() {
		defer close(reported)
		select {
		case <-returned:
		case <-time.After(hangTimeout):
			defer s.onHang()()
			<-returned
		}
	})

	return func() {
		close(returned)
		if !stopWaiting() {
			<-reported
		}
	}
}

// isCancellation reports whether a run's error only says that its claim has ended.
func isCancellation(claim context.Context, err error) bool {
	return claim.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(claim)))
}
