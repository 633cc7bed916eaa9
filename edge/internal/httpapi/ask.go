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

// Queue is what the edge needs for the routes that the queue answers.
type Queue struct {
	Ask func(context.Context, *wire.AskRequest) (*wire.AskResponse, error)
	// Freshen returns when edges and scalers have handed in their newest statistics.
	Freshen func(context.Context)
	Log     *slog.Logger
}

// HandleQueue passes on the routes that the leader of the queue answers.
func (a *API) HandleQueue(q Queue) {
	for family := range route.OfQueue {
		a.Handle(family, func(w http.ResponseWriter, r *http.Request, in *Request) {
			if family == route.History || family == route.Savings {
				q.Freshen(r.Context())
			}
			a.askQueue(q, w, r, in)
		})
	}
}

// changeWithin bounds a request that changes something, such as all dead calls of a function.
const changeWithin = 60 * time.Second

func (a *API) askQueue(q Queue, w http.ResponseWriter, r *http.Request, in *Request) {
	path, function := "/"+in.Family.Literal(), in.Name
	if function != "" {
		path += "/{}" + strings.TrimSuffix(in.Rest, "/")
	} else {
		query, _ := url.ParseQuery(in.Query) // the queue says what is wrong
		function = query.Get("function")
	}
	changes, within := r.Method != http.MethodGet, queueWithin
	if changes {
		within = changeWithin
	}
	ctx, cancel := context.WithTimeout(r.Context(), within)
	defer cancel()
	answer, err := q.Ask(ctx, &wire.AskRequest{
		Method: r.Method, Route: []byte(path), Function: []byte(a.fullName(function)), Query: []byte(in.Query),
		Operator: in.Caller.Operator,
	})
	log := q.Log.With("route", r.Method+" "+path, "fn", function)
	if err != nil {
		if changes || r.Context().Err() == nil {
			log.Warn("the queue did not answer an operator", "err", err)
		}
		problem.Write(w, unanswered(err, changes))
		return
	}
	if changes && answer.GetStatus() == http.StatusOK {
		log.Info("an operator dealt with calls", "did", string(answer.GetBody()))
	}
	passOn(w, answer)
}

// passOn writes what the queue's leader has answered.
func passOn(w http.ResponseWriter, answer *wire.AskResponse) {
	for name, value := range answer.GetHeader() {
		w.Header().Set(name, value)
	}
	writeEncoded(w, int(answer.GetStatus()), answer.GetBody())
}

// unanswered tells what is known of a request that the queue has not answered.
func unanswered(err error, changes bool) problem.Problem {
	code, detail := wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."
	switch {
	case errors.Is(err, queueclient.ErrOlder):
		detail = "Nothing was done: the leader of the queue runs an older release. Upgrade the queue nodes, and ask again."
	case !changes:
	case errors.Is(err, queueclient.ErrNotHandedOver):
		detail = "Nothing was done: the queue has no majority or cannot be reached. Ask again."
	default:
		code = wire.Code_CODE_UNKNOWN
		detail = "Some of the work may be done, perhaps all. A GET of the list shows what is left; asking again goes on."
	}
	return problem.FromCode(code, detail)
}
