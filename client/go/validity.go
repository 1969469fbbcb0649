package coterie

import (
	"fmt"
	"log/slog"
	"time"
)

const (
	// ownPauseMin is how late a timer must be to show a pause of this process.
	ownPauseMin = 250 * time.Millisecond
	// healthyValidityMin is less than any validity from a sidecar with a quorum. Without one, they shrink to nothing.
	healthyValidityMin = 500 * time.Millisecond

	causeNoQuorum        = "the sidecar has no quorum"
	causeMembershipEnded = "the membership or its connection ended"
)

// validity is the period for which the sidecar guarantees a claim. It counts from before the request.
type validity struct{ from, until instant }

func newValidity(from instant, ms uint64) validity {
	return validity{from, from.after(milliseconds(ms))}
}

// lapseCause says why no confirmation has followed. Call it as soon as the end of the period is noticed.
func (v validity) lapseCause() string {
	switch {
	case v.until.after(ownPauseMin).isPast():
		return fmt.Sprintf("the process was blocked for up to %d ms", time.Duration(now()-v.from).Milliseconds())
	case v.until < v.from.after(healthyValidityMin):
		return causeNoQuorum
	default:
		return "the sidecar did not respond"
	}
}

// logLoss logs the loss of a claim, unless the client closes. A log can block, so end the claim first and hold no mutex.
func (c *Client) logLoss(event string, fields ...any) {
	if !c.work.isStopped() {
		slog.Warn("coterie: "+event, fields...)
	}
}
