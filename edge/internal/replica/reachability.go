package replica

import "slices"

// A dial times out both when a replica's accept backlog is full and when a network policy drops the packets.
// The two are told apart by whether this edge has ever connected to the replica.

// MarkReached records that the replica has accepted a connection.
func (l *Lease) MarkReached() {
	if l.state.everConnected.Load() || l.usesSecondaryPort {
		return
	}
	l.state.everConnected.Store(true)
	if l.state.firstDialTimeoutAt.Load() != 0 {
		l.Function.load.MarkChanged()
	}
}

// wasReached reports whether this edge has ever connected to the replica. A WebSocket worker always counts as
// reached, because it opens the connection to the edge itself.
func (r *Replica) wasReached() bool {
	return r.state.everConnected.Load() || r.state.passedReadinessProbe.Load() || r.IsWorker()
}

// NeverReached reports whether the function has usable replicas, and this edge has connected to none of them.
func (f *Function) NeverReached() bool {
	ready := f.UsableReplicas()
	return len(ready) > 0 && !slices.ContainsFunc(ready, (*Replica).wasReached)
}

// UnreachableReplicas lists the replicas that this edge has never reached, and whose dials have timed out for
// at least dialFailureConfirmDelay, most recently in the last minute.
func (f *Function) UnreachableReplicas() (names []string) {
	for _, r := range f.Replicas() {
		failingForNanos := r.state.dialLimiter.lastTimeoutAt.Load() - r.state.firstDialTimeoutAt.Load()
		if !r.wasReached() && failingForNanos >= int64(dialFailureConfirmDelay) && r.timedOutRecently() {
			names = append(names, r.Name)
		}
	}
	return names
}
