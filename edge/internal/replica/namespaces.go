package replica

import "net/netip"

// DataNamespaceOf returns the namespace whose private data a caller at addr uses. The empty string stands for
// the namespace of SlimFaas, and is also returned for a caller that is not a trusted function. ok is false if
// the table cannot tell, because an older scaler leads or replicas in two namespaces share the address.
func (s *Set) DataNamespaceOf(addr netip.Addr) (namespace string, ok bool) {
	found := false
	for _, n := range s.ownersOf(addr) {
		if !n.trusted {
			continue
		}
		candidate := n.namespace
		if candidate == n.systemNamespace || n.crossNamespace {
			candidate = ""
		}
		if candidate != "" && n.systemNamespace == "" || found && candidate != namespace {
			return "", false
		}
		namespace, found = candidate, true
	}
	return namespace, true
}

// ResolveDataNamespace converts a namespace name given by a caller to the form that DataNamespaceOf returns.
// ok is false until a record has revealed the namespace of SlimFaas.
func (s *Set) ResolveDataNamespace(name string) (namespace string, ok bool) {
	if _, own := s.systemNamespaces.Load(name); own {
		return "", true
	}
	for range s.systemNamespaces.Range {
		return name, true
	}
	return "", false
}
