package replica

import (
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// neighbor is what the address of a replica, or of a run of a job, says of a caller that has it.
type neighbor struct {
	namespace string
	trusted   bool   // it is a replica of a Trusted function, or a run
	own       string // the namespace of SlimFaas; empty: an older scaler has not said
	shares    bool   // namespaces trust each other
}

// addAddresses adds the addresses of the replicas of a view. Holds mu.
func (s *Set) addAddresses(v *view) {
	for addr, n := range v.neighbors() {
		s.neighbors.Store(addr, append(slices.Clone(s.at(addr)), n)) // readers keep the slice they have
	}
}

// leave takes them away again. Holds mu.
func (s *Set) leave(v *view) {
	for addr, n := range v.neighbors() {
		all := slices.Clone(s.at(addr))
		if i := slices.Index(all, n); i >= 0 {
			all = slices.Delete(all, i, i+1)
		}
		if len(all) == 0 {
			s.neighbors.Delete(addr)
		} else {
			s.neighbors.Store(addr, all)
		}
	}
}

// applyJob takes over from which addresses runs of a job call. A job is no function: nobody calls it. Holds mu.
func (s *Set) applyJob(rec *wire.FunctionRecord, spec *function.Specification) {
	old := s.jobs[rec.GetName()]
	delete(s.jobs, rec.GetName())
	if !rec.GetDeleted() && spec != nil {
		v := &view{record: rec, spec: spec}
		s.jobs[rec.GetName()] = v
		s.addAddresses(v)
	}
	if old != nil {
		s.leave(old) // after: an address in both is known all the time
	}
	s.arrivals.follow(time.Now(), old, s.jobs)
}

// neighbors are the addresses that tell who calls: each belongs to a replica or a run that lives, and to nobody else.
func (v *view) neighbors() map[netip.Addr]neighbor {
	all := map[netip.Addr]neighbor{}
	for _, r := range v.record.GetReplicas() {
		addr, err := netip.ParseAddr(r.GetHost())
		if err != nil || r.GetSharedAddress() || r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE {
			continue // a host name is no peer's address, and that of an ended replica may be another's by now
		}
		all[addr.Unmap().WithZone("")] = neighbor{
			namespace: v.record.GetNamespace(), trusted: v.spec.DefaultTrust == function.Trusted,
			own: v.record.GetOwnNamespace(), shares: v.record.GetTrustsOtherNamespaces(),
		}
	}
	return all
}

func (s *Set) at(addr netip.Addr) []neighbor {
	all, _ := s.neighbors.Load(addr.Unmap().WithZone(""))
	neighbors, _ := all.([]neighbor)
	return neighbors
}

// Trusts says whether a caller at addr is internal to the function: addr is that of a replica of a Trusted function, or of a run of a
// job, in its namespace, or in any, where the operator lets namespaces trust each other.
func (f *Function) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(f.set.at(addr), func(n neighbor) bool { return n.trusted && f.near(n) })
}

// Trusts says whether addr is that of a replica of any Trusted function, or of a run of any job.
func (s *Set) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(s.at(addr), func(n neighbor) bool { return n.trusted })
}

// TrustedIn are the namespaces in which a caller at addr is internal.
func (s *Set) TrustedIn(addr netip.Addr) (namespaces []string) {
	for _, n := range s.at(addr) {
		if n.trusted && !slices.Contains(namespaces, n.namespace) {
			namespaces = append(namespaces, n.namespace)
		}
	}
	return namespaces
}

// Hears says whether events of a publisher at addr are for the function. What a function publishes is heard in its own namespace, and
// what anybody else does is heard everywhere.
func (f *Function) Hears(addr netip.Addr) bool {
	publishers := f.set.at(addr)
	return len(publishers) == 0 || slices.ContainsFunc(publishers, f.near)
}

// Neighbor says whether addr is that of a replica in the function's own namespace, or in any, where namespaces trust each other.
func (f *Function) Neighbor(addr netip.Addr) bool { return slices.ContainsFunc(f.set.at(addr), f.near) }

func (f *Function) near(n neighbor) bool {
	record := f.Record()
	return n.namespace == record.GetNamespace() || record.GetTrustsOtherNamespaces()
}
