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
		host, err := netip.ParseAddr(r.Host)
		if err != nil || r.Port == 0 || r.state.load.OpenCalls() == 0 {
			continue
		}
		var port uint16
		if r.hasSharedAddress || host.IsLoopback() {
			port = uint16(r.Port)
		}
		s.OnDeparted(netip.AddrPortFrom(host.Unmap(), port))
	}
}
