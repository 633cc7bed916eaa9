package httpapi

import (
	"net/http"
	"strconv"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// checkHops reports whether a request may pass the edge once more, and refuses a sync call that is in a loop.
func checkHops(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if info.Family != route.Function || header.Hops(r.Header) < header.MaxHops {
		return true
	}
	problem.Write(w, problem.Problem{
		Status: http.StatusLoopDetected,
		Type:   "urn:slimfaas:loop",
		Title:  "Request loop detected",
		Detail: "This request has passed SlimFaas " + strconv.Itoa(header.MaxHops) + " times (SlimFaas-Hops), so " +
			info.Function.Name() + " probably proxies it back to itself. Make that proxy send the Host of its target, " +
			"for example with changeOrigin: true in Vite or webpack.",
	})
	return false
}
