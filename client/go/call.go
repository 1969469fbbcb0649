package coterie

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"coterie.dev/client/go/internal/wire"
)

const (
	// cleanUpGrace is how long a call waits for its cleanup after its context has ended.
	cleanUpGrace = 250 * time.Millisecond
	// waitMaxMs is the longest wait that a sidecar accepts for one request.
	waitMaxMs = 366 * 24 * 60 * 60 * 1000
)

// router is the connection of the generated clients. It sends each unary call as [routes] says, and its errors are of
// type [Error]. Streaming calls get HTTP/2 streams of their own.
type router struct {
	*grpc.ClientConn
	client *Client
}

// Invoke makes a call.
func (r router) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	call := newCall(r.client, method, request.(proto.Message), response.(proto.Message))
	return call.run(ctx)
}

// call is a request with all its attempts.
type call struct {
	client *Client
	method string
	route
	request, response proto.Message
	// byHand is set if it encodes the request and decodes the response on a stream.
	byHand *entryRead
	// undo is set if what the call gets ends with its stream. It gives back a response that came after the caller gave up.
	undo func() error

	id     writeID
	expiry time.Time        // ends the call if its context has no deadline, unless it is zero
	stream *operationStream // carried the last operation
}

func newCall(client *Client, method string, request, response proto.Message) call {
	route := routeOf(method)
	if method == wire.ClusterInfo_Status_FullMethodName {
		// Its caller wants to know whether the sidecar is there now.
		route.callPolicy = signals
	}
	return call{client: client, method: method, route: route, request: request, response: response}
}

// run makes attempts until one has a definite result or the time is over.
func (c *call) run(ctx context.Context) error {
	if _, ok := ctx.Deadline(); !ok && c.timeout != 0 {
		c.expiry = time.Now().Add(c.timeout)
	}
	if c.kind == deduplicated {
		c.id = c.client.ids.mint()
		defer c.client.ids.finish(c.id)
	}

	var uncertain, last *Error // why the call may have been applied, and the last attempt's error
	for backoff := newBackoff(); ctx.Err() == nil; {
		sent, err := c.attempt(ctx)
		if err == nil {
			return nil
		}
		if !c.expiry.IsZero() { // a call that succeeds at once does not pay for a context
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, c.expiry)
			defer cancel()
			c.expiry = time.Time{}
		}
		if c.client.ids.renumber(&c.id, err) {
			continue
		}

		isUncertain := err.Code == ErrUnknown || err.Code == ErrDisconnected && sent
		mayHaveWritten := uncertain != nil && c.kind == deduplicated
		switch {
		case c.kind == bestEffort, c.kind == atMostOnce && (isUncertain || err.Code != ErrDisconnected):
			return err
		case isUncertain && ctx.Err() != nil && uncertain != nil: // the earlier attempt names the cause
		case isUncertain:
			uncertain, c.id.mayBeApplied = err, true
		case isPassing(err):
		case err.Code == ErrLockHeld, err.Code == ErrUnreachable && c.undo != nil:
			return err // the lock request was withdrawn, so earlier attempts do not matter
		case mayHaveWritten && err.Retry == RetryLater:
			// An earlier attempt may have been applied, even though this one was rejected.
		case mayHaveWritten && (err.Code == errExpired || err.Code == ErrUnreachable):
			return &Error{Code: ErrUnknown, Message: err.Message, Retry: RetryNever}
		default:
			return err
		}

		if ctx.Err() == nil { // otherwise the error only reports the timeout
			last = err
		}
		backoff.wait(ctx)
	}
	return timeoutError(ctx, c.client, c.kind, uncertain, last)
}

// isPassing reports whether the sidecar is not up, starts, stops or is busy.
func isPassing(err *Error) bool {
	switch err.Code {
	case ErrDisconnected, "waiting_for_management_group", "shutting_down", "overloaded":
		return true
	default:
		return false
	}
}

// timeoutError builds the error for a call whose context ended.
func timeoutError(ctx context.Context, client *Client, kind callKind, uncertain, last *Error) error {
	switch {
	case kind == deduplicated && uncertain != nil:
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

// attempt sends the request once, and reports whether the sidecar may have received it.
func (c *call) attempt(ctx context.Context) (sent bool, err *Error) {
	span := c.client.startSpan(ctx, c.method)
	defer func() { span.finish(err) }()
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = c.expiry
	}

	// A request that a sidecar cannot read would break the stream for all callers, so a unary call gets its rejection.
	if size := c.requestSize(); c.field != 0 && size <= operationBytesMax {
		if sent, err = c.sendOnStream(ctx, deadline, size, span); !c.needsUnary(err) {
			return sent, err
		}
		if err.Code == "too_large" { // perhaps only the result was
			c.id.mayBeApplied = true
		}
	}
	return c.sendUnary(ctx, deadline, span)
}

func (c *call) requestSize() int {
	if c.byHand != nil {
		return c.byHand.size()
	}
	return proto.Size(c.request)
}

// needsUnary reports whether a unary call can succeed where an operation has failed. It can have a larger result. And a
// sidecar reserves room for unary renewals and releases, while waiters may fill its room for operations.
func (c *call) needsUnary(err *Error) bool {
	if err == nil || c.kind == atMostOnce || c.undo != nil {
		return false
	}
	return err.Code == "too_large" || err.Code == "overloaded" && !c.isOrdinary && !c.isCancellable
}

func (c *call) sendOnStream(ctx context.Context, deadline time.Time, size int, span span) (sent bool, _ *Error) {
	op := c.client.operations.get()
	op.timeout, op.deadline = c.attemptTimeout, deadline
	op.write, op.ids = c.id, &c.client.ids
	op.encodeEnvelope(c.field, size, span.traceparent)
	if c.byHand != nil {
		op.encoded = c.byHand.appendRequest(op.encoded)
	} else if err := op.encode(c.request); err != nil {
		return false, err
	}

	streams := &c.client.priorityStreams
	if c.isOrdinary {
		streams = &c.client.ordinaryStream
	}
	c.stream = streams.enqueue(op)

	cause := c.client.timers.await(ctx, op.done, c.expiry)
	if cause != nil {
		sent = c.abandon(ctx, op)
	}
	c.id = op.write // the stream may have renumbered it
	if cause != nil {
		return sent, &Error{Code: ErrDisconnected, Message: cause.Error(), Retry: RetryLater, cause: cause}
	}

	defer c.client.operations.put(op)
	if c.byHand != nil && op.result.field == c.field && c.byHand.readResponse(op.result.encoded) {
		return true, nil
	}
	return op.id != 0, op.decode(c.resultField, c.response)
}

// abandon gives up an operation, and reports whether it was sent.
func (c *call) abandon(ctx context.Context, op *operation) bool {
	sent := c.stream.abandon(op, c.isCancellable)
	if field, response, undo := c.resultField, c.response, c.undo; sent && undo != nil {
		_ = cleanUp(ctx, func(context.Context) error {
			if <-op.done; op.decode(field, response) != nil {
				return nil
			}
			return undo()
		})
	}
	return sent
}

func (c *call) sendUnary(ctx context.Context, deadline time.Time, span span) (sent bool, _ *Error) {
	timeout := capToDeadline(c.attemptTimeout, time.Now(), deadline)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if c.method != wire.ClusterInfo_Status_FullMethodName { // tools read the status of a cluster before its upgrade
		if err := c.client.version.pass(ctx, c.client.connection); err != nil {
			return false, err
		}
	}
	ctx = span.inject(withMetadata(ctx, &c.id, "coterie-timeout-ms", fmt.Sprint(sidecarTimeoutMs(timeout))))

	var trailer metadata.MD
	var sidecar peer.Peer // set once the request has reached a connection
	err := c.client.connection.Invoke(ctx, c.method, c.request, c.response, grpc.Trailer(&trailer), grpc.Peer(&sidecar))
	if err != nil {
		return sidecar.Addr != nil, fromStatus(err, trailer)
	}
	return true, nil
}

// timerPool reuses timers, so that a default timeout allocates nothing.
type timerPool struct{ free sync.Pool }

// await waits for done, or returns why it gives up: the context has ended, or an expiry that is not zero has come.
func (p *timerPool) await(ctx context.Context, done <-chan struct{}, expiry time.Time) error {
	var expired <-chan time.Time
	if !expiry.IsZero() {
		timer, ok := p.free.Get().(*time.Timer)
		if ok {
			timer.Reset(time.Until(expiry))
		} else {
			timer = time.NewTimer(time.Until(expiry))
		}
		defer p.free.Put(timer)
		defer timer.Stop()
		expired = timer.C
	}

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-expired:
		return context.DeadlineExceeded
	}
}

// repeatWait repeats a wait until it succeeds, fails permanently or the context ends. The message says what is missing
// then.
func repeatWait(ctx context.Context, message string, wait func() error) error {
	for backoff := newBackoff(); ctx.Err() == nil; backoff.wait(ctx) {
		if err := wait(); err == nil || isPermanent(err) {
			return err
		}
	}
	return contextError(ctx, message)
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

// capToDeadline shortens a timeout to a deadline that is not zero.
func capToDeadline(timeout time.Duration, now, deadline time.Time) time.Duration {
	if deadline.IsZero() {
		return timeout
	}
	return min(timeout, deadline.Sub(now))
}

// sidecarTimeoutMs returns a slightly shorter timeout for the sidecar, so that its error, which names the cause,
// arrives before the caller gives up. It is a round number, because only operations with equal timeouts share a batch.
func sidecarTimeoutMs(limit time.Duration) uint64 {
	ms := uint64(max(1, (limit - min(limit/10, backoffMax)).Milliseconds()))
	switch {
	case ms >= 1000:
		return ms - ms%100
	case ms >= 100:
		return ms - ms%10
	default:
		return ms
	}
}

// withMetadata sets the given metadata pairs and the IDs of a write. It drops the context's other outgoing metadata,
// which is not meant for the sidecar.
func withMetadata(ctx context.Context, id *writeID, pairs ...string) context.Context {
	header := metadata.Pairs(pairs...)
	if id != nil && id.slot != nil {
		header.Set("coterie-client-id", id.client.String())
		header.Set("coterie-request-id", id.request.String())
	}
	return metadata.NewOutgoingContext(ctx, header)
}
