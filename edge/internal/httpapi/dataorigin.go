package httpapi

import (
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// publicDataCors returns the CORS policy for the /data routes when they are open to external callers. Only
// origins that the operator has named may use them.
func (a *API) publicDataCors() validate.Cors {
	switch {
	case a.StrictOrigins:
		return intersectCors(a.annotatedFunctions())
	case a.CorsIsDefault:
		return validate.Cors{}
	}
	return a.Cors
}

// CheckDataOrigin refuses a request for public data from a page whose origin is not allowed, and
// reports whether the request may go on. Omitting the CORS headers would not be enough, because
// browsers send a simple POST without a preflight.
func (a *API) CheckDataOrigin(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if !isCrossOrigin(r, info) {
		return true
	}
	origin, policy := r.Header.Get("Origin"), a.publicDataCors()
	// Browsers send no Origin when a page loads an image or a script. The page cannot be identified then, so
	// such a request is allowed if the policy allows any other origin at all.
	if policy.Allows(origin) || (origin == "" && policy.AllowsAtLeastOneOrigin()) {
		return true
	}
	Refuse(w, validate.Refusal{
		Status: http.StatusForbidden,
		Type:   "origin-not-allowed",
		Title:  "Origin not allowed",
		Detail: "Pages of other origins may use public data only if EDGE_CORS_ALLOW_ORIGIN is set to their origin, or to *.",
	})
	return false
}

// isCrossOrigin reports whether a page of another origin makes the request. Following a link does not count.
func isCrossOrigin(r *http.Request, info *RequestInfo) bool {
	fetchSite, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
	if origin == "" {
		return (fetchSite == "cross-site" || fetchSite == "same-site") && !IsNavigation(r.Header)
	}
	if fetchSite == "same-origin" || isSameOrigin(r) {
		return false
	}
	_, originHost, _ := strings.Cut(origin, "://")
	return !info.Caller.ViaTrustedProxy || originHost == "" ||
		!strings.EqualFold(originHost, r.Header.Get("X-Forwarded-Host"))
}

// isPublicStreamAdministration reports whether a family's routes are open to external callers by
// EDGE_STREAMS_VISIBILITY. They then have the same CORS policy as public data.
func (a *API) isPublicStreamAdministration(family route.Family) bool {
	return (family == route.Streams || family == route.Stream) && a.PublicStreams
}
