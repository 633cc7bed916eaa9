package function

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// NormalizeHost normalizes a Host header for comparison: it removes the port and a trailing dot, and converts to
// lower case.
func NormalizeHost(host string) string {
	if !strings.HasSuffix(host, "]") {
		host, _, _ = strings.CutLast(host, ":")
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// ParseOwnHost parses one name of EDGE_OWN_HOSTS or SlimFaas/OwnHosts. Both list host names of the edge itself, as
// opposed to names that belong to a function. Wildcards are not valid there.
func ParseOwnHost(text string) (host string, ok bool) {
	host, ok = userinput.Host(text)
	return host, ok && !strings.HasPrefix(host, "*")
}

// HostPath is a path prefix under a host name, as in shop.example.com/api.
type HostPath struct {
	Host string `json:"Host"` // in lower case; may be a wildcard
	Path string `json:"Path"` // normalized with NormalizePath, without a trailing slash, as in "api/v1"
}

// String formats the entry as in SlimFaas/Host.
func (h HostPath) String() string {
	if h.Path == "" {
		return h.Host
	}
	return h.Host + "/" + h.Path
}

// parseHostPath parses an entry of SlimFaas/Host. The path is empty if the entry claims the whole host. A path is
// valid only after a bare host name, so that a pasted URL with a scheme or a port claims nothing.
func parseHostPath(item string) (HostPath, bool) {
	if host, ok := userinput.Host(item); ok {
		return HostPath{Host: host}, true
	}
	hostText, path, _ := strings.Cut(userinput.Unquote(item), "/")
	host, ok := userinput.Host(hostText)
	ok = ok && !strings.Contains(hostText, ":")
	// A path that is a pattern, or that servers read in different ways, must not claim more than it seems to.
	path = strings.TrimSuffix(path, "/")
	for segment := range strings.SplitSeq(path, "/") {
		ok = ok && strings.Trim(segment, ".") != "" && !strings.ContainsAny(segment, "%;") && isLiteralSegment(segment)
	}
	return HostPath{Host: host, Path: NormalizePath(path)}, ok
}

// OwnsHost reports whether a Host header matches one of the function's own host names, which are listed in
// SlimFaas/Host with or without a path. Despite the similar name, it does not consult SlimFaas/OwnHosts.
func (s *Specification) OwnsHost(host string) bool {
	if len(s.Hosts) == 0 && len(s.HostPaths) == 0 {
		return false
	}
	host = NormalizeHost(host)
	matches := func(pattern string) bool { return pattern == host || WildcardMatchesHost(pattern, host) }
	return slices.ContainsFunc(s.Hosts, matches) ||
		slices.ContainsFunc(s.HostPaths, func(entry HostPath) bool { return matches(entry.Host) })
}

// WildcardMatchesHost reports whether a wildcard such as *.example.com matches host, which may itself be a wildcard.
// The star stands for one or more labels.
func WildcardMatchesHost(wildcard, host string) bool {
	suffix, isWildcard := strings.CutPrefix(wildcard, "*")
	return isWildcard && len(host) > len(suffix) && strings.HasSuffix(host, suffix)
}

// StatusAccepted is the default response status for an accepted async call.
const StatusAccepted = 202

// AsyncStatus decides whether a request to one of the function's hosts becomes an async call, that is, is
// queued and acknowledged at once. If SlimFaas/AsyncPaths says so, it returns the HTTP status of the
// acknowledgment, and otherwise 0. path is the raw request path, without the query.
//
// GET, HEAD and OPTIONS are never async, because webhook senders use them to verify an address and need the
// function's response. For senders that verify with POST, SlimFaas/AsyncExcept lists exceptions.
func (s *Specification) AsyncStatus(method, path, query string, header map[string][]string) int {
	if len(s.AsyncPaths) == 0 || method == "GET" || method == "HEAD" || method == "OPTIONS" {
		return 0
	}
	path = NormalizePath(path)
	i := slices.IndexFunc(s.AsyncPaths, func(prefix string) bool { return isUnderPath(path, prefix) })
	if i < 0 || slices.ContainsFunc(s.AsyncExcept, func(f RequestFilter) bool { return f.matches(path, query, header) }) {
		return 0
	}
	if status := s.AsyncStatuses[s.AsyncPaths[i]]; status != 0 {
		return status
	}
	return StatusAccepted
}

// matches reports whether a request matches the filter, ignoring case. path must be normalized.
func (f *RequestFilter) matches(path, query string, header map[string][]string) bool {
	if !isUnderPath(path, f.Path) {
		return false
	}
	key, valuesByName := f.Header, header
	if f.Query != "" {
		key = f.Query
		valuesByName, _ = url.ParseQuery(query) // on error, use the part that was parsed
	}
	if key == "" {
		return true
	}
	valueMatches := func(value string) bool { return f.Value == "" || strings.EqualFold(value, f.Value) }
	for name, values := range valuesByName {
		if strings.EqualFold(name, key) && slices.ContainsFunc(values, valueMatches) {
			return true
		}
	}
	return false
}

// isUnderPath reports whether path equals prefix or lies below it. Both must be normalized. An empty prefix
// matches every path.
func isUnderPath(path, prefix string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	return ok && (prefix == "" || rest == "" || rest[0] == '/' || strings.HasSuffix(prefix, "/"))
}

// IsReservedHost reports whether a name normalized by NormalizeHost can never belong to a function: an IP
// address, a single label, or a cluster-internal name. Such names address the edge itself or a Kubernetes
// Service.
func IsReservedHost(name string) bool {
	if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil {
		return true
	}
	return !strings.Contains(name, ".") || strings.HasSuffix(name, ".svc") || strings.Contains(name, ".svc.") ||
		strings.HasSuffix(name, ".cluster.local")
}
