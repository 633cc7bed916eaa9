package replica

import "net/netip"

// StreamNamespaceOf returns the namespace of a replica or a job run at addr, in the form of DataNamespaceOf, whether or
// not it is trusted. found is false for any other caller. ok is false if the namespace is ambiguous.
func (s *Set) StreamNamespaceOf(addr netip.Addr) (namespace string, found, ok bool) {
	for _, owner := range s.ownersOf(addr) {
		candidate := owner.namespace
		if candidate == owner.systemNamespace || owner.trustsOtherNamespaces {
			candidate = ""
		}
		if (candidate != "" && owner.systemNamespace == "") || (found && candidate != namespace) {
			return "", false, false
		}
		namespace = candidate
		found = true
	}
	return namespace, found, true
}

// OnlyNamespace returns the namespace of all functions. ok is false if there are several, or no functions.
func (s *Set) OnlyNamespace() (namespace string, ok bool) {
	if only := s.eventIndex.onlyNamespace.Load(); only != nil {
		return *only, true
	}
	return "", false
}
