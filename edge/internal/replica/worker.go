package replica

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// workerAddress returns the Replica.Address of a worker, which is a replica that connects to an edge over
// WebSocket instead of listening. The address is the worker's ID, "@", and the address of that edge.
func workerAddress(r *wire.Replica) string { return r.GetInstance() + "@" + r.GetWorker().GetEdge() }

// ParseWorkerAddress splits a worker's address. ok is false for the address of an ordinary replica.
func ParseWorkerAddress(address string) (workerID, edgeAddr string, ok bool) {
	return strings.Cut(address, "@")
}

// IsWorker reports whether the replica is a worker.
func (r *Replica) IsWorker() bool {
	_, _, ok := ParseWorkerAddress(r.Address)
	return ok
}

// HasWorkers reports whether the function's replicas are workers, which connect to an edge instead of
// listening.
func (f *Function) HasWorkers() bool {
	return f.Record().GetKind() == wire.KindWorker
}

// EventTargets returns the replicas that receive events: the usable ones and every connected worker. An
// unresponsive worker is included, because the edge that it is connected to buffers its events.
func (f *Function) EventTargets() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool { return !r.IsWorker() && !r.Usable() })
}

// TryLeaseForEvent leases the named replica for an event. It returns false if the replica is no longer among
// the EventTargets.
func (f *Function) TryLeaseForEvent(name string) (*Lease, bool) {
	if !f.HasWorkers() {
		return f.TryLeaseNamedReplica(name, load.Delivery)
	}
	for _, r := range f.Replicas() {
		if r.Name == name && r.IsWorker() {
			call, _ := f.load.BeginCall(&r.state.load, load.Delivery)
			return &Lease{Replica: r, Function: f, countedCall: call}, true
		}
	}
	return nil, false
}
