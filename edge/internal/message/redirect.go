package message

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxPlace is how much of the place that a redirect names is told, in bytes.
const maxPlace = 100

// redirect is the place that an answer sends its caller to, as the function sees it.
type redirect struct {
	*url.URL
	own bool // the place is the function itself
}

// redirected reads the place from a 3xx answer. ok is false where there is none that can be read.
func (s *sight) redirected(answer *http.Response) (to redirect, ok bool) {
	place := answer.Header.Get("Location")
	if place == "" {
		return to, false
	}
	path, _, _ := strings.Cut(s.path, "?")
	asked, err := url.ParseRequestURI(path)
	if err != nil {
		asked = &url.URL{Path: "/"}
	}
	asked.Scheme, asked.Host = "http", s.host
	if to.URL, err = asked.Parse(place); err != nil {
		return to, false
	}
	for _, host := range []string{s.host, s.place.Replica, s.place.Host, s.toldHost} {
		to.own = to.own || host != "" && strings.EqualFold(withoutPort(to.Host), withoutPort(host))
	}
	to.own = to.own && (to.Scheme == "http" || to.Scheme == "https")
	return to, true
}

// withoutPort leaves out a port that nobody needs to name.
func withoutPort(host string) string {
	return strings.TrimSuffix(strings.TrimSuffix(host, ":80"), ":443")
}

// String is the place for people. The query may hold secrets, so it is left out.
func (r redirect) String() string {
	place := r.EscapedPath()
	if !r.own {
		place = r.Scheme + "://" + r.Host + place
	}
	if len(place) > maxPlace {
		place = place[:maxPlace] + "…"
	}
	return strings.ToValidUTF8(place, "?")
}

// mayRepeat reports whether a redirect asks for the same request at another place. 303, and in practice 302 after
// a POST, mean that the work is done and point to its result (RFC 9110, 15.4).
func mayRepeat(status int, method string) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return true
	case http.StatusFound:
		return method == http.MethodGet || method == http.MethodHead
	}
	return false
}

// slashed returns the sight of the same request with a slash more or less at the end of its path, if that is all that
// the redirect asks for, and else nil. It is not followed twice, nor from a public path to a private one, whose rule
// was not asked.
func (s *sight) slashed(to redirect, status int, spec *function.Specification, stored *wire.StoredRequest) *sight {
	if !mayRepeat(status, stored.GetMethod()) || s.followed || !to.own {
		return nil
	}
	path, empty := strings.CutSuffix(s.path, "?") // an empty query, which is sent again
	path = otherSlash(path)
	asked := to.EscapedPath()
	if path == "" || !same(to.RawQuery, stored.GetQuery(), url.QueryUnescape) ||
		!same(asked, path, url.PathUnescape) && !same(asked, strings.TrimSuffix(s.told, "/")+path, url.PathUnescape) {
		return nil
	}
	before, _ := strings.CutSuffix(stored.GetPath(), "?")
	if spec.PathVisibility(before) == function.Public && spec.PathVisibility(otherSlash(before)) != function.Public {
		return nil
	}
	next := *s
	next.path, next.followed = path, true
	if empty {
		next.path += "?"
	}
	return &next
}

// otherSlash takes the slash at the end of a path away, or adds one.
func otherSlash(path string) string {
	if without, had := strings.CutSuffix(path, "/"); had {
		return without
	}
	return path + "/"
}

// same compares two texts that may be escaped in different ways.
func same(a, b string, unescape func(string) (string, error)) bool {
	if a == b {
		return true
	}
	plainA, errA := unescape(a)
	plainB, errB := unescape(b)
	return errA == nil && errB == nil && plainA == plainB
}
