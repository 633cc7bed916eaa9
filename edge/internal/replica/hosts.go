package replica

import (
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/function"
)

// NoFunction stands for the owner of a path that no function has claimed, under a host name that functions use. It
// is not a valid function name, so such a request gets 404 and does not reach the edge's own routes.
const NoFunction = "/"

// FunctionNameForHost returns the name of the function that owns a raw request path under a host name, or NoFunction.
// It returns false if no function uses the host name. A port in host is ignored.
func (s *Set) FunctionNameForHost(host, path string) (name string, ok bool) {
	loadTable := s.hostIndex.Load()
	if loadTable == nil {
		return "", false
	}
	hosts := (*loadTable)()
	if hosts == nil {
		return "", false
	}
	host = function.NormalizeHost(host)
	var claimant *Function // has paths under a more specific pattern
	for routes := range hosts.matching(host) {
		// Functions under one host name share an origin in browsers, so they must be in one namespace.
		if claimant != nil && claimant.Record().GetNamespace() != routes[0].function.Record().GetNamespace() {
			break
		}
		if routes[0].prefix == "" { // one function has the whole host
			return routes[0].function.name, true
		}
		normalizedPath := function.NormalizePath(path)
		for _, r := range routes {
			if function.HasPathPrefix(normalizedPath, r.prefix) {
				return r.function.name, true
			}
		}
		claimant = routes[0].function
	}
	if claimant == nil {
		return "", false
	}
	return NoFunction, true
}

// IsAloneUnderHost reports whether requests for a host name reach f, and no other function whatever their path.
func (f *Function) IsAloneUnderHost(host string) bool {
	loadTable := f.set.hostIndex.Load()
	if loadTable == nil || (*loadTable)() == nil {
		return false
	}
	isReached := false
	for routes := range (*loadTable)().matching(function.NormalizeHost(host)) {
		if slices.ContainsFunc(routes, func(r hostRoute) bool { return r.function != f }) {
			return false
		}
		isReached = true
		if routes[len(routes)-1].prefix == "" { // no path is left for a wildcard
			break
		}
	}
	return isReached
}

// hostTable maps host names to their routes, longest prefix first. Wildcards are keyed by what follows the star, such
// as ".example.com".
type hostTable struct{ exact, wildcard map[string][]hostRoute }

// hostRoute sends the paths under a normalized prefix to a function. The empty prefix matches all paths.
type hostRoute struct {
	prefix   string
	function *Function
}

// matching yields the routes of each pattern that matches host: the exact name, and then wildcards, longest first.
func (h *hostTable) matching(host string) iter.Seq[[]hostRoute] {
	return func(yield func([]hostRoute) bool) {
		if routes := h.exact[host]; routes != nil && !yield(routes) {
			return
		}
		for i := 1; len(h.wildcard) > 0 && i < len(host); i++ {
			if host[i] != '.' {
				continue
			}
			if routes := h.wildcard[host[i:]]; routes != nil && !yield(routes) {
				return
			}
		}
	}
}

// invalidateHostIndex makes the next lookup rebuild the index. Building lazily avoids a rebuild per record
// when thousands arrive at once.
func (s *Set) invalidateHostIndex() {
	loadTable := sync.OnceValue(s.buildHostTable)
	s.hostIndex.Store(&loadTable)
}

// buildHostTable indexes the host names. If two functions claim the same name and path, the first by name wins.
func (s *Set) buildHostTable() *hostTable {
	table := &hostTable{exact: map[string][]hostRoute{}, wildcard: map[string][]hostRoute{}}
	for _, f := range s.All() {
		for _, entry := range f.Spec().HostEntries() {
			host, prefix := entry.Host, entry.Path
			routesByHost := table.exact
			if suffix, isWildcard := strings.CutPrefix(host, "*"); isWildcard {
				routesByHost = table.wildcard
				host = suffix
			}
			// Descending order puts each prefix before the shorter ones that it starts with.
			i, taken := slices.BinarySearchFunc(routesByHost[host], prefix, func(r hostRoute, prefix string) int {
				return strings.Compare(prefix, r.prefix)
			})
			if !taken {
				routesByHost[host] = slices.Insert(routesByHost[host], i, hostRoute{prefix, f})
			}
		}
	}
	if len(table.exact)+len(table.wildcard) == 0 {
		return nil
	}
	return table
}
