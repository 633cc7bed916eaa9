package header

import (
	"slices"
	"strings"
)

// Place is where callers find a function. Its answers name places (redirects, cookies) as the function knows them, and
// Correct puts these right for the caller.
type Place struct {
	// Replica is the address (host:port) of the replica that answered.
	Replica string
	// Host is the name by which the caller called.
	Host string
	// Before is the path under which a proxy in front shows this edge; empty: there is none.
	Before string
	// Prefix is the path under which the edge shows the function, which the function does not know. Empty: it is called by a
	// host name of its own, or it is sent whole paths (SlimFaas/KeepPrefix).
	Prefix string
	// Shared says that the function shares its origin with others, for it is called under a path of the edge.
	Shared bool
	// FixPaths is SlimFaas/FixPaths: the function takes itself for the only one on its host.
	FixPaths bool
}

// ofOrigin says whether a field speaks for a whole origin: a service worker for every path, the end of all cookies and stored data, TLS
// from now on, another server in place of this one, and reports to somebody of each request that the browser makes to the origin.
func ofOrigin(name string) bool {
	switch name {
	case "Service-Worker-Allowed", "Clear-Site-Data", "Strict-Transport-Security", "Alt-Svc", "Nel", "Report-To":
		return true
	}
	return false
}

// Correct changes the fields of an answer that name places:
//   - An address of the replica itself, which no caller can reach, becomes a path at the caller's host, as nginx does by
//     default.
//   - With FixPaths, paths of redirects and cookies get the prefix.
//   - Under a prefix, what the function says for its whole origin is left out: the origin has other functions, too.
func (p *Place) Correct(answer Header) {
	for name, values := range answer { // which are few: looking for each name costs more
		switch {
		case p.Shared && ofOrigin(name):
			delete(answer, name)
		case name == "Location" && len(values) == 1:
			if place, changed := p.correct(values[0]); changed {
				answer[name] = []string{place}
			}
		case name == "Refresh" && len(values) == 1:
			if wait, place, ok := cutFold(values[0], "url="); ok {
				if place, changed := p.correct(place); changed {
					answer[name] = []string{wait + "url=" + place}
				}
			}
		case name == "Set-Cookie" && p.FixPaths && p.Prefix != "":
			cookies := slices.Clone(values)
			for i := range cookies {
				cookies[i] = p.cookie(cookies[i])
			}
			answer[name] = cookies
		}
	}
}

// correct one reference. changed: it is not as it was.
func (p *Place) correct(place string) (corrected string, changed bool) {
	authority, path := split(place)
	switch {
	case authority != "" && strings.EqualFold(authority, p.Replica):
		return p.outside(path), true
	case !p.FixPaths || p.Prefix == "" || !strings.HasPrefix(path, "/") || under(path, p.Before+p.Prefix):
		return place, false
	case authority == "":
		return p.outside(path), true
	case strings.EqualFold(authority, p.Host):
		return place[:len(place)-len(path)] + p.outside(path), true
	}
	return place, false
}

// outside is a path of the function as the caller has to write it.
func (p *Place) outside(path string) string {
	if path == "" || path[0] != '/' {
		path = "/" + path
	}
	if place := p.Before + p.Prefix; !under(path, place) {
		path = place + path
	}
	if strings.HasPrefix(path, "//") { // which would name a host
		path = "/" + strings.TrimLeft(path, "/")
	}
	return path
}

// under says whether a path lies at or below a prefix; an empty prefix has every path.
func under(path, prefix string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	return ok && (rest == "" || prefix == "" || strings.IndexByte("/?#", rest[0]) >= 0)
}

// split an absolute reference into authority and the rest. A path alone has no authority.
func split(place string) (authority, path string) {
	scheme, rest, ok := strings.Cut(place, "://")
	if !ok || !strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https") {
		if behind, relative := strings.CutPrefix(place, "//"); relative {
			rest = behind
		} else {
			return "", place
		}
	}
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		return rest, ""
	}
	return rest[:end], rest[end:]
}

// cookie gives the cookie's Path the prefix. One without a Path has that of its request, which is right already. Browsers refuse a cookie
// whose name begins with __Host- and whose Path is not / (RFC 6265bis, "The __Host- Prefix").
func (p *Place) cookie(cookie string) string {
	const bound = "__Host-"
	if len(cookie) > len(bound) && strings.EqualFold(cookie[:len(bound)], bound) {
		return cookie
	}
	attributes := strings.Split(cookie, ";")
	for i, attribute := range attributes[1:] {
		name, path, _ := strings.Cut(attribute, "=")
		path = strings.TrimSpace(path)
		place := p.Before + p.Prefix
		if !strings.EqualFold(strings.TrimSpace(name), "path") || !strings.HasPrefix(path, "/") || under(path, place) {
			continue
		}
		// Without a slash at its end, the path of the whole function has /function/NAME itself, too.
		attributes[i+1] = " Path=" + strings.TrimSuffix(place+path, "/")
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
