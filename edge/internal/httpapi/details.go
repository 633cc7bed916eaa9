package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDisplayedBody is how many bytes of a body are shown to an operator.
const maxDisplayedBody = 64 << 10

// Calls is the part of the queue's client that reads one call.
type Calls struct {
	Get    func(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	Result func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
}

// callDetails is the response of /async-calls/{id}/details.
type callDetails struct {
	callview.Line
	Request  *messageView  `json:"Request"`  // null if no longer stored
	Response *messageView  `json:"Answer"`   // null if not stored
	Attempts []attemptView `json:"Attempts"` // those that the edges remember, newest first
}

// messageView is a stored HTTP request or response, rendered as text.
type messageView struct {
	Line    string   `json:"Line"`    // the start line, without the HTTP version
	Headers []string `json:"Headers"` // "name: value"
	Body    string   `json:"Body"`
	Omitted string   `json:"Omitted,omitempty"` // why the body is missing or truncated
}

// attemptView describes one delivery attempt of an async call or an event.
type attemptView struct {
	Event      string  `json:"Event,omitempty"`
	Call       string  `json:"Call,omitempty"` // the call's id
	Edge       string  `json:"Edge"`
	Replica    string  `json:"Replica"`
	Number     uint32  `json:"Number"` // for a call, the attempt's number; for an event, the count of attempts
	At         *string `json:"At"`
	DurationMs uint64  `json:"DurationMs"`
	Status     uint32  `json:"Status"` // 0 if there was no response
	Error      string  `json:"Error,omitempty"`
}

func (o Operator) listAttempts(ctx context.Context, query *wire.AttemptsAsk) []attemptView {
	all, err := o.CollectAttempts(ctx, query)
	if err != nil {
		o.Log.Warn("attempts of some edges could not be collected", "err", err)
	}
	views := []attemptView{}
	for _, a := range all {
		line := attemptView{
			Event: a.GetEvent(), Edge: a.GetEdge(), Replica: a.GetReplica(), Number: a.GetNumber(),
			At:         callview.FormatTime(a.GetBeganUnixMs()),
			DurationMs: a.GetTookMs(), Status: a.GetStatus(), Error: a.GetError(),
		}
		if id := a.GetCall(); len(id) == len(callid.ID{}) {
			line.Call = callid.ID(id).String()
		}
		views = append(views, line)
	}
	return views
}

// serveCallDetails serves /async-calls/{id}/details.
func (o Operator) serveCallDetails(w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	response, err := o.Calls.Get(ctx, &wire.GetCallRequest{Id: id[:], WithRequest: true})
	if err != nil {
		o.Log.Warn("reading a call", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."))
		return
	}
	call := response.GetCall()
	if call == nil {
		Refuse(w, validate.NotFound())
		return
	}
	d := callDetails{Line: callview.LineOf(id, call), Attempts: o.listAttempts(ctx, &wire.AttemptsAsk{Call: id[:]})}
	var request wire.StoredRequest
	if raw := response.GetRequest(); len(raw) > 0 && proto.Unmarshal(raw, &request) == nil {
		d.Request = newMessageView(request.GetMethod()+" "+joinPathAndQuery(request.GetPath(), request.GetQuery()),
			request.GetHeaders(), request.GetBody(), "")
		if call.GetSize() > uint64(len(raw)) {
			d.Request.Omitted = "the body came in parts, and is not shown"
		}
		d.Method, d.Path = request.GetMethod(), joinPathAndQuery(request.GetPath(), request.GetQuery())
	}
	if result, err := o.Calls.Result(ctx, &wire.GetResultRequest{Id: id[:]}); err == nil && len(result.GetAnswer()) > 0 {
		var stored wire.StoredAnswer
		if proto.Unmarshal(result.GetAnswer(), &stored) == nil {
			line := strings.TrimSpace(fmt.Sprint(stored.GetStatus(), " ", http.StatusText(int(stored.GetStatus()))))
			d.Response = newMessageView(line, stored.GetHeaders(), stored.GetBody(), stored.GetOmitted())
		}
	}
	WriteJSON(w, d)
}

// newMessageView renders a message as text. It redacts credentials, which are not needed to diagnose a call.
func newMessageView(line string, headers []*wire.Header, body []byte, omitted string) *messageView {
	m := &messageView{Line: line, Headers: []string{}, Omitted: omitted}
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
	if size > maxDisplayedBody {
		body = body[:maxDisplayedBody]
		if last, n := utf8.DecodeLastRune(body); last == utf8.RuneError && n == 1 { // truncated in mid-character
			for len(body) > 1 && !utf8.RuneStart(body[len(body)-1]) {
				body = body[:len(body)-1]
			}
			body = body[:len(body)-1]
		}
		m.Omitted = fmt.Sprintf("this is the beginning of %d bytes", size)
	}
	if !utf8.Valid(body) {
		m.Omitted = fmt.Sprintf("the body has %d bytes that are no text", size)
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

// activity is the response of /activity/{function}.
type activity struct {
	Replicas      []replicaView `json:"Replicas"`
	Subscriptions []string      `json:"Hears"`  // event names
	Events        []attemptView `json:"Events"` // recent deliveries, newest first, as in Calls
	Calls         []attemptView `json:"Calls"`
	Public        publicAddress `json:"Public"`
}

func (a *API) serveActivity(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	f, ok := a.findOrRefuse(w, in)
	if !ok {
		return
	}
	result := activity{
		Replicas: localViewOf(f).Replicas, Subscriptions: []string{}, Events: []attemptView{}, Calls: []attemptView{},
	}
	result.Public = a.publicAddress(f)
	for _, s := range f.Spec().SubscribeEvents {
		result.Subscriptions = append(result.Subscriptions, s.Name)
	}
	for _, line := range o.listAttempts(r.Context(), &wire.AttemptsAsk{Function: f.Name()}) {
		if line.Event != "" {
			result.Events = append(result.Events, line)
		} else {
			result.Calls = append(result.Calls, line)
		}
	}
	WriteJSON(w, result)
}
