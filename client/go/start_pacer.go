package coterie

import (
	"context"
	"sync/atomic"
	"time"
)

// startRoundPause is the delay until the next SelfShards call while runs wait for their start.
const startRoundPause = 50 * time.Millisecond

// startPacer hands out the starts that the sidecar allows.
type startPacer struct {
	permits    chan struct{}
	demand     chan struct{} // can be read while a run waits
	unreported atomic.Int64  // the starts that the sidecar has not counted
}

// await waits until a run may start, or the context ends.
func (p *startPacer) await(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-p.permits:
			p.unreported.Add(1)
			return
		case p.demand <- struct{}{}:
		case <-ctx.Done():
		}
	}
}

// allow replaces the unused permits with those of a response, less the starts during its call.
func (p *startPacer) allow(starts, reported uint32) {
	for len(p.permits) > 0 {
		select {
		case <-p.permits:
		default:
		}
	}

	for range int64(min(starts, shardsMax)) - p.unreported.Add(-int64(reported)) {
		p.permits <- struct{}{}
	}
}
