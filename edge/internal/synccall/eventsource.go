package synccall

import (
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// isEventSource reports whether a request has the headers that the HTML standard gives to an EventSource.
func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Accept") == "text/event-stream" &&
		r.Header.Get("Cache-Control") == "no-cache"
}

// mayDeferEventSource reports whether a request may get the empty stream of deferEventSource instead of an error.
func mayDeferEventSource(r *http.Request) bool { return isEventSource(r) && !isForwardAuth(r) }

// awaitsGroup reports whether f waits for its turn in an exclusive group, or is giving it up.
func awaitsGroup(f *replica.Function) bool {
	return f.GroupHolder() != "" || (f.Spec().Group != nil && len(f.DrainingReplicas()) > 0)
}

// keepsReconnecting reports whether an EventSource that does not wake its function should try again later.
//
// A proxy's login check has the visitor's headers, and takes the empty stream for a yes. So while the function is kept
// down on purpose, only a path that its owner has listed gets one.
func keepsReconnecting(info *httpapi.RequestInfo) bool {
	f := info.Function
	if !f.CanStart() {
		return false
	}
	isListedPath := !f.Spec().Wakes(http.MethodGet, info.Subpath, "")
	return isListedPath || (f.PausedBy() == "" && f.StoppedBy(time.Now()) == "")
}

// deferEventSource makes an EventSource try again later. It reconnects after the end of a stream or a network error,
// but gives up permanently after an error status or a response that CORS forbids it to read.
//
// Only the application knows which origins it allows, so this response, which has no content, allows all of them. A
// network error would not do: a proxy in front turns it into an error status, and counts it against the edge.
func deferEventSource(w http.ResponseWriter, r *http.Request) {
	if origin := r.Header.Get("Origin"); origin != "" {
		w.Header().Set("Access-Control-Allow-Origin", origin)
		w.Header().Set("Access-Control-Allow-Credentials", "true")
	}
	w.Header().Set(headerAsleep, "true")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/event-stream")
	_, _ = io.WriteString(w, ": no replica is ready; reconnect later\n\n") // fails only if the caller is gone
}
