package coterie

import (
	"testing"
	"time"
)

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
