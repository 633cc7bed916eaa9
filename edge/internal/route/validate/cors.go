package validate

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Cors is a CORS policy: the origins whose pages may read responses. The zero value allows none.
type Cors struct {
	allowAll   bool
	allowLocal bool // pages on localhost
	origins    []string
}

// DefaultCors allows the pages that the visitor's own machine serves, such as a front end under development.
func DefaultCors() Cors { return Cors{allowLocal: true} }

// isLocalPage reports whether an origin or URL is on localhost, a subdomain of it, or a loopback address.
func isLocalPage(address string) bool {
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	host := strings.ToLower(u.Hostname())
	addr, _ := netip.ParseAddr(host) // a name yields the zero address, which is not loopback
	return addr.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// NewCors parses "*", "none" or a comma-separated list of origins. Unlike SlimFaas for .NET, it trims spaces
// around the items.
func NewCors(allowedOrigins string) Cors {
	if strings.TrimSpace(allowedOrigins) == "*" {
		return Cors{allowAll: true}
	}
	var c Cors
	for origin := range strings.SplitSeq(allowedOrigins, ",") {
		origin = strings.TrimSpace(origin)
		if origin != "" && !strings.EqualFold(origin, "none") {
			c.origins = append(c.origins, strings.TrimSuffix(origin, "/"))
		}
	}
	return c
}

// Allows reports whether pages of the origin may read responses.
func (c Cors) Allows(origin string) bool {
	return c.allowAll || slices.Contains(c.origins, origin) || (c.allowLocal && isLocalPage(origin))
}

// AllowsAtLeastOneOrigin reports whether the policy allows at least one origin.
func (c Cors) AllowsAtLeastOneOrigin() bool { return c.allowAll || c.allowLocal || len(c.origins) > 0 }

// Intersect returns the policy that allows the origins which both c and other allow. Neither may be DefaultCors.
func (c Cors) Intersect(other Cors) Cors {
	if c.allowAll {
		return other
	}
	isDenied := func(origin string) bool { return !other.Allows(origin) }
	return Cors{origins: slices.DeleteFunc(slices.Clone(c.origins), isDenied)}
}

// exposedHeaders lists the edge's own response headers that cross-origin scripts may read, in addition to the
// CORS-safelisted ones.
const exposedHeaders = "SlimFaas-Element-Id, Retry-After, Preference-Applied, Server-Timing"

// AddHeadersForCaches adds CORS headers to the response to a request without an Origin. That request does not
// need them, but a browser or proxy may cache the response and reuse it for a cross-origin request that does
// (Fetch standard, "CORS protocol and HTTP caches"). DefaultCors marks only the responses to the pages that it allows,
// so that all others stay as the application sends them.
func (c Cors) AddHeadersForCaches(header, requestHeader map[string][]string) {
	switch {
	case c.allowAll:
		header["Access-Control-Allow-Origin"] = wildcardOriginValue
	case len(c.origins) > 0, c.allowLocal && isFromOtherLocalPage(requestHeader):
		header["Vary"] = append(header["Vary"], "Origin")
	}
}

// isFromOtherLocalPage reports whether a page on localhost embeds a resource of another origin.
func isFromOtherLocalPage(requestHeader map[string][]string) bool {
	referer := firstValue(requestHeader, "Referer")
	return referer != "" && firstValue(requestHeader, "Sec-Fetch-Site") != "same-origin" && isLocalPage(referer)
}

// wildcardOriginValue is shared by many responses, and must not be modified.
var wildcardOriginValue = []string{"*"}

// Header is one response header.
type Header struct{ Name, Value string }

// ResponseHeaders returns the CORS response headers for a request, and reports whether the request is a
// preflight. It returns no Access-Control headers if the request has no Origin or the origin is not allowed.
func (c Cors) ResponseHeaders(method string, header map[string][]string) (headers []Header, isPreflight bool) {
	origin := firstValue(header, "Origin")
	if origin == "" {
		return nil, false
	}
	requestedMethod := firstValue(header, "Access-Control-Request-Method")
	isPreflight = method == "OPTIONS" && requestedMethod != ""
	switch {
	case c.allowAll:
		headers = append(headers, Header{"Access-Control-Allow-Origin", "*"})
	case c.Allows(origin):
		headers = append(headers, Header{"Access-Control-Allow-Origin", origin}, Header{"Vary", "Origin"})
	case len(c.origins) > 0 && !isPreflight:
		return []Header{{"Vary", "Origin"}}, false
	default:
		return nil, isPreflight
	}
	if isPreflight {
		headers = append(headers, Header{"Access-Control-Allow-Methods", requestedMethod})
		if names := strings.Join(header["Access-Control-Request-Headers"], ", "); names != "" {
			headers = append(headers, Header{"Access-Control-Allow-Headers", names})
		}
		return headers, true
	}
	headers = append(headers, Header{"Access-Control-Expose-Headers", exposedHeaders})
	return headers, false
}

func firstValue(header map[string][]string, name string) string {
	if v := header[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}
