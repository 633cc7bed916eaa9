package replica

import (
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addressOwner describes the replica or job run (one execution of a job) that has an IP address. It is used
// to identify callers.
type addressOwner struct {
	namespace             string
	isTrusted             bool   // a replica of a Trusted function, or a job run
	systemNamespace       string // the namespace that SlimFaas runs in; empty if the scaler is too old to publish it
	trustsOtherNamespaces bool   // the installation treats callers from any namespace as internal
}

// addAddresses indexes the addresses of a snapshot's replicas. s.mu must be held.
func (s *Set) addAddresses(snapshot *functionSnapshot) {
	for addr, owner := range snapshot.ownersByAddress() {
		// Copy on write, for lock-free readers.
		s.addressOwners.Store(addr, append(slices.Clone(s.ownersOf(addr)), owner))
	}
}

// removeAddresses undoes addAddresses. s.mu must be held.
func (s *Set) removeAddresses(snapshot *functionSnapshot) {
	for addr, owner := range snapshot.ownersByAddress() {
		owners := slices.Clone(s.ownersOf(addr))
		if i := slices.Index(owners, owner); i >= 0 {
			owners = slices.Delete(owners, i, i+1)
		}
		if len(owners) == 0 {
			s.addressOwners.Delete(addr)
		} else {
			s.addressOwners.Store(addr, owners)
		}
	}
}

// applyJob records the addresses of a job's runs. Jobs make calls but receive none, so they have no Function.
// s.mu must be held.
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
	s.expectedRuns.update(time.Now(), oldSnapshot, s.jobs)
}

// ownersByAddress returns the addresses that identify a caller: those that belong exclusively to a live replica
// or run.
func (snapshot *functionSnapshot) ownersByAddress() map[netip.Addr]addressOwner {
	ownerByAddr := map[netip.Addr]addressOwner{}
	for _, r := range snapshot.record.GetReplicas() {
		addr, err := netip.ParseAddr(r.GetHost())
		if err != nil || r.GetSharedAddress() || r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE {
			continue // a host name is not an IP address, and a gone replica's address may have been reassigned
		}
		ownerByAddr[addr.Unmap().WithZone("")] = addressOwner{
			namespace: snapshot.record.GetNamespace(), isTrusted: snapshot.spec.DefaultTrust == function.Trusted,
			systemNamespace:       snapshot.record.GetOwnNamespace(),
			trustsOtherNamespaces: snapshot.record.GetTrustsOtherNamespaces(),
		}
	}
	return ownerByAddr
}

func (s *Set) ownersOf(addr netip.Addr) []addressOwner {
	value, _ := s.addressOwners.Load(addr.Unmap().WithZone(""))
	owners, _ := value.([]addressOwner)
	return owners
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

// AcceptsEventsFrom reports whether the function receives events published from addr. Events from a function
// stay within its namespace, while those from anyone else reach all namespaces.
func (f *Function) AcceptsEventsFrom(addr netip.Addr) bool {
	publishers := f.set.ownersOf(addr)
	return len(publishers) == 0 || slices.ContainsFunc(publishers, f.sharesNamespace)
}

// SharesNamespaceWith reports whether addr belongs to a replica in the function's namespace, or in any
// namespace if namespaces trust each other.
func (f *Function) SharesNamespaceWith(addr netip.Addr) bool {
	return slices.ContainsFunc(f.set.ownersOf(addr), f.sharesNamespace)
}

func (f *Function) sharesNamespace(owner addressOwner) bool {
	record := f.Record()
	return owner.namespace == record.GetNamespace() || record.GetTrustsOtherNamespaces()
}
