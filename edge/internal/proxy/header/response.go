package header

import (
	"slices"
	"strings"
)

// LocationRewriter translates the URLs and paths in a function's response header (redirects and cookies) into
// those under which the caller reaches the function.
type LocationRewriter struct {
	// ReplicaAddr is the address (host:port) of the replica that responded.
	ReplicaAddr string
	// Host is the host that the caller requested.
	Host string
	// ProxyPrefix is the path under which a proxy in front exposes this edge, if any.
	ProxyPrefix string
	// Prefix is the path prefix that the edge strips before forwarding. It is empty if the function is called
	// by its own host name or receives full paths (SlimFaas/KeepPrefix).
	Prefix string
	// SharedOrigin is set if the function is called under a path, and so shares its origin with other
	// functions.
	SharedOrigin bool
	// FixPaths (SlimFaas/FixPaths) adds the prefix to paths, for a function that assumes it is served at the
	// root.
	FixPaths bool
}

// affectsWholeOrigin reports whether a response field applies to the entire origin: service worker scope,
// clearing of cookies and storage, HSTS, alternative servers, and network reporting.
func affectsWholeOrigin(name string) bool {
	switch name {
	case "Service-Worker-Allowed", "Clear-Site-Data", "Strict-Transport-Security", "Alt-Svc", "Nel", "Report-To":
		return true
	}
	return false
}

// Rewrite modifies a response header in place:
//   - A URL with the replica's own address, which callers cannot reach, becomes a path, as in nginx.
//   - With FixPaths, the paths of redirects and cookies get the prefix.
//   - On a shared origin, fields that would affect the other functions are removed.
func (r *LocationRewriter) Rewrite(respHeader Header) {
	for name, values := range respHeader { // cheaper than a lookup per name, as headers are small
		switch {
		case r.SharedOrigin && affectsWholeOrigin(name):
			delete(respHeader, name)
		case name == "Location" && len(values) == 1:
			if location, changed := r.rewriteURL(values[0]); changed {
				respHeader[name] = []string{location}
			}
		case name == "Refresh" && len(values) == 1:
			if delayPart, location, ok := cutFold(values[0], "url="); ok {
				if location, changed := r.rewriteURL(location); changed {
					respHeader[name] = []string{delayPart + "url=" + location}
				}
			}
		case name == "Set-Cookie" && r.FixPaths && r.Prefix != "":
			cookies := slices.Clone(values)
			for i := range cookies {
				cookies[i] = r.rewriteCookie(cookies[i])
			}
			respHeader[name] = cookies
		}
	}
}

// rewriteURL rewrites one URL reference and reports whether it changed.
func (r *LocationRewriter) rewriteURL(location string) (rewritten string, changed bool) {
	authority, path := splitAuthority(location)
	switch {
	case authority != "" && strings.EqualFold(authority, r.ReplicaAddr):
		return r.externalPath(path), true
	case !r.FixPaths || r.Prefix == "" || !strings.HasPrefix(path, "/") || hasPathPrefix(path, r.ProxyPrefix+r.Prefix):
		return location, false
	case authority == "":
		return r.externalPath(path), true
	case strings.EqualFold(authority, r.Host):
		return location[:len(location)-len(path)] + r.externalPath(path), true
	}
	return location, false
}

// externalPath converts a path of the function into the path that the caller must use.
func (r *LocationRewriter) externalPath(path string) string {
	if path == "" || path[0] != '/' {
		path = "/" + path
	}
	if prefix := r.ProxyPrefix + r.Prefix; !hasPathPrefix(path, prefix) {
		path = prefix + path
	}
	if strings.HasPrefix(path, "//") { // would be parsed as a host
		path = "/" + strings.TrimLeft(path, "/")
	}
	return path
}

// hasPathPrefix reports whether path is at or below prefix. An empty prefix matches every path.
func hasPathPrefix(path, prefix string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	return ok && (rest == "" || prefix == "" || strings.IndexByte("/?#", rest[0]) >= 0)
}

// splitAuthority splits a URL reference into its authority, which is empty for a bare path, and the
// remainder.
func splitAuthority(location string) (authority, path string) {
	scheme, rest, ok := strings.Cut(location, "://")
	if !ok || (!strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https")) {
		if after, isSchemeRelative := strings.CutPrefix(location, "//"); isSchemeRelative {
			rest = after
		} else {
			return "", location
		}
	}
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		return rest, ""
	}
	return rest[:end], rest[end:]
}

// rewriteCookie adds the prefix to a cookie's Path. A cookie without a Path defaults to that of the request,
// which is already correct. __Host- cookies are left alone, because browsers reject them unless their Path is
// / (RFC 6265bis).
func (r *LocationRewriter) rewriteCookie(cookie string) string {
	const hostPrefix = "__Host-"
	if len(cookie) > len(hostPrefix) && strings.EqualFold(cookie[:len(hostPrefix)], hostPrefix) {
		return cookie
	}
	attributes := strings.Split(cookie, ";")
	for i, attribute := range attributes[1:] {
		name, path, _ := strings.Cut(attribute, "=")
		path = strings.TrimSpace(path)
		prefix := r.ProxyPrefix + r.Prefix
		if !strings.EqualFold(strings.TrimSpace(name), "path") || !strings.HasPrefix(path, "/") ||
			hasPathPrefix(path, prefix) {
			continue
		}
		// Drop the trailing slash so that the cookie also matches /function/NAME itself.
		attributes[i+1] = " Path=" + strings.TrimSuffix(prefix+path, "/")
	}
	return strings.Join(attributes, ";")
}

// cutFold is strings.Cut without regard to case.
func cutFold(s, sep string) (before, after string, found bool) {
	for i := 0; i+len(sep) <= len(s); i++ {
		if strings.EqualFold(s[i:i+len(sep)], sep) {
			return s[:i], s[i+len(sep):], true
		}
	}
	return s, "", false
}
