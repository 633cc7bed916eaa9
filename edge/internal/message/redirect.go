package message

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxRedirectDisplay limits the length of a redirect's location in reports, in bytes.
const maxRedirectDisplay = 100

// redirect is the location of a 3xx response, resolved against the URL that the function saw.
type redirect struct {
	*url.URL
	sameFunction bool // the location points to the function itself
}

// parseRedirect returns the location of a 3xx response. ok is false if it is missing or invalid.
func (v *requestView) parseRedirect(resp *http.Response) (to redirect, ok bool) {
	location := resp.Header.Get("Location")
	if location == "" {
		return to, false
	}
	path, _, _ := strings.Cut(v.path, "?")
	requestURL, err := url.ParseRequestURI(path)
	if err != nil {
		requestURL = &url.URL{Path: "/"}
	}
	requestURL.Scheme, requestURL.Host = "http", v.host
	to.URL, err = requestURL.Parse(location)
	if err != nil {
		return to, false
	}
	for _, host := range []string{v.host, v.rewriter.Replica, v.rewriter.Host, v.forwardedHost} {
		to.sameFunction = to.sameFunction || host != "" && strings.EqualFold(trimDefaultPort(to.Host), trimDefaultPort(host))
	}
	to.sameFunction = to.sameFunction && (to.Scheme == "http" || to.Scheme == "https")
	return to, true
}

// trimDefaultPort removes the port 80 or 443 from host.
func trimDefaultPort(host string) string {
	return strings.TrimSuffix(strings.TrimSuffix(host, ":80"), ":443")
}

// String returns the location for display. It omits the query, which may contain secrets.
func (r redirect) String() string {
	location := r.EscapedPath()
	if !r.sameFunction {
		location = r.Scheme + "://" + r.Host + location
	}
	if len(location) > maxRedirectDisplay {
		location = location[:maxRedirectDisplay] + "…"
	}
	return strings.ToValidUTF8(location, "?")
}

// mayRepeat reports whether a redirect asks for the same request at another location. 303, and in practice
// 302 after a POST, mean that the work is done and point to its result (RFC 9110, 15.4).
func mayRepeat(status int, method string) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return true
	case http.StatusFound:
		return method == http.MethodGet || method == http.MethodHead
	}
	return false
}

// followSlashRedirect returns the view for repeating the request, if the redirect only adds or removes a
// trailing slash. Otherwise it returns nil. It never follows a second redirect, nor one from a public path to
// a private one, for which the caller was not authorized.
func (v *requestView) followSlashRedirect(
	to redirect, status int, spec *function.Specification, stored *wire.StoredRequest,
) *requestView {
	if !mayRepeat(status, stored.GetMethod()) || v.followedRedirect || !to.sameFunction {
		return nil
	}
	path, emptyQuery := strings.CutSuffix(v.path, "?") // an empty query is preserved
	path = toggleTrailingSlash(path)
	redirectPath := to.EscapedPath()
	if path == "" || !equalUnescaped(to.RawQuery, stored.GetQuery(), url.QueryUnescape) ||
		!equalUnescaped(redirectPath, path, url.PathUnescape) &&
			!equalUnescaped(redirectPath, strings.TrimSuffix(v.forwardedPrefix, "/")+path, url.PathUnescape) {
		return nil
	}
	originalPath, _ := strings.CutSuffix(stored.GetPath(), "?")
	if spec.PathVisibility(originalPath) == function.Public &&
		spec.PathVisibility(toggleTrailingSlash(originalPath)) != function.Public {
		return nil
	}
	next := *v
	next.path, next.followedRedirect = path, true
	if emptyQuery {
		next.path += "?"
	}
	return &next
}

// toggleTrailingSlash removes the trailing slash of path, or adds one if there is none.
func toggleTrailingSlash(path string) string {
	if without, had := strings.CutSuffix(path, "/"); had {
		return without
	}
	return path + "/"
}

// equalUnescaped reports whether a and b are equal apart from their escaping.
func equalUnescaped(a, b string, unescape func(string) (string, error)) bool {
	if a == b {
		return true
	}
	plainA, errA := unescape(a)
	plainB, errB := unescape(b)
	return errA == nil && errB == nil && plainA == plainB
}
