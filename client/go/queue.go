package coterie

import (
	"context"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// settleTimeout is how long what came of a task is repeated if the context has no deadline: longer than an election takes.
const settleTimeout = 4 * timeout

// creditMax is how many tasks a consumer can hold at once.
const creditMax = 256

// Queue is a handle of one task queue of a group: each task is given to one consumer at a time, until one says that it is
// done. It holds nothing by itself.
type Queue struct {
	group   *Group
	name    string
	options SubmitOptions
}

// SubmitOptions are what a producer may say of its tasks.
type SubmitOptions struct {
	// MaxAttempts is how often consumers may begin a task, 1 to 1,000; then it is a dead letter. 0: 5.
	MaxAttempts uint32
	// Priority: higher ones are given first; among equals, the one that came first.
	Priority uint8
	// CompleteWhen says when a task counts as processed.
	CompleteWhen CompleteWhen
	// Delay: a task is not given to a consumer before so much has passed. This and the next two: to a tenth of a second, up to
	// 366 days.
	Delay time.Duration
	// Retention: then it waits for a consumer so long at most, and is a dead letter after that. 0: as long as it takes.
	Retention time.Duration
	// Hold: a consumer may work on it so long, a second or more, unless it says [Task.Extend]; then another is given it. 0: as long
	// as that consumer is there.
	Hold time.Duration
	// Member: only consumers of this member of the group are given a task, see [Queue.ConsumeAs]; it fails when the member leaves.
	// 0: any consumer.
	Member MemberID
	// Everyone: each member that the group has at that moment is given a copy; [Submitted.Ends] tells what came of them.
	Everyone bool
}

// CompleteWhen is when a task counts as processed.
type CompleteWhen int

const (
	// WhenAcknowledged: when a consumer has settled it.
	WhenAcknowledged CompleteWhen = iota
	// WhenAccepted: as soon as it is taken. Nothing is kept of its end: [Submitted.End] fails with [ErrTaskUnknown] once it is done.
	WhenAccepted
	// WhenReplied: as WhenAcknowledged, and no consumer can acknowledge it without a reply.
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

// WithOptions gives the same queue for a producer that says this of its tasks.
func (q *Queue) WithOptions(options SubmitOptions) *Queue {
	return &Queue{group: q.group, name: q.name, options: options}
}

// Name is the queue's.
func (q *Queue) Name() string { return q.name }

// Submit adds a task, with a value of up to 1 MiB; it returns once that is on the disks of a majority. What comes of it is
// for [Submitted.End] to tell.
func (q *Queue) Submit(ctx context.Context, value []byte) (*Submitted, error) {
	return q.SubmitOnce(ctx, "", value)
}

// SubmitOnce does the same unless a task was submitted under this key before, by whoever: then it is that one. A key has up to
// 253 bytes, and a queue remembers the last 10,000, with up to 1 MiB.
func (q *Queue) SubmitOnce(ctx context.Context, key string, value []byte) (*Submitted, error) {
	state, err := write(ctx, q.group.client, q.group.client.tasks.Submit, &wire.SubmitRequest{
		Group: q.group.name, PartitionGroup: q.group.partition, Queue: q.name,
		Value:        value,
		CompleteWhen: q.options.CompleteWhen.wire(),
		MaxAttempts:  q.options.MaxAttempts,
		Priority:     uint32(q.options.Priority),
		Detached:     true,
		DelayMs:      wireMilliseconds(q.options.Delay),
		RetentionMs:  wireMilliseconds(q.options.Retention),
		HoldMs:       wireMilliseconds(q.options.Hold),
		Key:          key,
		Member:       uint64(q.options.Member),
		Everyone:     q.options.Everyone,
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

// Submitted gives a task that was submitted before, perhaps by another process.
func (q *Queue) Submitted(id uint64) *Submitted { return &Submitted{queue: q, id: id} }

// QueueInfo is how a queue stands.
type QueueInfo struct {
	// Ready tasks wait for a consumer, Delayed ones for their time, Held ones have a consumer, Dead ones failed or were tried as
	// often as they may be.
	Ready, Delayed, Held, Dead uint64
	// Consumers is how many there are.
	Consumers uint64
	// Oldest is when the oldest of the Ready ones was submitted. Zero: there is none.
	Oldest time.Time
}

// Get gives how the queue stands.
func (q *Queue) Get(ctx context.Context) (QueueInfo, error) {
	request := &wire.GetQueueRequest{Group: q.group.name, PartitionGroup: q.group.partition, Queue: q.name}
	found, err := read(ctx, q.group.client, q.group.client.tasks.Get, request)
	if err != nil {
		return QueueInfo{}, err
	}
	return queueInfo(found), nil
}

func queueInfo(found *wire.Queue) QueueInfo {
	info := QueueInfo{
		Ready: found.Ready, Delayed: found.Delayed, Held: found.Held, Dead: found.Dead, Consumers: found.Consumers,
	}
	if found.OldestMs != 0 {
		info.Oldest = time.UnixMilli(int64(found.OldestMs))
	}
	return info
}

// Submitted is a task that was taken.
type Submitted struct {
	queue *Queue
	id    uint64
	end   *wire.TaskState // if it was known when it was submitted: the queue may keep it no more
}

func hasEnded(state *wire.TaskState) bool {
	return state.Status == wire.TaskStatus_TASK_STATUS_DONE || state.Status == wire.TaskStatus_TASK_STATUS_FAILED
}

// ID names the task within its queue; see [Queue.Submitted].
func (s *Submitted) ID() uint64 { return s.id }

// End waits until a consumer has settled the task, as long as the context allows, also across a restart of the sidecar. It
// gives the reply; nil if there is none. It fails with [ErrTaskFailed], whose message is the reason, if the task is a dead
// letter.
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

// MemberEnd is what came of a member's copy of a task for everyone.
type MemberEnd struct {
	// Reply of the member; nil if there is none.
	Reply []byte
	// Err is nil if it was done; else [ErrTaskFailed], or [ErrMemberUnknown] if the member left before.
	Err error
}

// Ends waits in the same way for the end of a task for everyone: until each member has done its copy, failed or left. It gives
// what came of it with each, by the member's id; that some failed is no error. It is empty if the task was not for everyone.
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
			end.Err = &Error{Code: ErrMemberUnknown, Message: "the member left the group before", Retry: RetryNever}
		}
		ends[MemberID(member.Member)] = end
	}
	return ends, nil
}

func (s *Submitted) settled(ctx context.Context) (*wire.TaskState, error) {
	if s.end != nil {
		return s.end, nil
	}
	group, pause := s.queue.group, newPause()
	request := &wire.WaitTaskRequest{
		Group: group.name, PartitionGroup: group.partition, Queue: s.queue.name, Task: s.id,
	}
	for ctx.Err() == nil {
		state, err := repeat(ctx, group.client, nil, func() (*wire.TaskState, bool, *Error) {
			return try(ctx, group.client.tasks.Wait, request, nil, timeout)
		})
		switch {
		case err != nil && isFinal(err):
			return nil, err
		case err != nil:
			pause.wait(ctx)
		case hasEnded(state):
			return state, nil
		default:
			pause = newPause()
		}
	}
	return nil, ended(ctx, "no consumer has settled the task yet")
}

// Consume gives tasks, at most credit (1 to 256) at once that are not settled. It goes on by itself after a broken
// connection, a restart of the sidecar or a lost session; others are then given what was not settled. It ends when the group is
// deleted, and after an error: that of the context, or one that waiting cannot cure, as [ErrGroupUnknown] if there never was one.
//
// Settle each task within the loop, or wait at its end for those that do: when the loop is left, others are given what is not
// settled, at once.
func (q *Queue) Consume(ctx context.Context, credit int) iter.Seq2[*Task, error] {
	return q.ConsumeAs(ctx, 0, credit)
}

// ConsumeAs does the same for a member of the group: it also gives what is for that one alone, and its copy of what is for
// everyone. It ends with [ErrMemberUnknown] once the member has left and it has to consume again.
func (q *Queue) ConsumeAs(ctx context.Context, member MemberID, credit int) iter.Seq2[*Task, error] {
	if credit < 1 || credit > creditMax {
		message := fmt.Sprintf("credit: is %d; choose 1 to %d", credit, creditMax)
		err := &Error{Code: "invalid_argument", Message: message, Retry: RetryNever}
		return func(yield func(*Task, error) bool) { yield(nil, err) }
	}
	return given(ctx,
		func(ctx context.Context) (grpc.ServerStreamingClient[wire.ConsumeResponse], error) {
			return q.group.client.tasks.Consume(ctx, &wire.ConsumeRequest{
				Group: q.group.name, PartitionGroup: q.group.partition, Queue: q.name, Credit: uint32(credit),
				Member: uint64(member),
			})
		},
		func(response *wire.ConsumeResponse) (*Task, error) {
			if task := response.GetTask(); task != nil {
				return &Task{queue: q, task: task}, nil
			}
			return nil, nil // the session was lost; the stream ends after it
		},
		ErrGroupUnknown)
}

// Task is one that this process was given. Who neither settles it nor leaves the loop keeps it.
type Task struct {
	queue *Queue
	task  *wire.Task
}

// Value is what is to be done.
func (t *Task) Value() []byte { return t.task.Value }

// ID names the task within its queue.
func (t *Task) ID() uint64 { return t.task.Task }

// Attempt says the how many-th consumer this is, from 1 on. Above 1 somebody may have done a part of it.
func (t *Task) Attempt() int { return int(t.task.Attempt) }

// Fence returns the fence of this attempt for [Map.Fenced].
func (t *Task) Fence() Fence {
	group := t.queue.group
	return Fence{Group: group.name, PartitionGroup: group.partition, Task: t.task.Task, Token: uint64(t.task.Attempt)}
}

// Ack says that it is done; it returns once that is on the disks of a majority. It fails with [ErrTaskUnknown] if the task is
// another's by now; so do the other three. Without a deadline in the context they are repeated for 20 seconds; if one fails
// even so, leave the loop, and others are given the task.
func (t *Task) Ack(ctx context.Context) error { return t.done(ctx, nil) }

// Reply says that it is done, with a reply for its producer.
func (t *Task) Reply(ctx context.Context, reply []byte) error {
	if reply == nil {
		reply = []byte{} // an empty reply is one
	}
	return t.done(ctx, reply)
}

func (t *Task) done(ctx context.Context, reply []byte) error {
	group := t.queue.group
	return settle(ctx, group.client, group.client.tasks.Ack, &wire.AckRequest{
		Group: group.name, PartitionGroup: group.partition, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		Reply: reply,
	})
}

// Fail says that it failed for good: it becomes a dead letter. Up to 253 bytes say why.
func (t *Task) Fail(ctx context.Context, reason string) error {
	group := t.queue.group
	return settle(ctx, group.client, group.client.tasks.Fail, &wire.FailRequest{
		Group: group.name, PartitionGroup: group.partition, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		Reason: reason,
	})
}

// Requeue gives it back: somebody else is to try, unless this was the last attempt. The pause before that is 250 ms and doubles
// with each attempt, up to a minute.
func (t *Task) Requeue(ctx context.Context) error { return t.requeue(ctx, nil) }

// RequeueAfter is [Task.Requeue] with a pause of this length, up to 366 days.
func (t *Task) RequeueAfter(ctx context.Context, delay time.Duration) error {
	delayMs := wireMilliseconds(delay)
	return t.requeue(ctx, &delayMs)
}

func (t *Task) requeue(ctx context.Context, delayMs *uint64) error {
	group := t.queue.group
	return settle(ctx, group.client, group.client.tasks.Requeue, &wire.RequeueRequest{
		Group: group.name, PartitionGroup: group.partition, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		DelayMs: delayMs,
	})
}

// Extend says that this consumer needs it for so much longer, from now on; 0: for as long as it had at first. It gives until when
// surely nobody else is given it, as long as the loop that it came from goes on: a few seconds at most, since that is how long the
// sidecar can vouch for anything. Ask again before.
func (t *Task) Extend(ctx context.Context, hold time.Duration) (Deadline, error) {
	at, group := now(), t.queue.group
	extended, err := settled(ctx, group.client, group.client.tasks.Extend, &wire.ExtendRequest{
		Group: group.name, PartitionGroup: group.partition, Queue: t.queue.name, Task: t.task.Task, Attempt: t.task.Attempt,
		HoldMs: wireMilliseconds(hold),
	})
	if err != nil {
		return Deadline{}, err
	}
	return Deadline{at.after(milliseconds(extended.ValidMs))}, nil
}

// wireMilliseconds gives at least one, unless it is none: 0 would say that there is no limit, and a time that has passed is one.
func wireMilliseconds(d time.Duration) uint64 {
	if d == 0 {
		return 0
	}
	return uint64(max((d+time.Millisecond-1)/time.Millisecond, 1))
}

// settle says what came of a task until that is heard: else the task would stay with its consumer, which thinks that it has
// given it back.
func settle[Q any](ctx context.Context, client *Client, method method[Q, wire.SettleResponse], request *Q) error {
	_, err := settled(ctx, client, method, request)
	return err
}

// settled gives what was answered.
func settled[Q any](
	ctx context.Context, client *Client, method method[Q, wire.SettleResponse], request *Q,
) (*wire.SettleResponse, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, settleTimeout)
		defer cancel()
	}
	return write(ctx, client, method, request)
}
