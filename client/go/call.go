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
	// defaultTimeout limits each attempt of a call, and the whole call if its context has no deadline.
	defaultTimeout = 5 * time.Second
	// cleanUpGrace is how long a call waits for its cleanup after the stream's context has ended.
	cleanUpGrace = 250 * time.Millisecond
)

// method is a unary method of a generated client.
type method[Q, A any] func(context.Context, *Q, ...grpc.CallOption) (*A, error)

// read sends a read, and retries it until it gets a response or the context ends.
func read[Q, A any](ctx context.Context, client *Client, method method[Q, A], request *Q) (*A, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	return retryCall(ctx, client, nil, func() (*A, bool, *Error) { return callOnce(ctx, method, request, nil, defaultTimeout) })
}

// write sends a write, and retries it with the same request ID while its outcome is unknown, until the context ends.
func write[Q, A any](ctx context.Context, client *Client, method method[Q, A], request *Q) (*A, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	id, done := client.ids.mint()
	defer done()
	return retryCall(ctx, client, &id, func() (*A, bool, *Error) { return callOnce(ctx, method, request, &id, defaultTimeout) })
}

// withTimeout adds the default timeout to a context that has no deadline.
func withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// cleanUp runs a release even if ctx ends. After ctx has ended, the release gets one more timeout, most of it in the
// background.
func cleanUp(ctx context.Context, release func(context.Context) error) error {
	limit := defaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit += max(time.Until(deadline), 0)
	}
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- release(detached)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		time.AfterFunc(defaultTimeout, cancel)
	}
	select {
	case err := <-result:
		return err
	case <-time.After(cleanUpGrace):
		return &Error{Code: ErrUnknown, Message: "the release continues in the background", Retry: RetryLater, cause: ctx.Err()}
	}
}

// capToDeadline shortens a timeout to the context's deadline.
func capToDeadline(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline))
	}
	return limit
}

// retryCall makes attempts until one has a definite result or the context ends. An attempt reports whether it was sent.
func retryCall[A any](ctx context.Context, client *Client, id *writeID, attempt func() (*A, bool, *Error)) (*A, error) {
	var uncertain, last *Error // why the call may have been applied, and the last attempt's error
	backoff := newBackoff()
	for ctx.Err() == nil {
		response, sent, err := attempt()
		if err == nil {
			return response, nil
		}
		switch {
		case err.Code == ErrUnknown, err.Code == ErrDisconnected && sent:
			uncertain = err
		case err.Code == ErrDisconnected, err.Code == "waiting_for_management_group":
			// Nothing was applied: the sidecar is not up yet, or is still starting.
		case err.Code == ErrLockHeld:
			return nil, err // the lock request was withdrawn, so earlier attempts do not matter
		case uncertain != nil && id != nil && err.Retry == RetryLater:
			// An earlier attempt may have been applied, even though this one was rejected.
		case uncertain != nil && id != nil && err.Code == "expired":
			return nil, &Error{Code: ErrUnknown, Message: err.Message, Retry: RetryNever}
		default:
			return nil, err
		}
		if ctx.Err() == nil { // otherwise the error only reports the timeout
			last = err
		}
		backoff.wait(ctx)
	}
	return nil, timeoutError(ctx, client, id, uncertain, last)
}

// timeoutError builds the error for a call whose context ended.
func timeoutError(ctx context.Context, client *Client, id *writeID, uncertain, last *Error) error {
	switch {
	case id != nil && uncertain != nil:
		return &Error{Code: ErrUnknown, Message: uncertain.Message, Retry: RetryLater, cause: ctx.Err()}
	case uncertain != nil:
		return contextError(ctx, "no response in time: "+uncertain.Message)
	case last != nil && last.Code == ErrDisconnected:
		message := fmt.Sprintf("no connection to the sidecar at %s: %s", client.endpoint, last.Message)
		return &Error{Code: ErrUnreachable, Message: message, Retry: RetryLater, cause: ctx.Err()}
	case last != nil:
		return &Error{Code: last.Code, Message: last.Message, Retry: last.Retry, cause: ctx.Err()}
	default:
		return contextError(ctx, "the request was not sent")
	}
}

// callOnce sends a request once, and reports whether the sidecar may have received it.
func callOnce[Q, A any](
	ctx context.Context, method method[Q, A], request *Q, id *writeID, limit time.Duration,
) (*A, bool, *Error) {
	limit = capToDeadline(ctx, limit)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var trailer metadata.MD
	var sidecar peer.Peer // set once the request has reached a connection
	ctx = withMetadata(ctx, id, "coterie-timeout-ms", fmt.Sprint(sidecarTimeoutMs(limit)))
	response, err := method(ctx, request, grpc.Trailer(&trailer), grpc.Peer(&sidecar))
	if err != nil {
		return nil, sidecar.Addr != nil, fromStatus(err, trailer)
	}
	return response, true, nil
}

// sidecarTimeoutMs returns a slightly shorter timeout for the sidecar, so that its error, which names the cause,
// arrives before the caller gives up.
func sidecarTimeoutMs(limit time.Duration) uint64 {
	return uint64(max(1, (limit - min(limit/10, backoffMax)).Milliseconds()))
}

// withMetadata sets the given metadata pairs and the IDs of a write. It drops the context's other outgoing metadata,
// which is not meant for the sidecar.
func withMetadata(ctx context.Context, id *writeID, pairs ...string) context.Context {
	header := metadata.Pairs(pairs...)
	if id != nil {
		header.Set("coterie-client-id", id.client.String())
		header.Set("coterie-request-id", id.request.String())
	}
	return metadata.NewOutgoingContext(ctx, header)
}
