package replica

import "net/netip"

// DataOf returns the namespace whose private data a caller at addr uses. Empty stands for the namespace of SlimFaas,
// whatever its name, and for a caller that is no trusted function. ok is false while the table does not tell: an older
// scaler leads, or replicas of two namespaces have the address.
func (s *Set) DataOf(addr netip.Addr) (namespace string, ok bool) {
	found := false
	for _, n := range s.at(addr) {
		if !n.trusted {
			continue
		}
		its := n.namespace
		if its == n.own || n.shares {
			its = ""
		}
		if its != "" && n.own == "" || found && its != namespace {
			return "", false
		}
		namespace, found = its, true
	}
	return namespace, true
}

// DataNamed returns the namespace of data that a caller means by a name, as DataOf does. ok is false while no record
// tells the namespace of SlimFaas.
func (s *Set) DataNamed(name string) (namespace string, ok bool) {
	if _, own := s.own.Load(name); own {
		return "", true
	}
	for range s.own.Range {
		return name, true
	}
	return "", false
}
