package replica

import (
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addressOwner describes the replica or job run that has an IP address. It is used to identify callers.
type addressOwner struct {
	name                  string // of its record in the function table
	namespace             string
	isTrusted             bool   // a replica of a Trusted function, or a job run
	systemNamespace       string // the namespace that SlimFaas runs in; empty if the record names none
	trustsOtherNamespaces bool   // the installation treats callers from any namespace as internal
	mayRelay              bool   // a function's replica whose address, according to its platform, is its own
	isStopping            bool
	expiresUnixMs         int64 // the end of its grace period, or 0
}

// addAddresses indexes the addresses of a snapshot's replicas. s.mu must be held.
func (s *Set) addAddresses(snapshot *functionSnapshot) {
	for addr, owner := range snapshot.ownersByAddress() {
		// Copy on write, for lock-free readers.
		s.addressOwners.Store(addr, append(slices.Clone(s.listedOwnersOf(addr)), owner))
	}
}

// removeAddresses undoes addAddresses. s.mu must be held.
func (s *Set) removeAddresses(snapshot *functionSnapshot) {
	for addr, owner := range snapshot.ownersByAddress() {
		owners := slices.Clone(s.listedOwnersOf(addr))
		if i := slices.Index(owners, owner); i >= 0 {
			owners = slices.Delete(owners, i, i+1)
		}
		if len(owners) == 0 {
			s.starting.forget(addr) // a restarted container often gets the same address
			s.addressOwners.Delete(addr)
		} else {
			s.addressOwners.Store(addr, owners)
		}
	}
}

// applyJob records the addresses of a job's runs. Jobs make calls but receive none, so they have no Function.
// The stopping replicas of a deleted function arrive in the same way. s.mu must be held.
func (s *Set) applyJob(rec *wire.FunctionRecord, spec *function.Specification) {
	oldSnapshot := s.jobs[rec.GetName()]
	delete(s.jobs, rec.GetName())
	if !rec.GetDeleted() && spec != nil {
		snapshot := &functionSnapshot{record: rec, spec: spec}
		s.jobs[rec.GetName()] = snapshot
		s.addAddresses(snapshot)
	}
	if oldSnapshot != nil {
		s.removeAddresses(oldSnapshot) // after adding, so that an unchanged address is never missing
	}
}

// ownedAddress is an address and one of its owners.
type ownedAddress struct {
	addr  netip.Addr
	owner addressOwner
}

// ownersByAddress returns the addresses that identify the snapshot's replicas or runs as callers. Equal owners of
// one address appear once.
func (snapshot *functionSnapshot) ownersByAddress() iter.Seq2[netip.Addr, addressOwner] {
	return func(yield func(netip.Addr, addressOwner) bool) {
		record := snapshot.record
		seen := map[ownedAddress]bool{}
		for _, r := range record.GetReplicas() {
			for _, address := range callerAddresses(r) {
				addr, err := netip.ParseAddr(address.GetIp())
				if err != nil {
					continue // a host name
				}
				if addr.IsLoopback() && r.GetIdentity() == nil {
					continue // a local process shares its address with every program of the machine
				}
				owner := addressOwner{
					name:                  record.GetName(),
					namespace:             record.GetNamespace(),
					isTrusted:             snapshot.spec.DefaultTrust == function.Trusted,
					systemNamespace:       record.GetOwnNamespace(),
					trustsOtherNamespaces: record.GetTrustsOtherNamespaces(),
					// A job may open foreign pages in a browser, and cannot be declared Untrusted.
					mayRelay:      r.GetIdentity() != nil && record.GetKind() != "Job",
					isStopping:    r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE || address.GetExpiresUnixMs() != 0,
					expiresUnixMs: address.GetExpiresUnixMs(),
				}
				owned := ownedAddress{addr: addr.Unmap().WithZone(""), owner: owner}
				if !seen[owned] && !yield(owned.addr, owner) {
					return
				}
				seen[owned] = true
			}
		}
	}
}

// callerAddresses returns the addresses by which a replica or run is recognized.
func callerAddresses(r *wire.Replica) []*wire.OwnAddress {
	switch {
	case r.GetSharedAddress():
		return nil
	case r.GetIdentity() != nil:
		return r.GetIdentity().GetAddresses()
	case r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE:
		return nil // nothing says that it still has its address
	}
	return []*wire.OwnAddress{{Ip: r.GetHost()}}
}

// listedOwnersOf returns everyone for whom the function table lists addr.
func (s *Set) listedOwnersOf(addr netip.Addr) []addressOwner {
	value, _ := s.addressOwners.Load(addr.Unmap().WithZone(""))
	owners, _ := value.([]addressOwner)
	return owners
}

// ownersOf returns the current owners of addr. One that is stopping loses the address at the end of its grace period,
// or when a running one has it.
func (s *Set) ownersOf(addr netip.Addr) []addressOwner {
	owners := s.listedOwnersOf(addr)
	if !slices.ContainsFunc(owners, func(owner addressOwner) bool { return owner.isStopping }) {
		return owners
	}
	isReassigned := slices.ContainsFunc(owners, func(owner addressOwner) bool { return !owner.isStopping })
	now := time.Now().UnixMilli()
	return slices.DeleteFunc(slices.Clone(owners), func(owner addressOwner) bool {
		return (owner.isStopping && isReassigned) || (owner.expiresUnixMs != 0 && now >= owner.expiresUnixMs)
	})
}

// OwnerNameOf returns the name of the function or job whose replica or run has addr, or "" if there is none.
func (s *Set) OwnerNameOf(addr netip.Addr) string {
	if owners := s.ownersOf(addr); len(owners) > 0 {
		return owners[0].name
	}
	return ""
}

// TrustsRelay reports whether addr belongs to a replica that the function trusts, and to nobody else. No user's
// browser has such an address, so the headers of a browser or proxy show only that the replica relays a request.
func (f *Function) TrustsRelay(addr netip.Addr) bool {
	owners := f.set.ownersOf(addr)
	return len(owners) > 0 && !slices.ContainsFunc(owners, func(owner addressOwner) bool {
		return !owner.mayRelay || !owner.isTrusted || !f.sharesNamespace(owner)
	})
}

// Trusts reports whether the function treats a caller at addr as internal, which gives it access to private
// routes. That holds for job runs and for replicas of functions whose annotations declare them Trusted, in
// the same namespace, or in any namespace if namespaces trust each other.
func (f *Function) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(f.set.ownersOf(addr), func(owner addressOwner) bool {
		return owner.isTrusted && f.sharesNamespace(owner)
	})
}

// Trusts reports whether addr belongs to a replica of any Trusted function or to any job run.
func (s *Set) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(s.ownersOf(addr), func(owner addressOwner) bool { return owner.isTrusted })
}

// NamespacesTrusting returns the namespaces in which a caller at addr is internal.
func (s *Set) NamespacesTrusting(addr netip.Addr) (namespaces []string) {
	for _, owner := range s.ownersOf(addr) {
		if owner.isTrusted && !slices.Contains(namespaces, owner.namespace) {
			namespaces = append(namespaces, owner.namespace)
		}
	}
	return namespaces
}

// AcceptsEventsFrom reports whether the function receives events from addr that are not addressed to its namespace.
// Those of a replica or job run stay in its own.
func (f *Function) AcceptsEventsFrom(addr netip.Addr) bool {
	publishers := f.set.ownersOf(addr)
	return len(publishers) == 0 || slices.ContainsFunc(publishers, f.sharesNamespace)
}

// SharesNamespaceWith reports whether addr belongs to a pod or replica in the function's namespace, or to a replica in
// any namespace if namespaces trust each other.
func (f *Function) SharesNamespaceWith(addr netip.Addr) bool {
	if pod, isPod := f.set.environments.podAt(addr); isPod {
		return pod.namespace == f.Namespace()
	}
	return slices.ContainsFunc(f.set.ownersOf(addr), f.sharesNamespace)
}

func (f *Function) sharesNamespace(owner addressOwner) bool {
	record := f.Record()
	return owner.namespace == record.GetNamespace() || record.GetTrustsOtherNamespaces()
}
