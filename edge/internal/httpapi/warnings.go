package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/job"
)

// addWarning adds a Warning header to the response, to say that a part of the request was ignored.
func addWarning(w http.ResponseWriter, format string, args ...any) {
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
	if r.Header[message.HeaderIdempotencyKey] == nil {
		return
	}
	switch info.Family { // these cases need no warning, or a special one
	case route.Function, route.AsyncFunction, route.NotBuilt, route.Health, route.Ready:
		return
	case route.Job, route.JobSchedules:
		if r.Method == http.MethodPost {
			return
		}
	case route.PublishEvent: // any method publishes
		addWarning(w, "Idempotency-Key is ignored on this route: every request publishes the event again")
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		addWarning(w, "Idempotency-Key is ignored on this route: every request is executed")
	}
}

// warnOfUnknownField decodes a JSON body into target, which must be a pointer, and adds a warning if the body
// has a field that target lacks.
func warnOfUnknownField(w http.ResponseWriter, body []byte, target any) {
	decoder := json.NewDecoder(strings.NewReader(string(body)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(target); err != nil {
		if _, field, isUnknownField := strings.Cut(err.Error(), "unknown field "); isUnknownField {
			addWarning(w, "unknown field %s was ignored", strings.Trim(field, `"`))
		}
	}
}

// postedSchedule has the fields that are accepted when a schedule is created. It includes the read-only ones,
// so that the output of GET can be posted back.
type postedSchedule struct {
	job.Schedule
	ID      string `json:"Id"`
	Problem string `json:"Problem"`
}
