package replica

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// IsVacantHost reports whether a raw request path under a host name belongs to an entry of SlimFaas/Host that waits for
// the return of its owner.
func (s *Set) IsVacantHost(host, path string) bool {
	entries := s.vacantHosts.Load()
	if entries == nil {
		return false
	}
	host, path = function.NormalizeHost(host), function.NormalizePath(path)
	return slices.ContainsFunc(*entries, func(entry string) bool {
		pattern, prefix, _ := strings.Cut(entry, "/")
		matchesHost := pattern == host || function.WildcardMatchesHost(pattern, host)
		return matchesHost && (prefix == "" || function.HasPathPrefix(path, prefix))
	})
}

// HasLeftVacantHost reports whether a host name of the removed function waits for its return.
func (f *Function) HasLeftVacantHost() bool {
	entries := f.set.vacantHosts.Load()
	return entries != nil && slices.ContainsFunc(f.Spec().HostEntries(), func(entry function.HostPath) bool {
		return slices.Contains(*entries, entry.String())
	})
}
