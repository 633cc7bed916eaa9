package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerForwardCredentials lets a publisher hand its Authorization and Cookie on to subscribers of every namespace.
const headerForwardCredentials = "Slimfaas-Forward-Credentials"

// Events is what /publish-event needs.
type Events struct {
	// Publish starts the delivery of an event. permitted is false when no subscriber may be reached by this caller. ended is
	// called once, when the request is not needed any more.
	Publish func(ctx context.Context, event string, from access.Caller, credentials bool, request *wire.StoredRequest, ended func()) (report <-chan []*wire.EventResult, permitted bool, err error)
	// MaxMessage is the largest message that the subscribed workers take, in bytes; 0: there are no such workers.
	MaxMessage func(event string, from access.Caller) int64
	// Budget bounds the events under way at a time. MaxBody bounds each body, in bytes.
	Budget  *message.Budget
	MaxBody int64
}

// HandleEvents answers /publish-event.
func (a *API) HandleEvents(o Events) {
	a.bodies[route.PublishEvent] = message.Limit{Bytes: o.MaxBody, Setting: "EDGE_EVENT_MAX_BODY_BYTES"}
	a.Handle(route.PublishEvent, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if !a.Synced() {
			noTable(w)
			return
		}
		o.publish(w, r, in)
	})
}

// eventResult is a line of the report.
type eventResult struct {
	Function   string `json:"Function"`
	Replica    string `json:"Replica"`
	Status     uint32 `json:"Status"` // 0: no answer
	Tries      uint32 `json:"Tries"`
	Error      string `json:"Error"` // empty: delivered
	DurationMs uint64 `json:"DurationMs"`
}

func (o Events) publish(w http.ResponseWriter, r *http.Request, in *Request) {
	share, err := o.Budget.Begin(in.Counted())
	if err != nil {
		refuseBody(w, r, err, in.limit)
		return
	}
	body, ok := readBody(w, r, in.limit, share)
	if !ok || !o.reachesWorkers(w, r, in, int64(len(body))) {
		share.Release()
		return
	}
	request := message.From(r, in.Rest, in.Query, body, "", in.Caller.ViaProxy)
	credentials := strings.EqualFold(r.Header.Get(headerForwardCredentials), "true")
	report, permitted, err := o.Publish(r.Context(), in.Name, in.Caller, credentials, request, share.Release)
	switch {
	case err != nil:
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "This edge is stopping; nothing was delivered. Publish again."))
		return
	case !permitted:
		Refuse(w, validate.NotFound())
		return
	}
	var results []*wire.EventResult
	select {
	case results = <-report:
	case <-r.Context().Done(): // the caller has gone; deliveries go on
		panic(http.ErrAbortHandler)
	}
	if !PreferencesOf(r.Header["Prefer"]).Representation {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	lines := make([]eventResult, len(results))
	for i, x := range results {
		lines[i] = eventResult{
			Function: x.GetFunction(), Replica: x.GetReplica(), Status: x.GetStatus(), Tries: x.GetTries(),
			Error: x.GetError(), DurationMs: x.GetDurationMs(),
		}
	}
	w.Header().Set("Preference-Applied", "return=representation")
	WriteJSON(w, lines)
}
