//go:build linux || darwin

package coterie

import (
	"time"

	"golang.org/x/sys/unix"
)

// sinceBoot reads a clock that keeps running while the machine is suspended, so that a leader's lease expires during a
// suspend.
func sinceBoot() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(bootClock, &now); err != nil {
		panic("coterie: read the clock: " + err.Error()) // Linux has it since 2.6.39, and macOS since 10.12
	}
	return time.Duration(now.Nano())
}
