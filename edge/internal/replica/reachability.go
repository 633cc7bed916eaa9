package replica

import "slices"

// A dial times out both when a replica's accept backlog is full and when a network policy drops the packets.
// The two are told apart by whether this edge has ever connected to the replica.

// MarkReached records that the replica has accepted a connection.
func (l *Lease) MarkReached() {
	if l.slot.reached.Load() {
		return
	}
	l.slot.reached.Store(true)
	if l.slot.firstTimeout.Load() != 0 {
		l.Function.load.Changed()
	}
}

// reached reports whether this edge has ever connected to the replica. A worker has made the connection itself.
func (r *Replica) reached() bool {
	return r.slot.reached.Load() || r.slot.probed.Load() || r.IsWorker()
}

// NeverReached reports whether the function has usable replicas, and this edge has connected to none of them.
func (f *Function) NeverReached() bool {
	ready := f.Ready()
	return len(ready) > 0 && !slices.ContainsFunc(ready, (*Replica).reached)
}

// UnreachableReplicas lists the replicas that this edge has never reached, and whose dials have timed out for at least
// confirmedAfter, most recently in the last minute.
func (f *Function) UnreachableReplicas() (names []string) {
	for _, r := range f.Replicas() {
		failingFor := r.slot.door.shutAt.Load() - r.slot.firstTimeout.Load()
		if !r.reached() && failingFor >= int64(confirmedAfter) && r.timedOutRecently() {
			names = append(names, r.Name)
		}
	}
	return names
}
