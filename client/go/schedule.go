package coterie

import (
	"context"
	"iter"
	"time"

	"coterie.dev/client/go/internal/wire"
)

// ScheduleOptions holds the due times of a schedule and the options of its tasks. Set Cron or Interval.
type ScheduleOptions struct {
	// Cron is minute, hour, day, month and weekday, as in "30 2 * * MON-FRI", or a name such as "@daily". With six
	// fields, the first is the second.
	Cron string
	// TimeZone is the IANA time zone of Cron, such as "Europe/Berlin". Empty means UTC.
	TimeZone string
	// Interval makes the schedule due at each multiple of it in Unix time, 100 ms to 366 days.
	Interval time.Duration
	// Missed says what the schedule does after an outage.
	Missed Missed
	// Grace is how late a task may be submitted before the delay counts as an outage, at most an hour. Zero means until
	// the following due time, at most a minute.
	Grace time.Duration
	// MaxAttempts is [SubmitOptions.MaxAttempts] for each task.
	MaxAttempts uint32
	// Priority is [SubmitOptions.Priority] for each task.
	Priority uint8
	// Retention is [SubmitOptions.Retention] for each task.
	Retention time.Duration
	// Hold is [SubmitOptions.Hold] for each task.
	Hold time.Duration
	// ForbidOverlap skips a due time while an earlier task waits or is held. The tasks are then in the sequence with the
	// schedule's name.
	ForbidOverlap bool
}

// Missed says what a schedule does about the due times of an outage.
type Missed int

const (
	// MissedOne submits one task for all of them, with the last due time.
	MissedOne Missed = iota
	// MissedNone submits no task for them.
	MissedNone
)

func (m Missed) wire() wire.Missed {
	if m == MissedNone {
		return wire.Missed_MISSED_NONE
	}
	return wire.Missed_MISSED_ONE
}

// Schedule is the state of a schedule, which submits at most one task to its queue for each due time.
type Schedule struct {
	// Name identifies the schedule within its queue.
	Name string
	// Value is the payload of each task.
	Value []byte
	ScheduleOptions
	// NextDue is the next due time.
	NextDue time.Time
	// LastDue is the due time of the last task that the schedule submitted, or the zero time if there is none.
	LastDue time.Time
	// LastTask is the ID of that task.
	LastTask uint64
}

func schedule(found *wire.Schedule) Schedule {
	options := ScheduleOptions{
		Cron: found.Cron, TimeZone: found.TimeZone, Interval: milliseconds(found.IntervalMs), Grace: milliseconds(found.GraceMs),
		MaxAttempts: found.MaxAttempts, Priority: uint8(found.Priority),
		Retention: milliseconds(found.RetentionMs), Hold: milliseconds(found.HoldMs), ForbidOverlap: found.ForbidOverlap,
	}
	if found.Missed == wire.Missed_MISSED_NONE {
		options.Missed = MissedNone
	}
	return Schedule{
		Name: found.Name, Value: found.Value, ScheduleOptions: options,
		NextDue: optionalTime(found.NextDueMs), LastDue: optionalTime(found.LastDueMs), LastTask: found.LastTask,
	}
}

// SetSchedule creates or replaces a schedule whose tasks have this value, of at most 64 KiB. Setting it again with the
// same times neither repeats nor skips a due time, so every process may set it when it starts. The options of
// [Queue.WithOptions] do not apply.
func (q *Queue) SetSchedule(ctx context.Context, name string, value []byte, options ScheduleOptions) (Schedule, error) {
	set, err := q.group.client.tasks.SetSchedule(ctx, &wire.SetScheduleRequest{
		Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name, Schedule: name,
		Cron:        options.Cron,
		TimeZone:    options.TimeZone,
		IntervalMs:  wireMilliseconds(options.Interval),
		Missed:      options.Missed.wire(),
		GraceMs:     wireMilliseconds(options.Grace),
		Value:       value,
		MaxAttempts: options.MaxAttempts,
		Priority:    uint32(options.Priority),
		RetentionMs: wireMilliseconds(options.Retention),
		HoldMs:      wireMilliseconds(options.Hold),

		ForbidOverlap: options.ForbidOverlap,
	})
	if err != nil {
		return Schedule{}, err
	}
	return schedule(set), nil
}

// DeleteSchedule deletes a schedule, and reports whether it existed. The tasks that it has submitted stay.
func (q *Queue) DeleteSchedule(ctx context.Context, name string) (bool, error) {
	deleted, err := q.group.client.tasks.DeleteSchedule(ctx, &wire.DeleteScheduleRequest{
		Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name, Schedule: name,
	})
	return deleted.GetDeleted(), err
}

// Schedules yields the queue's schedules in name order. The list is read page by page, so it may reflect concurrent
// changes. It ends after an error.
func (q *Queue) Schedules(ctx context.Context) iter.Seq2[Schedule, error] {
	return paged(schedule, func(after string) ([]*wire.Schedule, string, error) {
		page, err := q.group.client.tasks.ListSchedules(ctx, &wire.ListSchedulesRequest{
			Group: q.group.name, PartitionGroup: q.group.partitionGroup, Queue: q.name, After: after,
		})
		found := page.GetSchedules()
		return found, lastIfMore(found, page.GetMore()).GetName(), err
	})
}
