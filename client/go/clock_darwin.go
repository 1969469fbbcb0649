package coterie

import "golang.org/x/sys/unix"

// On macOS this clock counts during sleep, and that of the time package does not.
const bootClock = unix.CLOCK_MONOTONIC
