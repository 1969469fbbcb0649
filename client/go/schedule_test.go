package coterie

import (
	"testing"
	"time"
)

func TestAScheduleSubmitsATaskForEachDueTime(t *testing.T) {
	const interval = 200 * time.Millisecond
	producer, consumer := queues(t)
	must(t, errorOf(producer.SetSchedule(within(t), "tick", []byte("value"), ScheduleOptions{Interval: interval, Grace: time.Minute})))
	next, _ := consume(t, consumer, 2)
	first, later := next(), next()
	if first.Schedule() != "tick" || string(first.Value()) != "value" || later.Due().Sub(first.Due()) != interval {
		t.Errorf("%q submitted %q for %v, and then for %v", first.Schedule(), first.Value(), first.Due(), later.Due())
	}
	for found, err := range consumer.Schedules(within(t)) {
		if err != nil || found.LastDue.Before(later.Due()) || found.LastTask < later.ID() {
			t.Errorf("listed %+v, %v", found, err)
		}
	}
	for _, want := range []bool{true, false} {
		if existed, err := producer.DeleteSchedule(within(t), "tick"); existed != want || err != nil {
			t.Errorf("DeleteSchedule returned %v, %v", existed, err)
		}
	}
}

func TestAScheduleIsListedWithItsOptions(t *testing.T) {
	queue, _ := queues(t)
	options := ScheduleOptions{
		Cron: "30 2 1 1 *", TimeZone: "Europe/Berlin", Missed: MissedNone, Grace: time.Second,
		MaxAttempts: 2, Priority: 3, Retention: time.Hour, Hold: time.Minute,
	}
	set, err := queue.SetSchedule(within(t), "yearly", nil, options)
	must(t, err)
	if set.NextDue.UTC().Format("01-02 15:04") != "01-01 01:30" || !set.LastDue.IsZero() {
		t.Errorf("set %+v", set)
	}
	var listed []Schedule
	for found, err := range queue.Schedules(within(t)) {
		must(t, err)
		listed = append(listed, found)
	}
	if len(listed) != 1 || listed[0].Name != "yearly" || listed[0].ScheduleOptions != options {
		t.Errorf("listed %+v", listed)
	}
	mustFail(t, errorOf(queue.SetSchedule(within(t), "never", nil, ScheduleOptions{})), ErrInvalidArgument)
}

func TestATypedQueueEncodesTheValueOfASchedule(t *testing.T) {
	producer, consumer := queues(t)
	typed, options := NewTypedQueue[any, any](producer, nil), ScheduleOptions{Interval: 100 * time.Millisecond}
	mustFail(t, errorOf(typed.SetSchedule(within(t), "tick", func() {}, options)), ErrInvalidArgument)
	must(t, errorOf(typed.SetSchedule(within(t), "tick", "all", options)))
	next, _ := consume(t, consumer, 1)
	if value := string(next().Value()); value != `"all"` {
		t.Errorf("the schedule submitted %s", value)
	}
	must(t, errorOf(producer.DeleteSchedule(within(t), "tick")))
}
