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

// warn adds a Warning to the answer: the request is carried out, but a part is ignored.
func warn(w http.ResponseWriter, format string, args ...any) {
	text := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || r == '"' || r == '\\' {
			return '?' // part of the text comes from the caller
		}
		return r
	}, fmt.Sprintf(format, args...))
	w.Header().Add("Warning", `299 - "`+text+`"`)
}

// warnOfKey warns that the route ignores idempotency keys, where a caller might rely on the key.
// The key of a call is the function's concern.
func warnOfKey(w http.ResponseWriter, r *http.Request, in *Request) {
	if r.Header[message.HeaderIdempotencyKey] == nil {
		return
	}
	switch in.Family { // all other families ignore the key
	case route.Function, route.AsyncFunction, route.NotBuilt, route.Health, route.Ready:
		return
	case route.Job, route.JobSchedules:
		if r.Method == http.MethodPost {
			return
		}
	case route.PublishEvent: // any method publishes
		warn(w, "Idempotency-Key is ignored here: each request publishes the event once more")
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		warn(w, "Idempotency-Key is ignored here: each request is carried out")
	}
}

// warnOfMember warns of an unknown JSON member in a request for runs. into has the known members.
func warnOfMember(w http.ResponseWriter, body []byte, into any) {
	decoder := json.NewDecoder(strings.NewReader(string(body)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		if _, member, unknown := strings.Cut(err.Error(), "unknown field "); unknown {
			warn(w, "the member %s is not known and was ignored", strings.Trim(member, `"`))
		}
	}
}

// postedSchedule is what a request for a schedule may have: what GET lists can be posted back.
type postedSchedule struct {
	job.Schedule
	ID      string `json:"Id"`
	Problem string `json:"Problem"`
}
