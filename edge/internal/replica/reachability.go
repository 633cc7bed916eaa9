package replica

import "slices"

// A dial times out both when a replica's accept backlog is full and when a network policy drops the packets.
// The two are told apart by whether this edge has ever connected to the replica.

// MarkReached records that the replica has accepted a connection.
func (l *Lease) MarkReached() {
	if l.shared.reached.Load() {
		return
	}
	l.shared.reached.Store(true)
	if l.shared.firstTimeout.Load() != 0 {
		l.Function.load.MarkChanged()
	}
}

// wasReached reports whether this edge has ever connected to the replica. A worker has made the connection itself.
func (r *Replica) wasReached() bool {
	return r.shared.reached.Load() || r.shared.probed.Load() || r.IsWorker()
}

// NeverReached reports whether the function has usable replicas, and this edge has connected to none of them.
func (f *Function) NeverReached() bool {
	ready := f.Ready()
	return len(ready) > 0 && !slices.ContainsFunc(ready, (*Replica).wasReached)
}

// UnreachableReplicas lists the replicas that this edge has never reached, and whose dials have timed out for
// at least confirmDelay, most recently in the last minute.
func (f *Function) UnreachableReplicas() (names []string) {
	for _, r := range f.Replicas() {
		failingFor := r.shared.dials.lastTimeout.Load() - r.shared.firstTimeout.Load()
		if !r.wasReached() && failingFor >= int64(confirmDelay) && r.timedOutRecently() {
			names = append(names, r.Name)
		}
	}
	return names
}
