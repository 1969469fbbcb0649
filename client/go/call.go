package coterie

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

const (
	// timeout is how long a call may take whose context has no deadline, and how long one try of any call.
	timeout = 5 * time.Second
	// pauseMin is the first pause before something is tried again; it is doubled up to pauseMax.
	pauseMin = 10 * time.Millisecond
	pauseMax = 250 * time.Millisecond
	// cleanUpGrace is how long a call waits for its cleanup after its context has ended.
	cleanUpGrace = 250 * time.Millisecond
)

// method is one of the generated clients'.
type method[Q, A any] func(context.Context, *Q, ...grpc.CallOption) (*A, error)

// read asks something that changes nothing. It is asked again while there is no answer, until the context ends.
func read[Q, A any](ctx context.Context, client *Client, method method[Q, A], request *Q) (*A, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	return repeat(ctx, client, nil, func() (*A, bool, *Error) { return try(ctx, method, request, nil, timeout) })
}

// write changes something, once: it is sent again under the same id while its fate is not known, until the context ends.
func write[Q, A any](ctx context.Context, client *Client, method method[Q, A], request *Q) (*A, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	known, done := client.identities.mint()
	defer done()
	return repeat(ctx, client, &known, func() (*A, bool, *Error) { return try(ctx, method, request, &known, timeout) })
}

// withTimeout gives a context a deadline if it has none.
func withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// cleanUp runs a release whether or not ctx ends. Once ctx has ended the release gets one more time-out, most of it in the
// background.
func cleanUp(ctx context.Context, release func(context.Context) error) error {
	limit := timeout
	if deadline, ok := ctx.Deadline(); ok {
		limit += max(time.Until(deadline), 0)
	}
	detached, cancel := context.WithTimeout(context.Background(), limit)
	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- release(detached)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		time.AfterFunc(timeout, cancel)
	}
	select {
	case err := <-result:
		return err
	case <-time.After(cleanUpGrace):
		return &Error{Code: ErrUnknown, Message: "the release continues in the background", Retry: RetryLater, cause: ctx.Err()}
	}
}

// limited shortens a time limit to the context's deadline.
func limited(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline))
	}
	return limit
}

// repeat makes attempts until an answer settles the call, or the context ends. An attempt reports whether it was sent.
func repeat[A any](ctx context.Context, client *Client, known *identity, attempt func() (*A, bool, *Error)) (*A, error) {
	var uncertain, last *Error // why it may have been applied; what the last try said
	pause := newPause()
	for ctx.Err() == nil {
		answer, sent, err := attempt()
		if err == nil {
			return answer, nil
		}
		switch {
		case err.Code == ErrUnknown, err.Code == ErrDisconnected && sent:
			uncertain = err
		case err.Code == ErrDisconnected, err.Code == "waiting_for_management_group":
			// Nothing was done: there is no sidecar yet, or it has just been started.
		case err.Code == ErrLockHeld:
			return nil, err // the place in the queue was given up, whatever became of earlier tries
		case uncertain != nil && known != nil && err.Retry == RetryLater:
			// What was tried before may have been applied, whatever this says of the last try.
		case uncertain != nil && known != nil && err.Code == "expired":
			return nil, &Error{Code: ErrUnknown, Message: err.Message, Retry: RetryNever}
		default:
			return nil, err
		}
		if ctx.Err() == nil { // else it says only that the time is over
			last = err
		}
		pause.wait(ctx)
	}
	return nil, gaveUp(ctx, client, known, uncertain, last)
}

// gaveUp is the error of a call whose context ended.
func gaveUp(ctx context.Context, client *Client, known *identity, uncertain, last *Error) error {
	switch {
	case known != nil && uncertain != nil:
		return &Error{Code: ErrUnknown, Message: uncertain.Message, Retry: RetryLater, cause: ctx.Err()}
	case uncertain != nil:
		return ended(ctx, "there was no answer in time: "+uncertain.Message)
	case last != nil && last.Code == ErrDisconnected:
		message := fmt.Sprintf("no connection to the sidecar at %s: %s", client.endpoint, last.Message)
		return &Error{Code: ErrUnreachable, Message: message, Retry: RetryLater, cause: ctx.Err()}
	case last != nil:
		return &Error{Code: last.Code, Message: last.Message, Retry: last.Retry, cause: ctx.Err()}
	default:
		return ended(ctx, "it was not sent")
	}
}

// try sends a request once. It says whether the sidecar may have got it.
func try[Q, A any](
	ctx context.Context, method method[Q, A], request *Q, known *identity, limit time.Duration,
) (*A, bool, *Error) {
	limit = limited(ctx, limit)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var trailer metadata.MD
	var sidecar peer.Peer // set once the request was on a connection
	ctx = outgoing(ctx, known, "coterie-timeout-ms", fmt.Sprint(sidecarTimeoutMs(limit)))
	answer, err := method(ctx, request, grpc.Trailer(&trailer), grpc.Peer(&sidecar))
	if err != nil {
		return nil, sidecar.Addr != nil, fromStatus(err, trailer)
	}
	return answer, true, nil
}

// sidecarTimeoutMs is a little less than the caller's, in milliseconds, so that the sidecar's answer (which says more than no
// answer) can still arrive.
func sidecarTimeoutMs(limit time.Duration) uint64 {
	return uint64(max(1, (limit - min(limit/10, pauseMax)).Milliseconds()))
}

// outgoing says these pairs of metadata, and what a write is known by. What the context has for other calls is not for the
// sidecar.
func outgoing(ctx context.Context, known *identity, pairs ...string) context.Context {
	said := metadata.Pairs(pairs...)
	if known != nil {
		said.Set("coterie-client-id", known.client.String())
		said.Set("coterie-request-id", known.request.String())
	}
	return metadata.NewOutgoingContext(ctx, said)
}

// pause is a wait that grows.
type pause struct{ next time.Duration }

func newPause() pause { return pause{next: pauseMin} }

// wait ends early with the context.
func (p *pause) wait(ctx context.Context) {
	timer := time.NewTimer(p.next)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	p.next = min(2*p.next, pauseMax)
}
