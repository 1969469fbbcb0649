package coterie

import (
	"testing"
)

func TestASemaphoreRejectsImpossibleNumbers(t *testing.T) {
	for _, numbers := range [][2]int{{0, 3}, {-1, 3}, {4, 3}, {1, 0}, {1, -1}} {
		semaphore := dial(t, 0).Semaphore(name(t), numbers[1])
		mustFail(t, errorOf(semaphore.Acquire(within(t), numbers[0])), ErrInvalidArgument)
		mustFail(t, errorOf(semaphore.TryAcquire(within(t), numbers[0])), ErrInvalidArgument)
	}
}
