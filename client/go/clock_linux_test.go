package coterie

import (
	"os"
	"strings"
	"testing"
	"time"
)

// `make test-go` also runs this where the machine seems to have slept for a day.
func TestClockCountsSuspends(t *testing.T) {
	text, err := os.ReadFile("/proc/uptime")
	if err != nil {
		t.Fatal(err)
	}
	uptime, err := time.ParseDuration(strings.Fields(string(text))[0] + "s")
	if err != nil {
		t.Fatal(err)
	}

	if deadline := (Deadline{instant(uptime)}); !deadline.IsPast() {
		t.Fatalf("the clock is %v behind the time since boot", deadline.Remaining())
	}
}
