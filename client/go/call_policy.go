package coterie

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// defaultTimeout limits each attempt of a call, and the whole call if its context has no deadline.
	defaultTimeout = 5 * time.Second
	// settleTimeout is how long a settlement is retried if its context has no deadline. It outlasts an election, because
	// a lost settlement would leave the task with a consumer that considers it settled.
	settleTimeout = 4 * defaultTimeout
	// timeoutMax is the longest timeout that a sidecar accepts.
	timeoutMax = time.Minute
)

// callKind says when a request may be sent again.
type callKind int

const (
	// idempotent requests are sent again until they get a response.
	idempotent callKind = iota
	// deduplicated requests are sent again with the same request ID, and the cluster applies them once.
	deduplicated
	// atMostOnce requests are sent again only if they cannot have arrived.
	atMostOnce
	// bestEffort requests get one attempt.
	bestEffort
)

// callPolicy says how the calls of a method are sent.
type callPolicy struct {
	kind callKind
	// timeout limits a call whose context has no deadline. Zero means no limit.
	timeout time.Duration
	// attemptTimeout is the most time that the sidecar gets for one attempt.
	attemptTimeout time.Duration
	// isOrdinary counts the calls against the in-flight limit. The others keep or end a claim, or wait for another
	// application, so they must not queue behind calls to an unavailable partition.
	isOrdinary bool
	// isCancellable tells the sidecar when the caller gives up.
	isCancellable bool
}

var (
	reads       = callPolicy{kind: idempotent, timeout: defaultTimeout, attemptTimeout: defaultTimeout, isOrdinary: true}
	writes      = callPolicy{kind: deduplicated, timeout: defaultTimeout, attemptTimeout: defaultTimeout, isOrdinary: true}
	renewals    = callPolicy{kind: idempotent, timeout: defaultTimeout, attemptTimeout: defaultTimeout}
	releases    = callPolicy{kind: deduplicated, timeout: defaultTimeout, attemptTimeout: defaultTimeout}
	settlements = callPolicy{kind: deduplicated, timeout: settleTimeout, attemptTimeout: defaultTimeout}
	signals     = callPolicy{kind: bestEffort, timeout: defaultTimeout, attemptTimeout: defaultTimeout}
	messages    = callPolicy{kind: atMostOnce, timeout: defaultTimeout, attemptTimeout: timeoutMax, isCancellable: true}
	acquires    = callPolicy{kind: deduplicated, attemptTimeout: timeoutMax, isCancellable: true}
	waits       = callPolicy{kind: idempotent, attemptTimeout: defaultTimeout, isCancellable: true}
	permitWaits = callPolicy{kind: bestEffort, attemptTimeout: defaultTimeout, isCancellable: true}
)

// route says where and how the calls of a method are sent.
type route struct {
	// field is the method's number in the message Operation, or 0 if the stream of operations lacks it.
	field protowire.Number
	// resultField is its number in the message Result.
	resultField protowire.Number
	callPolicy
}
