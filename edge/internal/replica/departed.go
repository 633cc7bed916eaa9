package replica

import (
	"net/netip"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// reportDeparted calls OnDeparted for the replicas with open calls that have left service between two snapshots.
func (s *Set) reportDeparted(before, after []*Replica) {
	if s.OnDeparted == nil {
		return
	}
	states := make(map[*replicaState]wire.ReplicaState, len(after))
	for _, r := range after {
		states[r.state] = r.State
	}
	for _, r := range before {
		switch states[r.state] {
		case r.State, wire.ReplicaState_REPLICA_STATE_READY, wire.ReplicaState_REPLICA_STATE_DRAINING:
			continue
		}
		if address := r.peerAddress(); address.IsValid() && r.state.load.OpenCalls() != 0 {
			s.OnDeparted(address)
		}
	}
}

// reportReady calls OnReady for the replicas that have become ready between two snapshots.
func (s *Set) reportReady(before, after []*Replica) {
	if s.OnReady == nil {
		return
	}
	wasReady := make(map[*replicaState]bool, len(before))
	for _, r := range before {
		wasReady[r.state] = r.State == wire.ReplicaState_REPLICA_STATE_READY
	}
	for _, r := range after {
		if r.State != wire.ReplicaState_REPLICA_STATE_READY || wasReady[r.state] {
			continue
		}
		if address := r.peerAddress(); address.IsValid() {
			s.OnReady(address)
		}
	}
}

// peerAddress returns the argument of OnDeparted and OnReady, or zero if the replica has no IP address and port.
func (r *Replica) peerAddress() netip.AddrPort {
	host, err := netip.ParseAddr(r.Host)
	if err != nil || r.Port == 0 {
		return netip.AddrPort{}
	}
	var port uint16
	if r.hasSharedAddress || host.IsLoopback() {
		port = uint16(r.Port)
	}
	return netip.AddrPortFrom(host.Unmap(), port)
}
