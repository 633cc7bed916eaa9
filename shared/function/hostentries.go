package function

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// HostEntries returns all entries of SlimFaas/Host: Hosts, with an empty path, followed by HostPaths.
func (s *Specification) HostEntries() []HostPath {
	var entries []HostPath
	for _, host := range s.Hosts {
		entries = append(entries, HostPath{Host: host})
	}
	return append(entries, s.HostPaths...)
}

// PrimaryHost returns the Host for the requests that SlimFaas makes by itself: the first of HostEntries that is neither
// a wildcard nor AddedHost. It is empty if there is none.
func (s *Specification) PrimaryHost() string {
	for _, entry := range s.HostEntries() {
		if !strings.HasPrefix(entry.Host, "*") && entry.String() != s.AddedHost {
			return entry.Host
		}
	}
	return ""
}

// SetAddedHost records which entry of the function's SlimFaas/Host a local stack has added. It does nothing if host is
// empty.
func (s *Specification) SetAddedHost(host string, annotations map[string]string) {
	if host != "" {
		s.AddedHost = host
		s.HasOwnHost = len(userinput.SplitList(annotations[AnnotationHost], nil)) > 1
	}
}

// SetHostEntries is the inverse of HostEntries: it replaces Hosts and HostPaths.
func (s *Specification) SetHostEntries(entries []HostPath) {
	s.Hosts = nil
	s.HostPaths = nil
	for _, entry := range entries {
		if entry.Path == "" {
			s.Hosts = append(s.Hosts, entry.Host)
		} else {
			s.HostPaths = append(s.HostPaths, entry)
		}
	}
}

// HasPathPrefix reports whether path starts with the whole segments of prefix. Both must be normalized with
// NormalizePath. An empty prefix matches every path.
func HasPathPrefix(path, prefix string) bool { return isUnderPath(path, prefix) }
