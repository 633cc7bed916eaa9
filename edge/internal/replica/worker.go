package replica

import (
	"strings"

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
