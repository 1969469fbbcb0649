package coterie

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"coterie.dev/client/go/internal/wire"
)

// Code is a stable error code. docs/reference/errors.md in the repository explains each code and what to do about it. A
// Code is itself an error, so you can match it:
//
//	if errors.Is(err, coterie.ErrRevisionMismatch) { … }
type Code string

// Common codes from the sidecar. It may also send others.
const (
	// ErrInvalidArgument means that an argument is invalid. The message names it and the fix.
	ErrInvalidArgument Code = "invalid_argument"
	// ErrNotInThisVersion means that the sidecar is of an earlier release than this SDK, or that the request needs the
	// cluster's upgrade to finish. Nothing was applied.
	ErrNotInThisVersion Code = "not_in_this_version"
	// ErrGroupUnknown means that the group does not exist.
	ErrGroupUnknown Code = "group_unknown"
	// ErrMemberUnknown means that the member is not in the group. Stop acting as this member, and join again.
	ErrMemberUnknown Code = "member_unknown"
	// ErrExistsDifferently means that a primitive of this name exists with other settings.
	ErrExistsDifferently Code = "exists_differently"
	// ErrRevisionMismatch means that the revision condition of a write failed. Nothing was applied.
	ErrRevisionMismatch Code = "revision_mismatch"
	// ErrOutOfRange means that the sum of an addition is beyond its bounds. Nothing was applied.
	ErrOutOfRange Code = "out_of_range"
	// ErrStaleTerm means that the request carries an outdated term or fence.
	ErrStaleTerm Code = "stale_term"
	// ErrEntryUnknown means that the map has no entry for the key.
	ErrEntryUnknown Code = "entry_unknown"
	// ErrLockHeld means that the lock has another holder and was not granted in time.
	ErrLockHeld Code = "lock_held"
	// ErrTokenUnknown means that the token does not belong to the lock's current holder.
	ErrTokenUnknown Code = "token_unknown"
	// ErrTaskUnknown means that this consumer does not hold the task, or that the task's outcome is not stored.
	ErrTaskUnknown Code = "task_unknown"
	// ErrNotReceiving means that the member has no receiver for this connection name. The message was not delivered.
	ErrNotReceiving Code = "not_receiving"
	// ErrMemberUnreachable means that the member's sidecar is unreachable, or that the group has no leader. The message
	// was not delivered.
	ErrMemberUnreachable Code = "member_unreachable"
	// ErrMemberSuspended means that the session of the member's sidecar was not confirmed in time. The message was not
	// delivered.
	ErrMemberSuspended Code = "member_suspended"
	// ErrMessageUnknown means that the sender has stopped waiting for a reply.
	ErrMessageUnknown Code = "message_unknown"
	// ErrNoQuorum means that a majority of the replicas is unreachable. Nothing was applied.
	ErrNoQuorum Code = "no_quorum"
	// ErrUnknown means that a write was sent but its outcome is unknown: it may have been applied, or may still be.
	ErrUnknown Code = "unknown"
)

// errExpired means that the partition cannot tell whether it has applied an earlier attempt under this request ID.
const errExpired Code = "expired"

// Codes that originate in this package.
const (
	// ErrEndpointInvalid means that the sidecar's address is malformed.
	ErrEndpointInvalid Code = "endpoint_invalid"
	// ErrUnreachable means that the client cannot connect to the sidecar. Nothing was applied.
	ErrUnreachable Code = "unreachable"
	// ErrDisconnected means that the connection broke during a read or a watch.
	ErrDisconnected Code = "disconnected"
	// ErrDeadlineExceeded means that no response arrived in time. Nothing was applied.
	ErrDeadlineExceeded Code = "deadline_exceeded"
	// ErrCanceled means that the caller's context was cancelled. Nothing was applied.
	ErrCanceled Code = "canceled"
	// ErrProtocol means that the sidecar's response lacks a required field.
	ErrProtocol Code = "protocol"
	// ErrIncomplete means that a write to a large group is applied, but reading the group afterwards failed.
	ErrIncomplete Code = "incomplete"
	// ErrTaskFailed means that the submitted task became a dead letter.
	ErrTaskFailed Code = "task_failed"
	// ErrLeadershipEnded means that the member lost leadership or was asked to release it. It is the cause of the
	// context that [Member.Lead] passes to its work.
	ErrLeadershipEnded Code = "leadership_ended"
	// ErrOwnershipEnded means that the work on a shard must stop. It is the cause of the contexts that
	// [Group.OwnShards] passes to its work and handlers.
	ErrOwnershipEnded Code = "ownership_ended"
)

// Error returns the code as a string.
func (c Code) Error() string { return string(c) }

// Retry says whether a failed call is worth retrying.
type Retry string

const (
	// RetryNever means that a retry fails in the same way.
	RetryNever Retry = "never"
	// RetryNow means that an immediate retry may succeed.
	RetryNow Retry = "now"
	// RetryLater means that a retry may succeed after a backoff.
	RetryLater Retry = "later"
)

// Error is the type of all errors that this package produces.
type Error struct {
	// Code is the stable error code. Match it with [errors.Is].
	Code Code
	// Message gives the cause and its fix, for people. The wording may change between releases.
	Message string
	// Retry says whether a retry can succeed.
	Retry Retry
	cause error
	// nextNumber is the lowest number for new request IDs, if this attempt's was too low. Otherwise it is 0.
	nextNumber uint64
}

// Error returns the code and the message.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Message) }

// Is reports whether target is this error's code.
func (e *Error) Is(target error) bool {
	code, ok := target.(Code)
	return ok && code == e.Code
}

// Unwrap returns the context's error if the context ended the call, or the error of a [Codec].
func (e *Error) Unwrap() error { return e.cause }

// errorCode returns the code of an [Error], or "" for any other error.
func errorCode(err error) Code {
	if sdkError, ok := errors.AsType[*Error](err); ok {
		return sdkError.Code
	}
	return ""
}

// isPermanent reports whether a retry cannot succeed.
func isPermanent(err error) bool {
	sdkError, ok := errors.AsType[*Error](err)
	return !ok || sdkError.Retry == RetryNever
}

// contextError builds the error for a call whose context ended before the call had any effect.
func contextError(ctx context.Context, message string) *Error {
	code := ErrCanceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = ErrDeadlineExceeded
	}
	return &Error{Code: code, Message: message, Retry: RetryLater, cause: ctx.Err()}
}

// fromStatus converts a gRPC error. Without a Coterie code in the trailer, the connection broke.
func fromStatus(err error, trailer metadata.MD) *Error {
	grpcStatus := status.Convert(err)
	code := trailer.Get("coterie-code")
	if grpcStatus.Code() == codes.Unimplemented && !slices.Contains(code, string(ErrNotInThisVersion)) {
		const message = "the sidecar is of an earlier release than this SDK: upgrade the sidecar before the SDK"
		return &Error{Code: ErrNotInThisVersion, Message: message, Retry: RetryNever}
	}
	if len(code) > 0 {
		retry := RetryNever
		if advice := trailer.Get("coterie-retry"); len(advice) > 0 {
			retry = Retry(advice[0])
		}
		var nextNumber uint64
		if number := trailer.Get("coterie-next-number"); len(number) > 0 {
			nextNumber, _ = strconv.ParseUint(number[0], 10, 64) // 0 if it is no number
		}
		return &Error{Code: Code(code[0]), Message: grpcStatus.Message(), Retry: retry, nextNumber: nextNumber}
	}
	return &Error{Code: ErrDisconnected, Message: grpcStatus.Message(), Retry: RetryLater}
}

// fromFailure converts the error of an operation.
func fromFailure(failure *wire.Failure) *Error {
	return &Error{Code: Code(failure.Code), Message: failure.Message, Retry: Retry(failure.Retry), nextNumber: failure.NextNumber}
}

// fromOpening converts the error of a stream that could not be opened.
func fromOpening(err error) *Error {
	if failedCheck, ok := errors.AsType[*Error](err); ok {
		return failedCheck
	}
	if errors.Is(err, grpc.ErrClientConnClosing) { // its status code is the same as for a cancelled context
		return clientClosed()
	}
	return fromStatus(err, nil)
}

func clientClosed() *Error {
	return &Error{Code: ErrUnreachable, Message: "the client was closed", Retry: RetryNever}
}

// invalidArgument builds the error for an argument that this package rejects.
func invalidArgument(format string, values ...any) *Error {
	return &Error{Code: ErrInvalidArgument, Message: fmt.Sprintf(format, values...), Retry: RetryNever}
}

// missing builds the error for a response that lacks a required field.
func missing(what string) *Error {
	return &Error{Code: ErrProtocol, Message: "the sidecar's response has no " + what, Retry: RetryNever}
}
