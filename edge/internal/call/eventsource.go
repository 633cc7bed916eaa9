package call

import (
	"io"
	"net/http"
)

// isEventSource reports whether a request has the headers that the HTML standard gives to an EventSource.
func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Accept") == "text/event-stream" &&
		r.Header.Get("Cache-Control") == "no-cache"
}

// deferEventSource makes an EventSource try again later. It reconnects after the end of a stream or a network error,
// but gives up permanently after an error status or a response that CORS forbids it to read.
func deferEventSource(w http.ResponseWriter, r *http.Request) {
	isAllowed := w.Header()["Access-Control-Allow-Origin"] != nil &&
		(r.Header["Cookie"] == nil || w.Header()["Access-Control-Allow-Credentials"] != nil)
	if r.Header["Origin"] != nil && !isAllowed {
		panic(http.ErrAbortHandler) // only the application knows which origins it allows
	}
	w.Header().Set(headerAsleep, "true")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/event-stream")
	_, _ = io.WriteString(w, ": no replica is ready; reconnect later\n\n") // fails only if the caller is gone
}
