package statusapi

import (
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// RegisterHealth registers /health and /ready, which respond as in SlimFaas for .NET. checkReady returns nil if
// the edge is ready. If metrics is not nil, it is registered for /metrics.
func RegisterHealth(api *httpapi.API, checkReady func() error, metrics http.Handler) {
	api.Handle(route.Health, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		writeText(w, http.StatusOK, "OK")
	})
	api.Handle(route.Ready, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		if checkReady() != nil { // the error is not shown to public callers; the admin listener's /ready shows it
			writeText(w, http.StatusServiceUnavailable, "NOT_READY")
			return
		}
		writeText(w, http.StatusOK, "READY")
	})
	if metrics != nil {
		api.Handle(route.Metrics, func(w http.ResponseWriter, r *http.Request, _ *httpapi.RequestInfo) {
			metrics.ServeHTTP(w, r)
		})
	}
}

func writeText(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body) // fails only if the caller is gone
}
