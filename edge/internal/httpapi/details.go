package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// shownBody is how much of a body an operator sees, in bytes.
const shownBody = 64 << 10

// Calls is the part of the queue's client that reads one call.
type Calls struct {
	Get    func(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	Result func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
}

// callDetails is the object of /async-calls/{id}/details: all that is known of one call.
type callDetails struct {
	callview.Line
	Request  *shownMessage `json:"Request"`  // null: no longer kept
	Answer   *shownMessage `json:"Answer"`   // null: none is kept
	Attempts []attemptLine `json:"Attempts"` // as far as edges remember, newest first
}

// shownMessage is a request or an answer as text.
type shownMessage struct {
	Line    string   `json:"Line"`    // the start line, without the HTTP version
	Headers []string `json:"Headers"` // "name: value"
	Body    string   `json:"Body"`
	Omitted string   `json:"Omitted,omitempty"` // why the body is missing or truncated
}

// attemptLine is one delivery of a call or an event.
type attemptLine struct {
	Event      string  `json:"Event,omitempty"`
	Call       string  `json:"Call,omitempty"` // the call's id
	Edge       string  `json:"Edge"`
	Replica    string  `json:"Replica"`
	Number     uint32  `json:"Number"` // for a call, the attempt's number; for an event, the count of attempts
	At         *string `json:"At"`
	DurationMs uint64  `json:"DurationMs"`
	Status     uint32  `json:"Status"` // 0: there was no answer
	Error      string  `json:"Error,omitempty"`
}

func (o Operator) attempts(ctx context.Context, ask *wire.AttemptsAsk) []attemptLine {
	all, err := o.Recall(ctx, ask)
	if err != nil {
		o.Log.Warn("attempts of other edges are missing", "err", err)
	}
	lines := []attemptLine{}
	for _, a := range all {
		line := attemptLine{
			Event: a.GetEvent(), Edge: a.GetEdge(), Replica: a.GetReplica(), Number: a.GetNumber(), At: callview.Instant(a.GetBeganUnixMs()),
			DurationMs: a.GetTookMs(), Status: a.GetStatus(), Error: a.GetError(),
		}
		if id := a.GetCall(); len(id) == len(callid.ID{}) {
			line.Call = callid.ID(id).String()
		}
		lines = append(lines, line)
	}
	return lines
}

// details answers /async-calls/{id}/details.
func (o Operator) details(w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueWithin)
	defer cancel()
	answer, err := o.Calls.Get(ctx, &wire.GetCallRequest{Id: id[:], WithRequest: true})
	if err != nil {
		o.Log.Warn("reading a call", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."))
		return
	}
	call := answer.GetCall()
	if call == nil {
		Refuse(w, validate.NotFound())
		return
	}
	d := callDetails{Line: callview.LineOf(id, call), Attempts: o.attempts(ctx, &wire.AttemptsAsk{Call: id[:]})}
	var request wire.StoredRequest
	if raw := answer.GetRequest(); len(raw) > 0 && proto.Unmarshal(raw, &request) == nil {
		d.Request = shown(request.GetMethod()+" "+target(request.GetPath(), request.GetQuery()), request.GetHeaders(), request.GetBody(), "")
		if call.GetSize() > uint64(len(raw)) {
			d.Request.Omitted = "the body came in parts, and is not shown"
		}
		d.Method, d.Path = request.GetMethod(), target(request.GetPath(), request.GetQuery())
	}
	if result, err := o.Calls.Result(ctx, &wire.GetResultRequest{Id: id[:]}); err == nil && len(result.GetAnswer()) > 0 {
		var kept wire.StoredAnswer
		if proto.Unmarshal(result.GetAnswer(), &kept) == nil {
			line := strings.TrimSpace(fmt.Sprint(kept.GetStatus(), " ", http.StatusText(int(kept.GetStatus()))))
			d.Answer = shown(line, kept.GetHeaders(), kept.GetBody(), kept.GetOmitted())
		}
	}
	WriteJSON(w, d)
}

// shown renders a message as text. Credentials are hidden: they are not needed to understand what
// happened.
func shown(line string, headers []*wire.Header, body []byte, omitted string) *shownMessage {
	m := &shownMessage{Line: line, Headers: []string{}, Omitted: omitted}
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
	if size > shownBody {
		body = body[:shownBody]
		if last, n := utf8.DecodeLastRune(body); last == utf8.RuneError && n == 1 { // the last character is cut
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

func target(path, query string) string {
	if query == "" {
		return path
	}
	return path + "?" + query
}

// activity is the object of /activity/{function}: what edges know of a function.
type activity struct {
	Replicas []knownReplica `json:"Replicas"`
	Hears    []string       `json:"Hears"`  // names of events
	Events   []attemptLine  `json:"Events"` // the latest deliveries, newest first; likewise Calls
	Calls    []attemptLine  `json:"Calls"`
	Public   publicAddress  `json:"Public"`
}

func (a *API) activity(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	f, ok := a.find(w, in)
	if !ok {
		return
	}
	known := activity{Replicas: knownOf(f).Replicas, Hears: []string{}, Events: []attemptLine{}, Calls: []attemptLine{}}
	known.Public = a.publicAddress(f)
	for _, s := range f.Spec().SubscribeEvents {
		known.Hears = append(known.Hears, s.Name)
	}
	for _, line := range o.attempts(r.Context(), &wire.AttemptsAsk{Function: f.Name()}) {
		if line.Event != "" {
			known.Events = append(known.Events, line)
		} else {
			known.Calls = append(known.Calls, line)
		}
	}
	WriteJSON(w, known)
}
