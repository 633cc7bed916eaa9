package replica

import "net/netip"

// DataNamespaceOf returns the namespace that scopes the data API's private keys for a caller at addr. The
// empty string stands for the namespace that SlimFaas runs in, and is also returned for a caller that is not
// a trusted function. ok is false if the namespace cannot be determined: either the caller's record does not
// name the namespace of SlimFaas, or replicas in two namespaces share the address.
func (s *Set) DataNamespaceOf(addr netip.Addr) (namespace string, ok bool) {
	found := false
	for _, owner := range s.ownersOf(addr) {
		if !owner.isTrusted {
			continue
		}
		candidate := owner.namespace
		if candidate == owner.systemNamespace || owner.trustsOtherNamespaces {
			candidate = ""
		}
		if (candidate != "" && owner.systemNamespace == "") || (found && candidate != namespace) {
			return "", false
		}
		namespace = candidate
		found = true
	}
	return namespace, true
}

// ResolveDataNamespace converts a namespace name given by a caller to the form that DataNamespaceOf returns.
// ok is false until the edge has learned from the function table which namespace SlimFaas runs in.
func (s *Set) ResolveDataNamespace(name string) (namespace string, ok bool) {
	if _, isSystemNamespace := s.systemNamespaces.Load(name); isSystemNamespace {
		return "", true
	}
	// The loop only tests whether the set has any entry.
	for range s.systemNamespaces.Range {
		return name, true
	}
	return "", false
}
