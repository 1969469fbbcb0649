package coterie

import (
	"cmp"
	"context"
	"iter"
	"strings"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// errorTextBytesMax keeps the report of a failure small. The sidecar cuts the text further.
const errorTextBytesMax = 2 << 10

// creditMax is the most tasks that a consumer can hold at once.
const creditMax = 256

// Queue is a handle to a task queue of a group. The queue delivers each task to one consumer at a time, until a
// consumer settles it.
type Queue struct {
	group   *Group
	name    string
	options SubmitOptions
	// needsSequence tells an empty name that was given to InSequence from none.
	needsSequence bool
}

// SubmitOptions holds the options for submitted tasks. Apply them with [Queue.WithOptions].
//
// Durations take effect to within a tenth of a second, and are limited to 366 days.
type SubmitOptions struct {
	// MaxAttempts is how many times a task may be delivered before it becomes a dead letter, 1 to 1,000. Zero means 5,
	// or 70 in a sequence.
	MaxAttempts uint32
	// Priority orders deliveries: higher priorities first, and equal ones in submission order.
	Priority uint8
	// CompleteWhen says what [Submitted.End] waits for.
	CompleteWhen CompleteWhen
	// Delay is how long a task waits before its first delivery.
	Delay time.Duration
	// Retention is how long a task may wait for a consumer, after its delay, before it becomes a dead letter. Zero
	// means no limit.
	Retention time.Duration
	// Hold is how long a consumer may hold a task before it is redelivered, at least 1 s. [Task.Extend] extends it.
	// Zero means as long as the consumer exists.
	Hold time.Duration
	// Member restricts a task to the consumers of this group member; see [Queue.ConsumeAs]. The task fails if the
	// member leaves. Nil means any consumer, and the ID 0 is refused.
	Member OptionalMemberID
	// Everyone gives a copy of the task to every member that is in the group at submission. [Submitted.Ends] returns
	// the outcomes.
	Everyone bool
	// Sequence is a name of up to 253 bytes, such as a customer's. The tasks of a sequence start one at a time, in the
	// order in which the queue accepted them. Empty means no sequence.
	Sequence string
}

// OptionalMemberID is a [MemberID] or nil. So an ID that a bug has left at 0 differs from no ID.
type OptionalMemberID interface{ memberID() MemberID }

func (id MemberID) memberID() MemberID { return id }

// CompleteWhen says when a task counts as complete for its producer.
type CompleteWhen int

const (
	// WhenAcknowledged completes a task when a consumer acknowledges it, with or without a reply.
	WhenAcknowledged CompleteWhen = iota
	// WhenAccepted completes a task when the queue accepts it. The outcome is not stored, so [Submitted.End] fails with
	// [ErrTaskUnknown] once the task is done.
	WhenAccepted
	// WhenReplied completes a task when a consumer replies. An acknowledgement without a reply is rejected.
	WhenReplied
)

func (c CompleteWhen) wire() wire.CompleteWhen {
	switch c {
	case WhenAccepted:
		return wire.CompleteWhen_COMPLETE_WHEN_ACCEPTED
	case WhenReplied:
		return wire.CompleteWhen_COMPLETE_WHEN_REPLIED
	default:
		return wire.CompleteWhen_COMPLETE_WHEN_ACKNOWLEDGED
	}
}

// WithOptions returns a handle to the same queue that submits tasks with these options. It keeps this handle's sequence
// unless they name another.
func (q *Queue) WithOptions(options SubmitOptions) *Queue {
	handle := *q
	handle.options = options
	handle.options.Sequence = cmp.Or(options.Sequence, q.options.Sequence)
	return &handle
}

// InSequence returns a handle with the same options, and this [SubmitOptions.Sequence]. If the name is empty,
// its submissions fail with [ErrInvalidArgument].
func (q *Queue) InSequence(sequence string) *Queue {
	handle := *q
	handle.options.Sequence, handle.needsSequence = sequence, true
	return &handle
}

// Name returns the queue's name.
func (q *Queue) Name() string { return q.name }

// Submit submits a task of at most 1 MiB, and returns once the cluster has committed it. [Submitted.End] waits for the
// outcome.
func (q *Queue) Submit(ctx context.Context, value []byte) (*Submitted, error) {
	return q.submit(ctx, "", value)
}

// SubmitOnce submits a task unless any producer has already submitted one with this key. In that case, it returns the
// earlier task.
//
// A key has 1 to 253 bytes. It counts until at least five minutes after its task is done.
func (q *Queue) SubmitOnce(ctx context.Context, key string, value []byte) (*Submitted, error) {
	if key == "" {
		return nil, invalidArgument("key: is empty; pass an idempotency key, or use Submit")
	}
	return q.submit(ctx, key, value)
}

func (q *Queue) submit(ctx context.Context, key string, value []byte) (*Submitted, error) {
	if q.needsSequence && q.options.Sequence == "" {
		return nil, invalidArgument("sequence: is empty; give a name, or submit without InSequence")
	}

	var member *uint64
	if q.options.Member != nil {
		member = new(uint64(q.options.Member.memberID()))
	}

	state, err := q.group.client.tasks.Submit(ctx, &wire.SubmitRequest{
		Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name,
		Value:        value,
		CompleteWhen: q.options.CompleteWhen.wire(),
		MaxAttempts:  q.options.MaxAttempts,
		Priority:     uint32(q.options.Priority),
		Detached:     true,
		DelayMs:      wireMilliseconds(q.options.Delay),
		RetentionMs:  wireMilliseconds(q.options.Retention),
		HoldMs:       wireMilliseconds(q.options.Hold),
		Key:          key,
		Member:       member,
		Everyone:     q.options.Everyone,
		Sequence:     q.options.Sequence,
	})
	if err != nil {
		return nil, err
	}
	submitted := q.Submitted(state.Task)
	if hasEnded(state) {
		submitted.end = state
	}
	return submitted, nil
}

// Submitted returns a handle to the task with this ID, which another process may have submitted. It sends no request.
func (q *Queue) Submitted(id uint64) *Submitted { return &Submitted{queue: q, id: id} }

// QueueInfo holds the task and consumer counts of a queue.
type QueueInfo struct {
	// Ready counts the tasks that wait for a consumer, Delayed those whose delay has not passed, Held those that
	// consumers hold, and Dead the dead letters.
	Ready, Delayed, Held, Dead uint64
	// Consumers is the number of consumers.
	Consumers uint64
	// Oldest is when the oldest ready task was submitted, or the zero time if no task is ready.
	Oldest time.Time
	// Blocked counts the tasks that wait for an earlier task of their sequence. They are not ready.
	Blocked uint64
	// HaltOnDeadLetter is the setting [QueueConfig.HaltOnDeadLetter].
	HaltOnDeadLetter bool
	// HaltedSequences counts the sequences that wait at a dead letter.
	HaltedSequences uint64
}

// Get reads the queue's task and consumer counts.
func (q *Queue) Get(ctx context.Context) (QueueInfo, error) {
	request := &wire.GetQueueRequest{Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name}
	found, err := q.group.client.tasks.Get(ctx, request)
	return queueInfo(found), err
}

// QueueConfig holds the settings of a queue. A nil field keeps its value.
type QueueConfig struct {
	// HaltOnDeadLetter makes a sequence wait at its dead letter, until that is redriven in its place or purged. A new
	// queue has it on.
	HaltOnDeadLetter *bool
}

// Configure changes the queue's settings. Every process may call it when it starts.
func (q *Queue) Configure(ctx context.Context, config QueueConfig) (QueueInfo, error) {
	found, err := q.group.client.tasks.ConfigureQueue(ctx, &wire.ConfigureQueueRequest{
		Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name, HaltOnDeadLetter: config.HaltOnDeadLetter,
	})
	return queueInfo(found), err
}

func queueInfo(found *wire.Queue) QueueInfo {
	return QueueInfo{
		Ready: found.GetReady(), Delayed: found.GetDelayed(), Held: found.GetHeld(), Dead: found.GetDead(),
		Consumers: found.GetConsumers(), Oldest: optionalTime(found.GetOldestMs()), Blocked: found.GetBlocked(),
		HaltOnDeadLetter: found.GetHaltOnDeadLetter(), HaltedSequences: found.GetHaltedSequences(),
	}
}

// Submitted is a handle to a submitted task, with which a producer waits for the outcome.
type Submitted struct {
	queue *Queue
	id    uint64
	end   *wire.TaskState // the outcome, if the submission returned it; the queue may not store it any more
}

func hasEnded(state *wire.TaskState) bool {
	return state.Status == wire.TaskStatus_TASK_STATUS_DONE || state.Status == wire.TaskStatus_TASK_STATUS_FAILED
}

// ID returns the task's ID within its queue. See [Queue.Submitted].
func (s *Submitted) ID() uint64 { return s.id }

// End waits until a consumer has settled the task, and returns the reply, or nil if there is none. It waits as long as
// the context allows, also across sidecar restarts.
//
// If the task became a dead letter, End fails with [ErrTaskFailed], and the error's Message is the reason.
func (s *Submitted) End(ctx context.Context) ([]byte, error) {
	state, err := s.settled(ctx)
	switch {
	case err != nil:
		return nil, err
	case state.Status == wire.TaskStatus_TASK_STATUS_FAILED:
		return nil, &Error{Code: ErrTaskFailed, Message: state.Reason, Retry: RetryNever}
	default:
		return state.Reply, nil
	}
}

// MemberEnd is the outcome of one member's copy of a task for [SubmitOptions.Everyone].
type MemberEnd struct {
	// Reply is the member's reply, or nil if there is none.
	Reply []byte
	// Err is nil if the member completed the task, [ErrTaskFailed] if it failed, and [ErrMemberUnknown] if the member
	// left first.
	Err error
}

// Ends waits until every recipient of a task for [SubmitOptions.Everyone] has completed it, failed it or left. It
// returns the outcome per member; a member's failure is not an error of Ends. The result is empty for other tasks.
func (s *Submitted) Ends(ctx context.Context) (map[MemberID]MemberEnd, error) {
	state, err := s.settled(ctx)
	if err != nil {
		return nil, err
	}
	ends := make(map[MemberID]MemberEnd, len(state.Members))
	for _, member := range state.Members {
		end := MemberEnd{Reply: member.Reply}
		switch member.Status {
		case wire.TaskStatus_TASK_STATUS_FAILED:
			end.Err = &Error{Code: ErrTaskFailed, Message: member.Reason, Retry: RetryNever}
		case wire.TaskStatus_TASK_STATUS_LEFT:
			end.Err = &Error{Code: ErrMemberUnknown, Message: "the member left the group before it settled the task", Retry: RetryNever}
		}
		ends[MemberID(member.Member)] = end
	}
	return ends, nil
}

func (s *Submitted) settled(ctx context.Context) (*wire.TaskState, error) {
	if s.end != nil {
		return s.end, nil
	}
	group := s.queue.group
	request := &wire.WaitTaskRequest{
		Group: group.name, PartitionGroup: group.partitionGroup, Queue: s.queue.name, Task: s.id,
	}
	var state *wire.TaskState
	err := repeatWait(ctx, "no consumer has settled the task yet", func() (err error) {
		for {
			if state, err = group.client.tasks.Wait(ctx, request); err != nil || hasEnded(state) {
				return err
			}
		}
	})
	return state, err
}

// Consume yields tasks. The consumer holds at most credit unsettled tasks, 1 to 256.
//
// Settle each task inside the loop, or wait for your goroutines before you leave it. Leaving the loop immediately
// returns the unsettled tasks to the queue.
//
// The consumer registers again after a broken connection, a sidecar restart or a lost session, and its unsettled tasks
// are then redelivered. It ends when the group is deleted. It ends with an error when the context ends or the failure
// is permanent, for example [ErrGroupUnknown] if the group does not exist when Consume starts.
func (q *Queue) Consume(ctx context.Context, credit int) iter.Seq2[*Task, error] {
	return q.ConsumeAs(ctx, 0, credit)
}

// ConsumeAs is like [Queue.Consume] for a group member. It also yields the tasks for that member and for everyone. If
// it has to reconnect after the member has left, it ends with [ErrMemberUnknown].
func (q *Queue) ConsumeAs(ctx context.Context, member MemberID, credit int) iter.Seq2[*Task, error] {
	return q.consume(ctx, credit, &wire.ConsumeRequest{Member: uint64(member)})
}

func (q *Queue) consume(ctx context.Context, credit int, request *wire.ConsumeRequest) iter.Seq2[*Task, error] {
	if credit < 1 || credit > creditMax {
		err := invalidArgument("credit: is %d; choose 1 to %d", credit, creditMax)
		return func(yield func(*Task, error) bool) { yield(nil, err) }
	}

	request.Group, request.PartitionGroup, request.Queue = q.group.name, q.group.partitionGroup, q.name
	request.Credit = uint32(credit)
	return reconnectingStream(ctx,
		func(ctx context.Context) (grpc.ServerStreamingClient[wire.ConsumeResponse], error) {
			return q.group.client.tasks.Consume(ctx, request)
		},
		func(stream context.Context, response *wire.ConsumeResponse) (*Task, error) {
			if task := response.GetTask(); task != nil {
				return &Task{queue: q, task: task, stream: stream}, nil
			}
			return nil, nil // the session was lost; the stream ends after it
		},
		ErrGroupUnknown)
}

// Task is a task that was delivered to this process.
//
// Settle it with [Task.Ack], [Task.Reply], [Task.Fail] or [Task.Requeue]. Until then, the consumer holds it, unless you
// leave the loop or [SubmitOptions.Hold] expires.
//
// These calls fail with [ErrTaskUnknown] if the consumer does not hold the task any more. If the context has no
// deadline, they are retried for 20 s. If one still fails, leave the loop, so that the task is redelivered.
type Task struct {
	queue  *Queue
	task   *wire.Task
	stream context.Context // ends with the consumer's stream
}

// Value returns the task's payload.
func (t *Task) Value() []byte { return t.task.Value }

// ID returns the task's ID within its queue.
func (t *Task) ID() uint64 { return t.task.Task }

// Attempt returns the number of this delivery, starting at 1. Above 1, an earlier consumer may have done part of the
// work. The number is a fencing token and may jump, so count with [Task.AttemptsUsed].
func (t *Task) Attempt() int { return int(t.task.Attempt) }

// AttemptsUsed returns how many attempts are used, including this one.
func (t *Task) AttemptsUsed() int { return int(t.task.AttemptsUsed) }

// MaxAttempts returns how many attempts the task may use, which [HandlerOptions.Retry] can lower.
func (t *Task) MaxAttempts() int { return int(t.task.MaxAttempts) }

// Schedule returns the name of the schedule that submitted the task, or "" if a producer did.
func (t *Task) Schedule() string { return t.task.Schedule }

// Due returns the due time for which a schedule submitted the task, or the zero time if a producer did.
func (t *Task) Due() time.Time { return optionalTime(t.task.DueMs) }

// Sequence returns the task's [SubmitOptions.Sequence].
func (t *Task) Sequence() string { return t.task.Sequence }

// SequenceToken returns a fencing token that rises with every delivery in the task's sequence, or 0 if it has none.
func (t *Task) SequenceToken() Token { return Token(t.task.SequenceToken) }

// Fence returns the fence of this attempt for [Map.Fenced]. In a sequence, it also fences the earlier tasks.
func (t *Task) Fence() Fence {
	group := t.queue.group
	if t.task.Sequence != "" {
		return Fence{
			Group: group.name, PartitionGroup: group.partitionGroup,
			Queue: t.queue.name, Sequence: t.task.Sequence, Token: t.task.SequenceToken,
		}
	}
	return Fence{Group: group.name, PartitionGroup: group.partitionGroup, Task: t.task.Task, Token: uint64(t.task.Attempt)}
}

// Start reports that you begin the task. From a consumer's first Start on, only the tasks that it starts use an attempt,
// so a crash costs the others none. Begin only after Start has succeeded. A [Worker] calls it for you.
func (t *Task) Start(ctx context.Context) error {
	group := t.queue.group
	_, err := group.client.tasks.Start(ctx, &wire.StartRequest{
		Group: group.name, PartitionGroup: group.partitionGroup, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
	})
	return err
}

// Ack completes the task, and returns once the cluster has committed that.
func (t *Task) Ack(ctx context.Context) error { return t.done(ctx, nil) }

// Reply completes the task with a reply for its producer.
func (t *Task) Reply(ctx context.Context, reply []byte) error {
	if reply == nil {
		reply = []byte{} // an empty reply differs from no reply
	}
	return t.done(ctx, reply)
}

func (t *Task) done(ctx context.Context, reply []byte) error {
	group := t.queue.group
	_, err := group.client.tasks.Ack(ctx, &wire.AckRequest{
		Group: group.name, PartitionGroup: group.partitionGroup, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		Reply: reply,
	})
	return err
}

// Fail fails the task permanently, so that it becomes a dead letter. The reason has at most 253 bytes.
func (t *Task) Fail(ctx context.Context, reason string) error {
	group := t.queue.group
	_, err := group.client.tasks.Fail(ctx, &wire.FailRequest{
		Group: group.name, PartitionGroup: group.partitionGroup, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		Reason: reason,
	})
	return err
}

// Requeue returns the task to the queue for another attempt. After the last attempt, it becomes a dead letter. The
// backoff starts at 250 ms and doubles with each attempt, up to a minute.
func (t *Task) Requeue(ctx context.Context) error { return t.requeue(ctx, &wire.RequeueRequest{}) }

// RequeueBecause is like [Task.Requeue], and says why the attempt failed. A dead letter has the last reason, cut to 253
// bytes on one line.
func (t *Task) RequeueBecause(ctx context.Context, reason string) error {
	return t.requeue(ctx, &wire.RequeueRequest{Reason: reason})
}

// RequeueAfter is like [Task.Requeue], with this delay instead of the backoff. At most 366 days.
func (t *Task) RequeueAfter(ctx context.Context, delay time.Duration) error {
	return t.requeue(ctx, &wire.RequeueRequest{DelayMs: new(wireMilliseconds(delay))})
}

func (t *Task) requeue(ctx context.Context, request *wire.RequeueRequest) error {
	group := t.queue.group
	request.Group, request.PartitionGroup, request.Queue = group.name, group.partitionGroup, t.queue.name
	request.Task, request.Attempt = t.task.Task, t.task.Attempt
	request.Reason = cutText(request.Reason, errorTextBytesMax)
	_, err := group.client.tasks.Requeue(ctx, request)
	return err
}

// cutText returns valid UTF-8 of at most so many bytes.
func cutText(text string, bytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytes)], "")
}

// Extend extends the time for which this consumer may hold the task to hold from now. Zero uses the task's original
// hold time.
//
// It returns the deadline until which no other consumer gets the task, provided that the consuming loop continues. The
// deadline is a few seconds away at most, because the sidecar's own lease limits it. Call Extend again before the
// deadline.
func (t *Task) Extend(ctx context.Context, hold time.Duration) (Deadline, error) {
	at, group := now(), t.queue.group
	extended, err := group.client.tasks.Extend(ctx, &wire.ExtendRequest{
		Group: group.name, PartitionGroup: group.partitionGroup, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		HoldMs: wireMilliseconds(hold),
	})
	if err != nil {
		return Deadline{}, err
	}
	return Deadline{at.after(milliseconds(extended.ValidMs))}, nil
}

// wireMilliseconds rounds up to whole milliseconds. Only zero becomes 0, which means no limit; a negative duration
// becomes 1.
func wireMilliseconds(d time.Duration) uint64 {
	if d == 0 {
		return 0
	}
	return uint64(max((d+time.Millisecond-1)/time.Millisecond, 1))
}
