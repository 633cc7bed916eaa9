package replica

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// workerAddress is Replica.Address of a worker: its id, and where the edge with its connection is reached.
func workerAddress(r *wire.Replica) string { return r.GetInstance() + "@" + r.GetWorker().GetEdge() }

// WorkerAt takes the address of a worker apart. False: the address is that of a replica that listens.
func WorkerAt(address string) (id, edge string, ok bool) { return strings.Cut(address, "@") }

// IsWorker reports whether the replica is a worker.
func (r *Replica) IsWorker() bool {
	_, _, ok := WorkerAt(r.Address)
	return ok
}

// OfWorkers says whether the function's replicas are workers, which have dialled in.
func (f *Function) OfWorkers() bool { return f.Record().GetKind() == wire.KindWorker }

// EventTargets lists the replicas that get events: those that are ready, and every connected worker. The events of a
// worker that answers no ping wait at its edge.
func (f *Function) EventTargets() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool { return !r.IsWorker() && !r.Usable() })
}

// ReserveForEvent counts a delivery on the named replica. It reports false if that is none of EventTargets any more.
func (f *Function) ReserveForEvent(name string) (*Lease, bool) {
	if !f.OfWorkers() {
		return f.Reserve(name, load.Delivery)
	}
	for _, r := range f.Replicas() {
		if r.Name == name && r.IsWorker() {
			call, _ := f.load.Begin(&r.slot.load, load.Delivery)
			return &Lease{Replica: r, Function: f, call: call}, true
		}
	}
	return nil, false
}
