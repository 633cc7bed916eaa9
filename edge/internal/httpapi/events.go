package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerForwardCredentials lets a publisher forward its Authorization and Cookie fields to subscribers in all
// namespaces.
const headerForwardCredentials = "Slimfaas-Forward-Credentials"

// Events holds the dependencies of /publish-event.
type Events struct {
	// Publish starts delivering an event, and sends the results on report. permitted is false if the caller
	// may not reach any subscriber. release is called once, when the request is no longer needed.
	Publish func(
		ctx context.Context, event string, from access.Caller, credentials bool, request *wire.StoredRequest, release func(),
	) (report <-chan []*wire.EventResult, permitted bool, err error)
	// MaxMessage returns the size in bytes of the largest message that the subscribed workers accept, or 0 if
	// no worker subscribes.
	MaxMessage func(event string, from access.Caller) int64
	// Budget limits the events that are being delivered at one time. MaxBody is the maximum body size in
	// bytes.
	Budget  *message.Budget
	MaxBody int64
}

// HandleEvents registers /publish-event.
func (a *API) HandleEvents(o Events) {
	a.bodyLimits[route.PublishEvent] = message.Limit{Bytes: o.MaxBody, Setting: "EDGE_EVENT_MAX_BODY_BYTES"}
	a.Handle(route.PublishEvent, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if !a.Synced() {
			refuseNotSynced(w)
			return
		}
		o.servePublish(w, r, in)
	})
}

// eventResult is the outcome of delivering an event to one replica.
type eventResult struct {
	Function   string `json:"Function"`
	Replica    string `json:"Replica"`
	Status     uint32 `json:"Status"` // 0 if there was no response
	Tries      uint32 `json:"Tries"`
	Error      string `json:"Error"` // empty if delivered
	DurationMs uint64 `json:"DurationMs"`
}

func (e Events) servePublish(w http.ResponseWriter, r *http.Request, in *Request) {
	share, err := e.Budget.Reserve(in.QuotaKey())
	if err != nil {
		refuseBody(w, r, err, in.bodyLimit)
		return
	}
	body, ok := readBody(w, r, in.bodyLimit, share)
	if !ok || !e.checkEventFitsWorkers(w, r, in, int64(len(body))) {
		share.Release()
		return
	}
	request := message.NewStoredRequest(r, in.Rest, in.Query, body, "", in.Caller.ViaProxy)
	credentials := strings.EqualFold(r.Header.Get(headerForwardCredentials), "true")
	report, permitted, err := e.Publish(r.Context(), in.Name, in.Caller, credentials, request, share.Release)
	switch {
	case err != nil:
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_UNAVAILABLE, "This edge is stopping; nothing was delivered. Publish again."))
		return
	case !permitted:
		Refuse(w, validate.NotFound())
		return
	}
	var results []*wire.EventResult
	select {
	case results = <-report:
	case <-r.Context().Done(): // the caller disconnected; delivery continues
		panic(http.ErrAbortHandler)
	}
	if !ParsePreferences(r.Header["Prefer"]).Representation {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	entries := make([]eventResult, len(results))
	for i, x := range results {
		entries[i] = eventResult{
			Function: x.GetFunction(), Replica: x.GetReplica(), Status: x.GetStatus(), Tries: x.GetTries(),
			Error: x.GetError(), DurationMs: x.GetDurationMs(),
		}
	}
	w.Header().Set("Preference-Applied", "return=representation")
	WriteJSON(w, entries)
}
