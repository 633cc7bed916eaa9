package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Queue holds the dependencies of the operator routes that the edge forwards to the queue.
type Queue struct {
	// Ask sends a request to the queue's leader.
	Ask func(context.Context, *wire.AskRequest) (*wire.AskResponse, error)
	// FlushStats returns once the edges and scalers have submitted their latest statistics.
	FlushStats func(context.Context)
	Log        *slog.Logger
}

// HandleQueue registers the routes that the queue's leader serves, such as /dead-letters and /history.
func (a *API) HandleQueue(q Queue) {
	for family := range route.QueueFamilies {
		a.Handle(family, func(w http.ResponseWriter, r *http.Request, in *Request) {
			if family == route.History || family == route.Savings {
				q.FlushStats(r.Context())
			}
			a.forwardToQueue(q, w, r, in)
		})
	}
}

// queueChangeTimeout is the timeout for a mutating request, which may affect all dead letters of a function.
const queueChangeTimeout = 60 * time.Second

func (a *API) forwardToQueue(q Queue, w http.ResponseWriter, r *http.Request, in *Request) {
	path, function := "/"+in.Family.Literal(), in.Name
	if function != "" {
		path += "/{}" + strings.TrimSuffix(in.Rest, "/")
	} else {
		query, _ := url.ParseQuery(in.Query) // the queue reports an invalid query
		function = query.Get("function")
	}
	mutates, timeout := r.Method != http.MethodGet, queueTimeout
	if mutates {
		timeout = queueChangeTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	response, err := q.Ask(ctx, &wire.AskRequest{
		Method: r.Method, Route: []byte(path), Function: []byte(a.fullName(function)), Query: []byte(in.Query),
		Operator: in.Caller.Operator,
	})
	log := q.Log.With("route", r.Method+" "+path, "fn", function)
	if err != nil {
		if mutates || r.Context().Err() == nil {
			log.Warn("operator request to the queue failed", "err", err)
		}
		problem.Write(w, queueErrorProblem(err, mutates))
		return
	}
	if mutates && response.GetStatus() == http.StatusOK {
		log.Info("operator modified stored calls", "did", string(response.GetBody()))
	}
	relayResponse(w, response)
}

// relayResponse writes a response of the queue's leader to the caller.
func relayResponse(w http.ResponseWriter, response *wire.AskResponse) {
	for name, value := range response.GetHeader() {
		w.Header().Set(name, value)
	}
	writeEncoded(w, int(response.GetStatus()), response.GetBody())
}

// queueErrorProblem describes a request to the queue that failed with err. For a mutating request, it tells
// the caller whether the change may have been applied.
func queueErrorProblem(err error, mutates bool) problem.Problem {
	code, detail := wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."
	switch {
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		detail = "Nothing was done: the leader of the queue runs an older release. Upgrade the queue nodes, and ask again."
	case !mutates:
	case errors.Is(err, queueclient.ErrNotHandedOver):
		detail = "Nothing was done: the queue has no majority or cannot be reached. Ask again."
	default:
		code = wire.Code_CODE_UNKNOWN
		detail = "Some of the work may be done, perhaps all. A GET of the list shows what is left; asking again goes on."
	}
	return problem.FromCode(code, detail)
}
