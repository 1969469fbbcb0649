//go:build !linux && !darwin

package coterie

import "time"

var start = time.Now()

// sinceBoot reads the monotonic clock. Whether it runs during a suspend depends on the system.
func sinceBoot() time.Duration { return time.Since(start) }
