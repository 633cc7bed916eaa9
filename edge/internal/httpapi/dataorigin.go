package httpapi

import (
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// publicDataCors returns the CORS policy for public data. The default of EDGE_CORS_ALLOW_ORIGIN does not
// apply, because any site could then use a visitor's browser to read and change the data of an edge on the
// visitor's machine or network.
func (a *API) publicDataCors() validate.Cors {
	switch {
	case a.StrictOrigins:
		return commonCors(a.declaredFunctions())
	case a.CorsIsDefault:
		return validate.Cors{}
	}
	return a.Cors
}

// checkDataOrigin refuses a request for public data from a page whose origin is not allowed, and
// reports whether the request may go on. Omitting the CORS headers would not be enough, because
// browsers send a simple POST without a preflight.
func (a *API) checkDataOrigin(w http.ResponseWriter, r *http.Request, in *Request) bool {
	if !isCrossOrigin(r, in) {
		return true
	}
	origin, policy := r.Header.Get("Origin"), a.publicDataCors()
	// Browsers do not name the origin that loads an image or a script.
	if policy.Allows(origin) || origin == "" && policy.AllowsSome() {
		return true
	}
	Refuse(w, validate.Refusal{
		Status: http.StatusForbidden, Type: "origin-not-allowed", Title: "Origin not allowed",
		Detail: "Pages of other origins may use public data only if EDGE_CORS_ALLOW_ORIGIN is set to their origin, or to *.",
	})
	return false
}

// isCrossOrigin reports whether a page of another origin makes the request. Following a link does not count.
func isCrossOrigin(r *http.Request, in *Request) bool {
	site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
	if origin == "" {
		return (site == "cross-site" || site == "same-site") && !isNavigation(r.Header)
	}
	if site == "same-origin" || isSameOrigin(r) {
		return false
	}
	_, authority, _ := strings.Cut(origin, "://")
	return !in.Caller.ViaProxy || authority == "" || !strings.EqualFold(authority, r.Header.Get("X-Forwarded-Host"))
}
