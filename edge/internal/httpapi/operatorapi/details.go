package operatorapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDisplayedBodyBytes is how many bytes of a body are shown to an operator.
const maxDisplayedBodyBytes = 64 << 10

// callDetails is the response of /async-calls/{id}/details. The embedded callview.Line is the call's summary,
// as shown in lists of calls.
type callDetails struct {
	callview.Line
	Request  *messageJSON  `json:"Request"`  // null if no longer stored
	Response *messageJSON  `json:"Answer"`   // null if not stored
	Attempts []attemptJSON `json:"Attempts"` // newest first; edges keep only recent ones
}

// messageJSON is a stored HTTP request or response, rendered as text.
type messageJSON struct {
	StartLine      string   `json:"Line"`    // the start line, without the HTTP version
	Headers        []string `json:"Headers"` // "name: value"
	Body           string   `json:"Body"`
	OmissionReason string   `json:"Omitted,omitempty"` // why the body is missing or truncated
}

// attemptJSON describes one delivery attempt of an async call or an event.
type attemptJSON struct {
	Event      string  `json:"Event,omitempty"` // the event's name; empty for an async call
	CallID     string  `json:"Call,omitempty"`
	Method     string  `json:"Method,omitempty"` // of an async call
	Path       string  `json:"Path,omitempty"`   // likewise; without the query
	Edge       string  `json:"Edge"`
	Replica    string  `json:"Replica"`
	Number     uint32  `json:"Number"` // a call's attempt number, or an event's total attempts
	StartedAt  *string `json:"At"`
	DurationMs uint64  `json:"DurationMs"`
	Status     uint32  `json:"Status"` // 0 if there was no response
	Error      string  `json:"Error,omitempty"`
	Postponed  bool    `json:"Postponed,omitempty"` // the function responded that it is busy
}

// listAttempts returns the recent delivery attempts that the edges have recorded for the call or function
// that query names. Edges that do not respond are left out.
func (o Routes) listAttempts(ctx context.Context, query *wire.AttemptsAsk) []attemptJSON {
	attempts, err := o.Edge.CollectAttempts(ctx, query)
	if err != nil {
		o.Log.Warn("attempts of some edges could not be collected", "err", err)
	}
	entries := []attemptJSON{}
	for _, a := range attempts {
		entry := attemptJSON{
			Event:      a.GetEvent(),
			Method:     a.GetMethod(),
			Path:       a.GetPath(),
			Edge:       a.GetEdge(),
			Replica:    a.GetReplica(),
			Number:     a.GetNumber(),
			StartedAt:  callview.FormatTime(a.GetBeganUnixMs()),
			DurationMs: a.GetTookMs(),
			Status:     a.GetStatus(),
			Error:      a.GetError(),
			Postponed:  a.GetPostponed(),
		}
		if id := a.GetCall(); len(id) == len(callid.ID{}) {
			entry.CallID = callid.ID(id).String()
		}
		entries = append(entries, entry)
	}
	return entries
}

// serveCallDetails serves /async-calls/{id}/details.
func (o Routes) serveCallDetails(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	id, err := callid.ParseElementID(info.Name)
	if err != nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	response, err := o.Queue.GetCall(ctx, &wire.GetCallRequest{Id: id[:], WithRequest: true})
	if err != nil {
		o.Log.Warn("reading an async call failed", "call", id.String(), "err", err)
		problem.Write(w, httpapi.QueueProblems{}.For(err))
		return
	}
	call := response.GetCall()
	if call == nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	details := callDetails{Line: callview.NewLine(id, call), Attempts: o.listAttempts(ctx, &wire.AttemptsAsk{Call: id[:]})}
	details.NotePause(o.api.IsPaused(call.GetFunction()))
	for _, attempt := range details.Attempts {
		if details.Method == "" { // the queue has deleted the request
			details.Method = attempt.Method
			details.Path = attempt.Path
		}
	}
	var request wire.StoredRequest
	if raw := response.GetRequest(); len(raw) > 0 && proto.Unmarshal(raw, &request) == nil {
		details.Request = newMessageJSON(request.GetMethod()+" "+joinPathAndQuery(request.GetPath(), request.GetQuery()),
			request.GetHeaders(), request.GetBody(), "")
		// A large body is stored separately from the request, so the call's size exceeds that of the request.
		if call.GetSize() > uint64(len(raw)) {
			details.Request.OmissionReason = "the body was uploaded in parts and is not shown"
		}
		details.Method, details.Path = request.GetMethod(), joinPathAndQuery(request.GetPath(), request.GetQuery())
	}
	if result, err := o.Queue.GetResult(ctx, &wire.GetResultRequest{Id: id[:]}); err == nil &&
		len(result.GetAnswer()) > 0 {
		var storedResponse wire.StoredAnswer
		if proto.Unmarshal(result.GetAnswer(), &storedResponse) == nil {
			statusLine := strings.TrimSpace(fmt.Sprint(storedResponse.GetStatus(), " ",
				http.StatusText(int(storedResponse.GetStatus()))))
			details.Response = newMessageJSON(statusLine, storedResponse.GetHeaders(), storedResponse.GetBody(),
				storedResponse.GetOmitted())
		}
	}
	httpapi.WriteJSON(w, details)
}

// newMessageJSON renders a message as text. It redacts credentials, which are not needed to diagnose a call.
func newMessageJSON(startLine string, headers []*wire.Header, body []byte, omissionReason string) *messageJSON {
	m := &messageJSON{StartLine: startLine, Headers: []string{}, OmissionReason: omissionReason}
	for _, h := range headers {
		for _, value := range h.GetValues() {
			switch http.CanonicalHeaderKey(h.GetName()) {
			case "Authorization", "Cookie", "Set-Cookie", "Proxy-Authorization":
				value = "(hidden)"
			}
			m.Headers = append(m.Headers, h.GetName()+": "+value)
		}
	}
	size := len(body)
	if size > maxDisplayedBodyBytes {
		body = truncate.Prefix(body, maxDisplayedBodyBytes)
		m.OmissionReason = fmt.Sprintf("truncated; the full body is %d bytes", size)
	}
	if !utf8.Valid(body) {
		m.OmissionReason = fmt.Sprintf("binary body of %d bytes", size)
		return m
	}
	m.Body = string(body)
	return m
}

func joinPathAndQuery(path, query string) string {
	if query == "" {
		return path
	}
	return path + "?" + query
}

// activityResponse is the response of /activity/{function}.
type activityResponse struct {
	Replicas      []replicaJSON      `json:"Replicas"`
	Subscriptions []string           `json:"Hears"`  // names of the events that the function subscribes to
	EventAttempts []attemptJSON      `json:"Events"` // recent, newest first; likewise CallAttempts
	CallAttempts  []attemptJSON      `json:"Calls"`
	PublicAddress statusview.Address `json:"Public"`
	Settings      effectiveSettings  `json:"Settings"`
}

// serveActivity serves /activity/{function}: the function's replicas, settings and recent delivery attempts.
func (o Routes) serveActivity(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	f, ok := o.api.FindFunctionOrRefuse(w, r, info)
	if !ok {
		return
	}
	result := activityResponse{
		Replicas:      localFunctionStateOf(f).Replicas,
		Subscriptions: []string{},
		EventAttempts: []attemptJSON{},
		CallAttempts:  []attemptJSON{},
	}
	result.PublicAddress = o.PublicListener.WithHost(dashboard.HostOf(f))
	result.Settings = settingsOf(f.Spec(), time.Now())
	for _, s := range f.Spec().SubscribeEvents {
		result.Subscriptions = append(result.Subscriptions, s.Name)
	}
	for _, attempt := range o.listAttempts(r.Context(), &wire.AttemptsAsk{Function: f.Name()}) {
		if attempt.Event != "" {
			result.EventAttempts = append(result.EventAttempts, attempt)
		} else {
			result.CallAttempts = append(result.CallAttempts, attempt)
		}
	}
	httpapi.WriteJSON(w, result)
}
