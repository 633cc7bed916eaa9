package operatorapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// queueMutationTimeout is the timeout for a mutating request, which may affect all dead letters of a function.
const queueMutationTimeout = 60 * time.Second

// forwardToQueue lets the queue's leader serve a request. A wire.AskRequest is such a forwarded HTTP request, and a
// wire.AskResponse its response.
func (o Routes) forwardToQueue(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	path, functionName := "/"+info.Family.FirstSegment(), info.Name
	if info.Family == route.AsyncRetry {
		path = info.Family.PathTemplate()
	}
	if functionName != "" {
		// The queue expects the route's pattern, with "{}" in place of the function's name.
		path += "/{}" + strings.TrimSuffix(info.Subpath, "/")
	} else {
		query, _ := url.ParseQuery(info.Query) // the queue reports an invalid query
		functionName = query.Get("function")
	}
	isMutation, timeout := r.Method != http.MethodGet, httpapi.QueueTimeout
	if isMutation {
		timeout = queueMutationTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	response, err := o.Queue.ForwardOperatorRequest(ctx, &wire.AskRequest{
		Method:   r.Method,
		Route:    []byte(path),
		Function: []byte(o.api.CanonicalFunctionName(functionName)),
		Query:    []byte(info.Query),
		Operator: info.Caller.May(access.Operate),
	})
	log := o.Log.With("route", r.Method+" "+path, "fn", functionName)
	if err != nil {
		if isMutation || r.Context().Err() == nil {
			log.Warn("operator request to the queue failed", "err", err)
		}
		var problems httpapi.QueueProblems
		if isMutation {
			problems.Unknown = problem.FromCode(wire.Code_CODE_UNKNOWN, "The operation may have been applied in part or in "+
				"full. List the calls to see what remains, or repeat the request to continue.")
		}
		problem.Write(w, problems.For(err))
		return
	}
	if isMutation && response.GetStatus() == http.StatusOK {
		log.Info("operator modified stored calls", "did", string(response.GetBody()))
	}
	if info.Family == route.AsyncCalls && !isMutation && response.GetStatus() == http.StatusOK {
		response.Body = o.addRequestLines(ctx, response.GetBody())
	}
	httpapi.RelayResponse(w, response)
}

// addRequestLines completes a list of calls with the method and path of the finished ones, which the queue has deleted.
// It keeps the fields that only a newer queue knows.
func (o Routes) addRequestLines(ctx context.Context, list []byte) []byte {
	var lines []callview.Line
	if json.Unmarshal(list, &lines) != nil {
		return list
	}
	var calls [][]byte
	indexByCall := map[string]int{}
	for i := range lines {
		if id, err := callid.Parse(lines[i].ID); err == nil && lines[i].Method == "" && lines[i].Tries > 0 {
			calls = append(calls, id[:])
			indexByCall[string(id[:])] = i
		}
	}
	attempts := o.Edge.CollectRequestLines(ctx, calls)
	var objects []map[string]json.RawMessage
	if len(attempts) == 0 || json.Unmarshal(list, &objects) != nil {
		return list
	}
	for call, i := range indexByCall {
		objects[i]["Method"], _ = json.Marshal(attempts[call].GetMethod()) // a string always encodes
		objects[i]["Path"], _ = json.Marshal(attempts[call].GetPath())
	}
	completed, err := json.Marshal(objects)
	if err != nil {
		return list
	}
	return completed
}
