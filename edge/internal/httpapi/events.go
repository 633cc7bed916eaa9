package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerForwardCredentials lets a publisher forward its Authorization and Cookie fields to subscribers in all
// namespaces.
const headerForwardCredentials = "Slimfaas-Forward-Credentials"

// EventRoutes serves /publish-event, which delivers a request to every replica of the subscribed functions.
type EventRoutes struct {
	// Publish starts delivering an event, and sends the result for each replica on resultsCh. permitted is
	// false if the publisher may not reach any subscriber. release is called once, when the request's memory
	// is no longer needed.
	Publish func(
		ctx context.Context, event string, publisher *access.Principal, forwardCredentials bool,
		request *wire.StoredRequest, release func(),
	) (resultsCh <-chan []*wire.EventResult, permitted bool, err error)
	// MaxWorkerMessageBytes returns the size in bytes of the largest message that the subscribed workers accept, or 0 if
	// no worker subscribes.
	MaxWorkerMessageBytes func(event, path string, publisher *access.Principal) int64
	// Budget limits the number and memory of the events that are being delivered at one time.
	Budget *message.Budget
	// MaxBodyBytes is the largest request body that an event may have.
	MaxBodyBytes int64
}

// HandleEvents registers /publish-event.
func (a *API) HandleEvents(routes EventRoutes) {
	a.bodyLimits[route.PublishEvent] = message.Limit{Bytes: routes.MaxBodyBytes, Setting: "EDGE_EVENT_MAX_BODY_BYTES"}
	a.Handle(route.PublishEvent, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		if !a.FunctionTableSynced() {
			refuseFunctionTableNotSynced(w)
			return
		}
		if info.Caller.MayGainPermissions() && dependsOnPublisher(a.Functions, info) {
			a.AwaitAddress(r, info)
		}
		routes.servePublish(w, r, info)
	})
}

// dependsOnPublisher reports whether an event might be delivered differently if its publisher were a replica. An event
// without subscribers counts too, so that it cannot be told from a private one by the time that its refusal takes.
func dependsOnPublisher(functions *replica.Set, info *RequestInfo) bool {
	subscribers := functions.Subscribers(info.Name)
	if len(subscribers) == 0 || functions.HasMultipleNamespaces() {
		return true
	}
	return slices.ContainsFunc(subscribers, func(f *replica.Function) bool {
		subscription := access.Resource{Function: f, Event: info.Name, Path: info.Subpath}
		return access.Decide(&info.Caller, access.ReachSubscriber, subscription) != access.Allow
	})
}

// eventResult is the outcome of delivering an event to one replica.
type eventResult struct {
	Function   string `json:"Function"`
	Replica    string `json:"Replica"`
	Status     uint32 `json:"Status"` // 0 if there was no response
	Attempts   uint32 `json:"Tries"`
	Error      string `json:"Error"` // empty if delivered
	DurationMs uint64 `json:"DurationMs"`
}

func (e EventRoutes) servePublish(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	reservation, err := e.Budget.Reserve(info.QuotaKey())
	if err != nil {
		refuseBody(w, r, err, info.bodyLimit)
		return
	}
	body, ok := readBody(w, r, info.bodyLimit, reservation)
	if !ok || !e.checkEventFitsWorkers(w, r, info, int64(len(body))) {
		reservation.Release()
		return
	}
	request := message.NewStoredRequest(r, info.Subpath, info.Query, body, "", info.Caller.ViaTrustedProxy)
	forwardCredentials := strings.EqualFold(r.Header.Get(headerForwardCredentials), "true")
	resultsCh, permitted, err := e.Publish(r.Context(), info.Name, &info.Caller, forwardCredentials, request,
		reservation.Release)
	switch {
	case err != nil:
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_UNAVAILABLE,
				"This edge is shutting down, and the event was not delivered. Publish it again."))
		return
	case !permitted:
		Refuse(w, validate.NotFound())
		return
	}
	var results []*wire.EventResult
	select {
	case results = <-resultsCh:
	case <-r.Context().Done(): // the caller disconnected; delivery continues
		panic(http.ErrAbortHandler)
	}
	if !ParsePreferences(r.Header["Prefer"]).ReturnRepresentation {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	entries := make([]eventResult, len(results))
	for i, result := range results {
		entries[i] = eventResult{
			Function: result.GetFunction(), Replica: result.GetReplica(), Status: result.GetStatus(),
			Attempts: result.GetTries(),
			Error:    result.GetError(), DurationMs: result.GetDurationMs(),
		}
	}
	w.Header().Set("Preference-Applied", "return=representation")
	WriteJSON(w, entries)
}
