package validate

import (
	"slices"
	"strings"
)

// Cors is who may read answers from a browser. The zero Cors allows nobody.
type Cors struct {
	any     bool
	origins []string
}

// NewCors reads `*` or a comma list of origins. The original did not trim the items; a blank helps nobody, so we do.
func NewCors(allow string) Cors {
	if strings.TrimSpace(allow) == "*" {
		return Cors{any: true}
	}
	var c Cors
	for o := range strings.SplitSeq(allow, ",") {
		o = strings.TrimSpace(o)
		if o != "" {
			c.origins = append(c.origins, strings.TrimSuffix(o, "/"))
		}
	}
	return c
}

// Allows reports whether pages of the origin may read responses.
func (c Cors) Allows(origin string) bool { return c.any || slices.Contains(c.origins, origin) }

// AllowsSome reports whether the policy allows at least one origin.
func (c Cors) AllowsSome() bool { return c.any || len(c.origins) > 0 }

// Intersect returns the policy that allows the origins which both c and other allow.
func (c Cors) Intersect(other Cors) Cors {
	if c.any {
		return other
	}
	denied := func(origin string) bool { return !other.Allows(origin) }
	return Cors{origins: slices.DeleteFunc(slices.Clone(c.origins), denied)}
}

// exposed are the fields of our own answers that scripts of other origins may read, beside those that browsers always show them.
const exposed = "SlimFaas-Element-Id, Retry-After, Preference-Applied, Server-Timing"

// Unasked adds to an answer that no page has asked for what a page needs that reads it later: browsers and proxies keep answers, and show the
// one that an image got to a script, too (Fetch, "CORS protocol and HTTP caches").
func (c Cors) Unasked(answer map[string][]string) {
	switch {
	case c.any:
		answer["Access-Control-Allow-Origin"] = everybody
	case len(c.origins) > 0:
		answer["Vary"] = append(answer["Vary"], "Origin")
	}
}

// everybody is a value that many answers share; nobody changes it in place.
var everybody = []string{"*"}

// Header is one response header.
type Header struct{ Name, Value string }

// Answer gives the headers with which the edge answers a request of another origin, and says whether the request is a preflight. No
// headers: the origin is allowed nothing, or the request names none.
func (c Cors) Answer(method string, header map[string][]string) (headers []Header, preflight bool) {
	origin := first(header, "Origin")
	if origin == "" {
		return nil, false
	}
	asked := first(header, "Access-Control-Request-Method")
	preflight = method == "OPTIONS" && asked != ""
	switch {
	case c.any:
		headers = append(headers, Header{"Access-Control-Allow-Origin", "*"})
	case slices.Contains(c.origins, origin):
		headers = append(headers, Header{"Access-Control-Allow-Origin", origin}, Header{"Vary", "Origin"})
	case len(c.origins) > 0 && !preflight:
		return []Header{{"Vary", "Origin"}}, false
	default:
		return nil, preflight
	}
	if preflight {
		headers = append(headers, Header{"Access-Control-Allow-Methods", asked})
		if names := strings.Join(header["Access-Control-Request-Headers"], ", "); names != "" {
			headers = append(headers, Header{"Access-Control-Allow-Headers", names})
		}
		return headers, true
	}
	headers = append(headers, Header{"Access-Control-Expose-Headers", exposed})
	return headers, false
}

func first(header map[string][]string, name string) string {
	if v := header[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}
