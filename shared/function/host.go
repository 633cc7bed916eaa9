package function

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// HostName is the name in a Host header as names are compared: without port and final dot, in lower case.
func HostName(host string) string {
	if colon := strings.LastIndexByte(host, ':'); colon >= 0 && !strings.HasSuffix(host, "]") {
		host = host[:colon]
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// ParseOwnHost parses one name of EDGE_OWN_HOSTS or SlimFaas/OwnHosts. Wildcards are not valid there.
func ParseOwnHost(text string) (host string, ok bool) {
	host, ok = typed.Host(text)
	return host, ok && !strings.HasPrefix(host, "*")
}

// OwnsHost says whether a Host header names one of the function's own hosts (SlimFaas/Host).
func (s *Specification) OwnsHost(host string) bool {
	if len(s.Hosts) == 0 {
		return false
	}
	host = HostName(host)
	return slices.ContainsFunc(s.Hosts, func(own string) bool { return own == host || HostCovers(own, host) })
}

// HostCovers says whether a host with a wildcard, such as *.example.com, has a name below it, or another wildcard.
// The star stands for one or more labels.
func HostCovers(wildcard, host string) bool {
	suffix, star := strings.CutPrefix(wildcard, "*")
	return star && len(host) > len(suffix) && strings.HasSuffix(host, suffix)
}

// StatusAccepted is what the caller of an async call reads, unless the function says otherwise.
const StatusAccepted = 202

// AsyncStatus says what a request by a host name of the function's own reads because it is an async call
// (SlimFaas/AsyncPaths); 0: it is none. path is given as for NormalizePath. GET, HEAD and OPTIONS never are: senders
// of webhooks verify an address by them, and wait for the answer. Those that verify it by POST are in
// SlimFaas/AsyncExcept.
func (s *Specification) AsyncStatus(method, path, query string, header map[string][]string) int {
	if len(s.AsyncPaths) == 0 || method == "GET" || method == "HEAD" || method == "OPTIONS" {
		return 0
	}
	path = NormalizePath(path)
	i := slices.IndexFunc(s.AsyncPaths, func(start string) bool { return below(path, start) })
	if i < 0 || slices.ContainsFunc(s.AsyncExcept, func(f RequestFilter) bool { return f.fits(path, query, header) }) {
		return 0
	}
	if status := s.AsyncStatuses[s.AsyncPaths[i]]; status != 0 {
		return status
	}
	return StatusAccepted
}

// fits says whether a request is one of those that the filter picks. path is normalised. Capitals make no difference.
func (f *RequestFilter) fits(path, query string, header map[string][]string) bool {
	if !below(path, f.Path) {
		return false
	}
	named, all := f.Header, header
	if f.Query != "" {
		named = f.Query
		all, _ = url.ParseQuery(query) // what can be read of it
	}
	if named == "" {
		return true
	}
	wanted := func(value string) bool { return f.Value == "" || strings.EqualFold(value, f.Value) }
	for name, values := range all {
		if strings.EqualFold(name, named) && slices.ContainsFunc(values, wanted) {
			return true
		}
	}
	return false
}

// below says whether a path is place, or lies below it. Both are normalised; an empty place has every path.
func below(path, place string) bool {
	rest, ok := strings.CutPrefix(path, place)
	return ok && (place == "" || rest == "" || rest[0] == '/' || strings.HasSuffix(place, "/"))
}

// ReservedHost says whether a name, as HostName gives it, can never be a function's own: an address, a single label, or a name in a
// cluster. Requests by such a name are for the edge itself, or for somebody's Service.
func ReservedHost(name string) bool {
	if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil {
		return true
	}
	return !strings.Contains(name, ".") || strings.HasSuffix(name, ".svc") || strings.Contains(name, ".svc.") ||
		strings.HasSuffix(name, ".cluster.local")
}
