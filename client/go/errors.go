package coterie

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Code is the stable word for what went wrong. docs/errors.md of the repository says of each that the sidecar may send what it
// means and what to do. A Code is an error itself, to be looked for:
//
//	if errors.Is(err, coterie.ErrRevisionMismatch) { … }
type Code string

// What programs react to. The sidecar may send other codes too.
const (
	// ErrGroupUnknown: there is no such group.
	ErrGroupUnknown Code = "group_unknown"
	// ErrMemberUnknown: the member is not, or no longer, in the group. Stop acting as this member, and join again.
	ErrMemberUnknown Code = "member_unknown"
	// ErrExistsDifferently: something of this name exists with other options.
	ErrExistsDifferently Code = "exists_differently"
	// ErrRevisionMismatch: it changed since the revision that the write names. Nothing was applied.
	ErrRevisionMismatch Code = "revision_mismatch"
	// ErrStaleTerm: the request names an older term than the present one.
	ErrStaleTerm Code = "stale_term"
	// ErrEntryUnknown: the map has no entry under this key.
	ErrEntryUnknown Code = "entry_unknown"
	// ErrLockHeld: another holds the lock, and it was not granted in time.
	ErrLockHeld Code = "lock_held"
	// ErrTokenUnknown: the token is not, or no longer, that of the lock's holder.
	ErrTokenUnknown Code = "token_unknown"
	// ErrTaskUnknown: this consumer does not hold the task any more; or its end is not kept any more.
	ErrTaskUnknown Code = "task_unknown"
	// ErrNotReceiving: the member takes no messages under this name at the moment. It did not get the message.
	ErrNotReceiving Code = "not_receiving"
	// ErrMemberUnreachable: the member's sidecar cannot be reached, or nobody leads. Nobody got the message.
	ErrMemberUnreachable Code = "member_unreachable"
	// ErrMemberSuspended: the session of the member's sidecar was not confirmed in time. Nobody got the message.
	ErrMemberSuspended Code = "member_suspended"
	// ErrMessageUnknown: nobody waits for an answer to this message, or not any more.
	ErrMessageUnknown Code = "message_unknown"
	// ErrNoQuorum: no majority can be reached. Nothing was applied.
	ErrNoQuorum Code = "no_quorum"
	// ErrUnknown: a write was sent and its fate is not known: it may have been applied, now or later.
	ErrUnknown Code = "unknown"
)

// What this package says itself.
const (
	// ErrEndpointInvalid: the address of the sidecar is not one.
	ErrEndpointInvalid Code = "endpoint_invalid"
	// ErrUnreachable: there was no connection to the sidecar. Nothing was applied.
	ErrUnreachable Code = "unreachable"
	// ErrDisconnected: the connection broke during a read or a watch.
	ErrDisconnected Code = "disconnected"
	// ErrDeadlineExceeded: there was no answer in time, and nothing was applied.
	ErrDeadlineExceeded Code = "deadline_exceeded"
	// ErrCanceled: the caller's context was cancelled, and nothing was applied.
	ErrCanceled Code = "canceled"
	// ErrProtocol: the sidecar's answer lacks what the protocol promises.
	ErrProtocol Code = "protocol"
	// ErrTaskFailed: the task that was submitted is a dead letter.
	ErrTaskFailed Code = "task_failed"
	// ErrLeadershipEnded: the member leads no more, or was asked to release. The cause of the context of what [Member.Lead] runs.
	ErrLeadershipEnded Code = "leadership_ended"
)

// Error is the word itself.
func (c Code) Error() string { return string(c) }

// Retry says what the same request gives when it is sent again.
type Retry string

const (
	// RetryNever: the same again. Something else must change first.
	RetryNever Retry = "never"
	// RetryNow: it may succeed at once.
	RetryNow Retry = "now"
	// RetryLater: it may succeed after a while.
	RetryLater Retry = "later"
)

// Error is what every function of this package fails with.
type Error struct {
	// Code is the stable word. errors.Is finds it.
	Code Code
	// Message is a sentence for people: what happened, and what to do about it.
	Message string
	// Retry says whether sending the same again can help.
	Retry Retry
	cause error
}

// Error gives code and sentence.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Message) }

// Is says whether the target is this error's code.
func (e *Error) Is(target error) bool {
	code, ok := target.(Code)
	return ok && code == e.Code
}

// Unwrap gives the context's error if that ended the call.
func (e *Error) Unwrap() error { return e.cause }

// errorCode is the code of an error of this package; empty if there is none.
func errorCode(err error) Code {
	var known *Error
	if errors.As(err, &known) {
		return known.Code
	}
	return ""
}

// isFinal says whether waiting cannot cure an error.
func isFinal(err error) bool {
	var known *Error
	return !errors.As(err, &known) || known.Retry == RetryNever
}

// ended is the error of something that its context ended before it had any effect.
func ended(ctx context.Context, message string) *Error {
	code := ErrCanceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = ErrDeadlineExceeded
	}
	return &Error{Code: code, Message: message, Retry: RetryLater, cause: ctx.Err()}
}

// fromStatus is the sidecar's word in what gRPC gave; else the connection broke.
func fromStatus(err error, trailer metadata.MD) *Error {
	said := status.Convert(err)
	if said.Code() == codes.Unimplemented && said.Message() == "" {
		return &Error{Code: "not_in_this_version", Message: "the sidecar does not know this call: upgrade it", Retry: RetryNever}
	}
	if code := trailer.Get("coterie-code"); len(code) > 0 {
		retry := RetryNever
		if word := trailer.Get("coterie-retry"); len(word) > 0 {
			retry = Retry(word[0])
		}
		return &Error{Code: Code(code[0]), Message: said.Message(), Retry: retry}
	}
	return &Error{Code: ErrDisconnected, Message: said.Message(), Retry: RetryLater}
}

// fromOpening is the error of a stream that could not be opened.
func fromOpening(err error) *Error {
	if errors.Is(err, grpc.ErrClientConnClosing) { // its code alone is that of a cancelled context too
		return &Error{Code: ErrUnreachable, Message: "the client was closed", Retry: RetryNever}
	}
	return fromStatus(err, nil)
}

// missing is the error of an answer that lacks what the protocol promises.
func missing(what string) *Error {
	return &Error{Code: ErrProtocol, Message: "the sidecar's answer has no " + what, Retry: RetryNever}
}
