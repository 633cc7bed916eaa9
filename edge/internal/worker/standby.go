package worker

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// When a workload takes the name of connected workers, the queue drops their registrations. The workers stay connected
// on standby, and the edge registers them again once the workload is gone and none of its calls is stored.

// standbyInterval is how often the edge tries to register the workers on standby.
const standbyInterval = 2 * time.Second

// updateStandby puts workers on standby if record belongs to a workload that has replaced their function. It
// ends the standby of listed, which are this edge's workers that appear in record.
func (h *Hub) updateStandby(record *wire.FunctionRecord, listed []*conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name := record.GetName()
	for _, c := range h.listed[name] {
		if record.GetKind() != wire.KindWorker && h.conns[c.id] == c {
			h.Log.Warn("worker on standby: a workload or its stored calls have taken the function name", "fn", name)
			h.standby[c] = struct{}{}
			h.changesPending.Send()
		}
	}
	for _, c := range listed {
		delete(h.standby, c)
	}
	if len(listed) == 0 {
		delete(h.listed, name)
	} else {
		h.listed[name] = listed
	}
}

// putOnStandby keeps a connected worker whose name the queue has refused.
func (h *Hub) putOnStandby(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.standby[c] = struct{}{}
}

// hasStandby reports whether any worker is on standby.
func (h *Hub) hasStandby() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.standby) > 0
}

// retryStandby adds the workers on standby to the next request, and drops those that have disconnected.
func (h *Hub) retryStandby() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.standby {
		if h.conns[c.id] == c {
			h.pendingJoins[c] = struct{}{}
		} else {
			delete(h.standby, c)
		}
	}
}
