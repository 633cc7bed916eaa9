package worker

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// When a workload takes the function name of connected workers, the queue drops their registrations. The workers stay
// connected on standby, without getting calls. The edge registers them again once the workload is gone and the queue
// holds no more async calls or dead letters for it.

// standbyRetryInterval is how often the edge tries to register the workers on standby.
const standbyRetryInterval = 2 * time.Second

// updateStandby handles a changed entry of the function table. If record now describes a workload instead of
// workers, the function's workers are put on standby. listedConns are this edge's workers that appear in
// record; their standby ends.
func (h *Hub) updateStandby(record *wire.FunctionRecord, listedConns []*conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name := record.GetName()
	for _, c := range h.listedConnsByFunction[name] {
		if record.GetKind() != wire.KindWorker && h.conns[c.id] == c {
			h.Log.Warn("worker on standby: a workload or its stored calls have taken the function name", "fn", name)
			h.standbyConns[c] = struct{}{}
			h.changesPending.Send()
		}
	}
	for _, c := range listedConns {
		delete(h.standbyConns, c)
	}
	if len(listedConns) == 0 {
		delete(h.listedConnsByFunction, name)
	} else {
		h.listedConnsByFunction[name] = listedConns
	}
}

// putOnStandby puts a worker on standby after the queue has refused to renew its registration.
func (h *Hub) putOnStandby(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.standbyConns[c] = struct{}{}
}

// hasStandbyWorkers reports whether any worker is on standby.
func (h *Hub) hasStandbyWorkers() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.standbyConns) > 0
}

// reregisterStandbyWorkers schedules the workers on standby to be registered with the queue again, and drops
// those that have disconnected.
func (h *Hub) reregisterStandbyWorkers() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.standbyConns {
		if h.conns[c.id] == c {
			h.pendingRegistrations[c] = struct{}{}
		} else {
			delete(h.standbyConns, c)
		}
	}
}
