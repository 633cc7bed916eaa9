package storedrequest

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDisplayedLocationBytes limits the length of a redirect's location in reports, in bytes.
const maxDisplayedLocationBytes = 100

// redirect is the location of a 3xx response, resolved against the URL that the function saw.
type redirect struct {
	*url.URL
	isSameFunction bool // the location points to the function itself
	isReplica      bool // its host is the replica's address
}

// parseRedirect returns the location of a 3xx response. ok is false if it is missing or invalid.
func (o *outboundRequest) parseRedirect(resp *http.Response) (location redirect, ok bool) {
	locationHeader := resp.Header.Get("Location")
	if locationHeader == "" {
		return location, false
	}
	path, _, _ := strings.Cut(o.path, "?")
	requestURL, err := url.ParseRequestURI(path)
	if err != nil {
		requestURL = &url.URL{Path: "/"}
	}
	requestURL.Scheme = "http"
	requestURL.Host = o.host
	location.URL, err = requestURL.Parse(locationHeader)
	if err != nil {
		return location, false
	}
	for _, host := range []string{o.host, o.locationRewriter.ReplicaAddr, o.locationRewriter.Host, o.forwardedHost} {
		location.isSameFunction = location.isSameFunction ||
			(host != "" && strings.EqualFold(trimDefaultPort(location.Host), trimDefaultPort(host)))
	}
	location.isSameFunction = location.isSameFunction && (location.Scheme == "http" || location.Scheme == "https")
	location.isReplica = trimDefaultPort(location.Host) == trimDefaultPort(o.locationRewriter.ReplicaAddr)
	return location, true
}

// trimDefaultPort removes the port 80 or 443 from host.
func trimDefaultPort(host string) string {
	return strings.TrimSuffix(strings.TrimSuffix(host, ":80"), ":443")
}

// String returns the location for display. It omits the query, which may contain secrets, and the replica's address.
// The path stands alone only if the scheme and the host are those of the request.
func (r redirect) String() string {
	text := r.EscapedPath()
	switch {
	case r.isSameFunction && r.Scheme == "http":
	case r.isSameFunction && r.isReplica:
		text = "https://…" + text
	default:
		text = r.Scheme + "://" + r.Host + text
	}
	return strings.ToValidUTF8(truncate.Bytes(text, maxDisplayedLocationBytes), "?")
}

// redirectAsksForResend reports whether a redirect asks for the same request at another location. 303, and in practice
// 302 after a POST, mean that the work is done and point to its result (RFC 9110, 15.4).
func redirectAsksForResend(status int, method string) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return true
	case http.StatusFound:
		return method == http.MethodGet || method == http.MethodHead
	}
	return false
}

// followSlashRedirect returns the request to send next if the redirect only adds or removes a trailing slash.
// Otherwise it returns nil. It never follows a second redirect, nor a redirect from a public path to a
// private path, for which the caller was not authorized.
func (o *outboundRequest) followSlashRedirect(
	location redirect, status int, spec *function.Specification, stored *wire.StoredRequest,
) *outboundRequest {
	if !redirectAsksForResend(status, stored.GetMethod()) || o.followedRedirect || !location.isSameFunction {
		return nil
	}
	path, hasEmptyQuery := strings.CutSuffix(o.path, "?") // an empty query is preserved
	path = toggleTrailingSlash(path)
	redirectPath := location.EscapedPath()
	if path == "" || !equalUnescaped(location.RawQuery, stored.GetQuery(), url.QueryUnescape) ||
		(!equalUnescaped(redirectPath, path, url.PathUnescape) &&
			!equalUnescaped(redirectPath, strings.TrimSuffix(o.forwardedPrefix, "/")+path, url.PathUnescape)) {
		return nil
	}
	originalPath, _ := strings.CutSuffix(stored.GetPath(), "?")
	if spec.PathVisibility(originalPath) == function.Public &&
		spec.PathVisibility(toggleTrailingSlash(originalPath)) != function.Public {
		return nil
	}
	next := *o
	next.path = path
	next.followedRedirect = true
	if hasEmptyQuery {
		next.path += "?"
	}
	return &next
}

// toggleTrailingSlash removes the trailing slash of path, or adds one if there is none.
func toggleTrailingSlash(path string) string {
	if trimmed, hadSlash := strings.CutSuffix(path, "/"); hadSlash {
		return trimmed
	}
	return path + "/"
}

// equalUnescaped reports whether a and b are equal apart from their escaping.
func equalUnescaped(a, b string, unescape func(string) (string, error)) bool {
	if a == b {
		return true
	}
	unescapedA, errA := unescape(a)
	unescapedB, errB := unescape(b)
	return errA == nil && errB == nil && unescapedA == unescapedB
}
