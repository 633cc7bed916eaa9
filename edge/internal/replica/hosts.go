package replica

import (
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/function"
)

// FunctionNameForHost returns the name of the function that owns a host name. A port in host is ignored.
func (s *Set) FunctionNameForHost(host string) (name string, ok bool) {
	loadTable := s.hostIndex.Load()
	if loadTable == nil {
		return "", false
	}
	hosts := (*loadTable)()
	if hosts == nil {
		return "", false
	}
	return hosts.find(function.NormalizeHost(host))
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
	loadTable := sync.OnceValue(s.buildHostTable)
	s.hostIndex.Store(&loadTable)
}

// buildHostTable indexes the host names. If two functions claim the same one, the first by name wins.
func (s *Set) buildHostTable() *hostTable {
	table := &hostTable{exact: map[string]string{}, wildcard: map[string]string{}}
	for _, f := range s.All() {
		for _, host := range f.Spec().Hosts {
			functionByHost := table.exact
			if suffix, isWildcard := strings.CutPrefix(host, "*"); isWildcard {
				functionByHost, host = table.wildcard, suffix
			}
			if _, taken := functionByHost[host]; !taken {
				functionByHost[host] = f.name
			}
		}
	}
	if len(table.exact)+len(table.wildcard) == 0 {
		return nil
	}
	return table
}
