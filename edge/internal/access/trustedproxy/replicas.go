package trustedproxy

import (
	"net/netip"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// replicaAddresses holds every address from which a replica or job run may connect. Unlike the index of package
// replica, it includes those that are shared with a host.
type replicaAddresses struct {
	mu       sync.RWMutex
	byRecord map[string][]netip.Addr
	counts   map[netip.Addr]int
}

// ApplyRecord notes the addresses in a changed record of the function table.
func (r *Resolver) ApplyRecord(record *wire.FunctionRecord) {
	if len(r.names) == 0 {
		return
	}
	index := &r.replicas
	index.mu.Lock()
	defer index.mu.Unlock()
	for _, addr := range index.byRecord[record.GetName()] {
		index.counts[addr]--
		if index.counts[addr] == 0 {
			delete(index.counts, addr)
		}
	}
	delete(index.byRecord, record.GetName())
	if record.GetDeleted() {
		return
	}
	addrs := addressesOf(record)
	index.byRecord[record.GetName()] = addrs
	for _, addr := range addrs {
		index.counts[addr]++
	}
}

// IsReplica reports whether the function table gives addr to a replica or job run. DNS may be out of date, so such an
// address must not be trusted. Loopback does not count, because on a laptop the proxy and all functions share it.
func (r *Resolver) IsReplica(addr netip.Addr) bool {
	r.replicas.mu.RLock()
	defer r.replicas.mu.RUnlock()
	return r.replicas.counts[addr] > 0 && !addr.IsLoopback()
}

func addressesOf(record *wire.FunctionRecord) (addrs []netip.Addr) {
	add := func(host string) {
		if addr, err := netip.ParseAddr(host); err == nil {
			addrs = append(addrs, addr.Unmap().WithZone(""))
		}
	}
	for _, replica := range record.GetReplicas() {
		if replica.GetState() != wire.ReplicaState_REPLICA_STATE_GONE {
			add(replica.GetHost())
		}
		for _, address := range replica.GetIdentity().GetAddresses() {
			add(address.GetIp())
		}
	}
	return addrs
}
