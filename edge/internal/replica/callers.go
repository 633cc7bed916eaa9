package replica

import (
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addressOwner describes the replica or job run that has an IP address. It is used to identify callers.
type addressOwner struct {
	namespace       string
	trusted         bool   // a replica of a Trusted function, or a job run
	systemNamespace string // the namespace of SlimFaas; empty with an older scaler
	crossNamespace  bool   // namespaces trust each other
}

// addAddresses indexes the addresses of a view's replicas. s.mu must be held.
func (s *Set) addAddresses(v *view) {
	for addr, n := range v.addressOwners() {
		s.owners.Store(addr, append(slices.Clone(s.ownersOf(addr)), n)) // copy on write, for lock-free readers
	}
}

// removeAddresses undoes addAddresses. s.mu must be held.
func (s *Set) removeAddresses(v *view) {
	for addr, n := range v.addressOwners() {
		all := slices.Clone(s.ownersOf(addr))
		if i := slices.Index(all, n); i >= 0 {
			all = slices.Delete(all, i, i+1)
		}
		if len(all) == 0 {
			s.owners.Delete(addr)
		} else {
			s.owners.Store(addr, all)
		}
	}
}

// applyJob records the addresses of a job's runs. Jobs make calls but receive none, so they have no Function.
// s.mu must be held.
func (s *Set) applyJob(rec *wire.FunctionRecord, spec *function.Specification) {
	old := s.jobs[rec.GetName()]
	delete(s.jobs, rec.GetName())
	if !rec.GetDeleted() && spec != nil {
		v := &view{record: rec, spec: spec}
		s.jobs[rec.GetName()] = v
		s.addAddresses(v)
	}
	if old != nil {
		s.removeAddresses(old) // after adding, so that an unchanged address is never missing
	}
	s.expectedRuns.update(time.Now(), old, s.jobs)
}

// addressOwners returns the addresses that identify a caller: those that belong exclusively to a live replica
// or run.
func (v *view) addressOwners() map[netip.Addr]addressOwner {
	all := map[netip.Addr]addressOwner{}
	for _, r := range v.record.GetReplicas() {
		addr, err := netip.ParseAddr(r.GetHost())
		if err != nil || r.GetSharedAddress() || r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE {
			continue // a host name is not an IP address, and a gone replica's address may have been reassigned
		}
		all[addr.Unmap().WithZone("")] = addressOwner{
			namespace: v.record.GetNamespace(), trusted: v.spec.DefaultTrust == function.Trusted,
			systemNamespace: v.record.GetOwnNamespace(), crossNamespace: v.record.GetTrustsOtherNamespaces(),
		}
	}
	return all
}

func (s *Set) ownersOf(addr netip.Addr) []addressOwner {
	all, _ := s.owners.Load(addr.Unmap().WithZone(""))
	owners, _ := all.([]addressOwner)
	return owners
}

// Trusts reports whether a caller at addr is internal to the function. That holds for job runs and replicas
// of Trusted functions in the same namespace, or in any namespace if namespaces trust each other.
func (f *Function) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(f.set.ownersOf(addr), func(n addressOwner) bool {
		return n.trusted && f.sharesNamespace(n)
	})
}

// Trusts reports whether addr belongs to a replica of any Trusted function or to any job run.
func (s *Set) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(s.ownersOf(addr), func(n addressOwner) bool { return n.trusted })
}

// TrustedIn returns the namespaces in which a caller at addr is internal.
func (s *Set) TrustedIn(addr netip.Addr) (namespaces []string) {
	for _, n := range s.ownersOf(addr) {
		if n.trusted && !slices.Contains(namespaces, n.namespace) {
			namespaces = append(namespaces, n.namespace)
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

func (f *Function) sharesNamespace(n addressOwner) bool {
	record := f.Record()
	return n.namespace == record.GetNamespace() || record.GetTrustsOtherNamespaces()
}
