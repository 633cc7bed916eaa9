package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// QueueRoutes configures the operator routes that the edge forwards to the queue. A wire.AskRequest is such a
// forwarded HTTP request, and a wire.AskResponse its response.
type QueueRoutes struct {
	// SendToLeader sends a request to the queue's leader.
	SendToLeader func(context.Context, *wire.AskRequest) (*wire.AskResponse, error)
	// FlushStats returns once the edges and scalers have submitted their latest statistics.
	FlushStats func(context.Context)
	Log        *slog.Logger
}

// HandleQueue registers the routes that the queue's leader serves, such as /dead-letters and /history.
func (a *API) HandleQueue(q QueueRoutes) {
	for family := range route.QueueFamilies {
		a.Handle(family, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
			if family == route.History || family == route.Savings {
				q.FlushStats(r.Context())
			}
			a.forwardToQueue(q, w, r, info)
		})
	}
}

// queueMutationTimeout is the timeout for a mutating request, which may affect all dead letters of a function.
const queueMutationTimeout = 60 * time.Second

func (a *API) forwardToQueue(q QueueRoutes, w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	path, functionName := "/"+info.Family.FirstSegment(), info.Name
	if functionName != "" {
		// The queue expects the route's pattern, with "{}" in place of the function's name.
		path += "/{}" + strings.TrimSuffix(info.Subpath, "/")
	} else {
		query, _ := url.ParseQuery(info.Query) // the queue reports an invalid query
		functionName = query.Get("function")
	}
	isMutation, timeout := r.Method != http.MethodGet, queueTimeout
	if isMutation {
		timeout = queueMutationTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	response, err := q.SendToLeader(ctx, &wire.AskRequest{
		Method: r.Method, Route: []byte(path), Function: []byte(a.canonicalFunctionName(functionName)),
		Query:    []byte(info.Query),
		Operator: info.Caller.May(access.Operate),
	})
	log := q.Log.With("route", r.Method+" "+path, "fn", functionName)
	if err != nil {
		if isMutation || r.Context().Err() == nil {
			log.Warn("operator request to the queue failed", "err", err)
		}
		problem.Write(w, queueErrorProblem(err, isMutation))
		return
	}
	if isMutation && response.GetStatus() == http.StatusOK {
		log.Info("operator modified stored calls", "did", string(response.GetBody()))
	}
	relayResponse(w, response)
}

// relayResponse writes a response of the queue's leader to the caller.
func relayResponse(w http.ResponseWriter, response *wire.AskResponse) {
	for name, value := range response.GetHeader() {
		w.Header().Set(name, value)
	}
	writeEncodedResponse(w, int(response.GetStatus()), response.GetBody())
}

// queueErrorProblem describes a request to the queue that failed with err. For a mutating request, it tells
// the caller whether the change may have been applied.
func queueErrorProblem(err error, isMutation bool) problem.Problem {
	code, detail := wire.Code_CODE_UNAVAILABLE, "The queue did not respond. Retry the request."
	switch {
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		detail = "Nothing was changed: the queue's leader runs an older release. Upgrade the queue nodes, then retry."
	case !isMutation:
	case errors.Is(err, queueclient.ErrNotApplied):
		detail = "Nothing was changed: the queue is unreachable or has no quorum. Retry the request."
	default:
		code = wire.Code_CODE_UNKNOWN
		detail = "The operation may have been applied in part or in full. List the calls to see what remains, or repeat " +
			"the request to continue."
	}
	return problem.FromCode(code, detail)
}
