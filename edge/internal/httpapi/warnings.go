package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
)

// AddWarning adds a Warning header to the response, to say that a part of the request was ignored.
func AddWarning(w http.ResponseWriter, format string, args ...any) {
	text := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || r == '"' || r == '\\' {
			return '?' // the text may quote the request, so keep the header valid
		}
		return r
	}, fmt.Sprintf(format, args...))
	w.Header().Add("Warning", `299 - "`+text+`"`)
}

// warnIfIdempotencyKeyIgnored adds a warning if the request has an Idempotency-Key that the route ignores,
// and the caller might rely on it. Sync calls get no warning, because the header is forwarded to the
// function.
func warnIfIdempotencyKeyIgnored(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	if r.Header[storedrequest.HeaderIdempotencyKey] == nil || info.Family.IsData() {
		return
	}
	switch info.Family { // these cases need no warning, or a special one
	case route.Function, route.AsyncFunction, route.NotBuilt, route.Health, route.Ready:
		return
	case route.Job, route.JobSchedules:
		if r.Method == http.MethodPost {
			return
		}
	case route.PublishStream, route.Stream:
		if info.Action(r.Method) == access.Publish {
			return
		}
	case route.PublishEvent: // any method publishes
		AddWarning(w, "Idempotency-Key is ignored on this route: every request publishes the event again")
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		AddWarning(w, "Idempotency-Key is ignored on this route: every request is executed")
	}
}
