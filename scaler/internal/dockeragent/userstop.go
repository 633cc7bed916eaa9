package dockeragent

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// errKeptStopped refuses a scaler that has not learned of the stop yet.
var errKeptStopped = fmt.Errorf("%w: it was stopped manually; start it with docker start", localapi.ErrInvalid)

func (w *workload) isKeptStopped() bool { return !w.planner.KeptStoppedSince().IsZero() }

// endUserStop lets wakes start a function again that its user stopped before an operator woke it.
func (d *Driver) endUserStop(request wire.LocalOperatorWake) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.workloadByName[request.Function]
	if w == nil {
		return localapi.ErrUnknownFunction
	}
	w.planner.EndUserStops(time.UnixMilli(request.UnixMs))
	d.publishWorkload(w)
	return nil
}
