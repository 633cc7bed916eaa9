package replica

import (
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/function"
)

// ByHost returns the name of the function that owns a host name. A port in host is ignored.
func (s *Set) ByHost(host string) (name string, ok bool) {
	index := s.hostIndex.Load()
	if index == nil {
		return "", false
	}
	hosts := (*index)()
	if hosts == nil {
		return "", false
	}
	return hosts.find(function.HostName(host))
}

// hostTable maps host names to function names. Wildcards are keyed by what follows the star, such as
// ".example.com".
type hostTable struct{ exact, wildcard map[string]string }

// find returns the function for host, preferring an exact match and then the longest wildcard.
func (h *hostTable) find(host string) (name string, ok bool) {
	name, ok = h.exact[host]
	for i := 1; len(h.wildcard) > 0 && !ok && i < len(host); i++ {
		if host[i] == '.' {
			name, ok = h.wildcard[host[i:]]
		}
	}
	return name, ok
}

// invalidateHostIndex makes the next lookup rebuild the index. Building lazily avoids a rebuild per record
// when thousands arrive at once.
func (s *Set) invalidateHostIndex() {
	index := sync.OnceValue(s.buildHostTable)
	s.hostIndex.Store(&index)
}

// buildHostTable indexes the host names. If two functions claim the same one, the first by name wins.
func (s *Set) buildHostTable() *hostTable {
	all := &hostTable{exact: map[string]string{}, wildcard: map[string]string{}}
	for _, f := range s.All() {
		for _, host := range f.Spec().Hosts {
			names := all.exact
			if suffix, star := strings.CutPrefix(host, "*"); star {
				names, host = all.wildcard, suffix
			}
			if _, taken := names[host]; !taken {
				names[host] = f.name
			}
		}
	}
	if len(all.exact)+len(all.wildcard) == 0 {
		return nil
	}
	return all
}
