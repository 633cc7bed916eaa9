package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// scalerTimeout is the timeout for a request to the leading scaler.
	scalerTimeout = 2 * time.Second
	// defaultScaleDuration is how long a replica count set by PUT /scale stays in effect if the request has
	// no ForSeconds. maxScaleDuration is the longest that a request may ask for.
	defaultScaleDuration = 60 * time.Second
	maxScaleDuration     = 30 * 24 * time.Hour
	maxScaleBodyBytes    = 4 << 10
)

// OperatorRoutes serves the routes with which an administrator (operator) inspects and controls the
// installation.
type OperatorRoutes struct {
	// BusRequest sends a request on the bus and returns the first reply, or an error if ctx is done first.
	BusRequest func(ctx context.Context, subject string, m proto.Message) ([]byte, error)
	// SubmitOp submits a state change to the queue's leader. FetchQueueMembers returns the queue's nodes.
	// FetchCoordinationState returns what the queue stores besides calls: the sessions of connected edges and
	// scalers, the locks, and operators' scaling overrides.
	SubmitOp               func(context.Context, *wire.Op) (*wire.OpResult, error)
	FetchQueueMembers      func(context.Context) (*wire.ClusterResponse, error)
	FetchCoordinationState func(context.Context) (*wire.FactsResponse, error)
	// FunctionTableDigest returns the summary of this edge's function table: its version and the leading
	// scaler.
	FunctionTableDigest func() *wire.TableDigest
	// MaxReplicas limits PUT /scale for functions that set no ReplicaMax. Zero means no limit.
	MaxReplicas int
	// CallReader reads the call that /async-calls/{id}/details describes.
	CallReader CallReader
	// CollectAttempts asks all edges for their recent delivery attempts. If it returns an error, the list is
	// incomplete.
	CollectAttempts func(context.Context, *wire.AttemptsAsk) ([]*wire.Attempt, error)
	// CollectClients asks all edges who last woke the functions in a wake loop, and who holds connections to one function.
	CollectClients func(ctx context.Context, function string) (wakers, holders []*wire.Client)
	Log            *slog.Logger
}

// HandleOperator registers /explain, /debug, /scale, /restart, /pause, /keep-awake, /cluster, /activity and
// /async-calls/{id}/details.
func (a *API) HandleOperator(o OperatorRoutes) {
	a.Handle(route.Explain, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		a.serveExplain(o, w, r, a.canonicalFunctionName(info.Name))
	})
	a.Handle(route.ExplainJob, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		name, err := job.ParseName(info.Params[0])
		if info.Name+"/" != job.FunctionKeyPrefix || err != nil {
			Refuse(w, validate.NotFound())
			return
		}
		a.serveExplain(o, w, r, job.FunctionKeyPrefix+name)
	})
	a.Handle(route.Scale, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) { a.serveScale(o, w, r, info) })
	a.Handle(route.Restart, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		a.serveRestart(o, w, r, info)
	})
	a.Handle(route.Pause, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) { a.servePause(o, w, r, info) })
	a.Handle(route.KeepAwake, func(w http.ResponseWriter, r *http.Request, _ *RequestInfo) { a.serveKeepAwake(o, w, r) })
	a.Handle(route.Debug, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) { a.serveDebug(o, w, r, info) })
	a.Handle(route.Cluster, func(w http.ResponseWriter, r *http.Request, _ *RequestInfo) { o.serveCluster(w, r) })
	a.Handle(route.AsyncDetails, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		o.serveCallDetails(w, r, info)
	})
	a.Handle(route.Activity, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		a.serveActivity(o, w, r, info)
	})
}

// canonicalFunctionName returns the name under which the function table lists a function, or name itself if
// this edge does not know the function.
func (a *API) canonicalFunctionName(name string) string {
	if f, ok := a.FindFunction(name); ok {
		return f.Name()
	}
	return name
}

// serveExplain serves /explain with the leading scaler's explanation of the replica count of a function or
// job. If no scaler responds, the error includes what this edge knows about the function.
func (a *API) serveExplain(o OperatorRoutes, w http.ResponseWriter, r *http.Request, name string) {
	response, err := o.requestExplanation(r.Context(), name)
	switch {
	case err == nil && response.GetFound():
		explanation := a.addStreamWarnings(r.Context(), name, response.GetJson())
		writeRawJSON(w, a.addClients(r.Context(), o, name, explanation))
	// Problem says why the scaler does not treat the workload with this name as a function.
	case err == nil && response.GetProblem() != "":
		Refuse(w, validate.Refusal{
			Status: http.StatusNotFound, Type: "not-a-function", Title: "Not a function", Detail: response.GetProblem() + ".",
		})
	case err == nil:
		Refuse(w, validate.NotFound())
	default:
		o.Log.Warn("explain request to the scaler failed", "fn", name, "err", err)
		f, ok := a.FindFunction(name)
		if !ok && a.FunctionTableSynced() && !strings.HasPrefix(name, job.FunctionKeyPrefix) {
			Refuse(w, validate.NotFound())
			return
		}
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The leading scaler did not respond within "+
			scalerTimeout.String()+". The Known field has this edge's view of the function. Calls to running replicas are "+
			"not affected.")
		p.Title = "Scaler unavailable"
		if ok {
			p.Extra = map[string]any{"Known": localFunctionStateOf(f)}
		}
		problem.Write(w, p)
	}
}

func (o OperatorRoutes) requestExplanation(ctx context.Context, name string) (*wire.ExplainResponse, error) {
	return o.queryLeadingScaler(ctx, &wire.ExplainRequest{Function: name})
}

// queryLeadingScaler sends a request to the leading scaler. Despite its name, wire.ExplainRequest also
// carries requests for restarts, pause checks and metrics.
func (o OperatorRoutes) queryLeadingScaler(
	ctx context.Context, request *wire.ExplainRequest,
) (*wire.ExplainResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	data, err := o.BusRequest(ctx, wire.SubjectExplain, request)
	if err != nil {
		return nil, fmt.Errorf("querying the scaler: %w", err)
	}
	response := &wire.ExplainResponse{}
	if err := proto.Unmarshal(data, response); err != nil {
		return nil, fmt.Errorf("decoding the scaler's response: %w", err)
	}
	return response, nil
}

// localFunctionState is the state of a function according to this edge's function table. It is returned when
// no scaler responds. Epoch and Seq are the version of the function's entry: the leading scaler's term, and a
// sequence number.
type localFunctionState struct {
	Function         string        `json:"Function"`
	DesiredReplicas  int32         `json:"Wanted"`
	Reason           string        `json:"Reason"`
	Epoch            uint64        `json:"Epoch"`
	Seq              uint64        `json:"Seq"`
	Replicas         []replicaJSON `json:"Replicas"`
	AnnotationErrors []string      `json:"Problems"`
}

type replicaJSON struct {
	Name         string `json:"Name"`
	State        string `json:"State"`
	Detail       string `json:"Detail"` // the orchestrator's explanation of State, if any
	AcceptsCalls bool   `json:"Usable"` // this edge would send calls to it now
}

var replicaStateNames = map[wire.ReplicaState]string{
	wire.ReplicaState_REPLICA_STATE_PENDING: "Pending", wire.ReplicaState_REPLICA_STATE_STARTING: "Starting",
	wire.ReplicaState_REPLICA_STATE_READY:    "Ready",
	wire.ReplicaState_REPLICA_STATE_DRAINING: "Draining", wire.ReplicaState_REPLICA_STATE_GONE: "Gone",
}

func localFunctionStateOf(f *replica.Function) localFunctionState {
	record := f.Record()
	acceptsCalls := map[string]bool{}
	for _, r := range f.UsableReplicas() {
		acceptsCalls[r.Name] = true
	}
	state := localFunctionState{
		Function: f.Name(), DesiredReplicas: record.GetWanted(), Reason: record.GetReason(),
		Epoch: record.GetVersion().GetEpoch(), Seq: record.GetVersion().GetSeq(),
		Replicas: []replicaJSON{}, AnnotationErrors: append([]string{}, record.GetProblems()...),
	}
	for _, r := range record.GetReplicas() {
		state.Replicas = append(state.Replicas, replicaJSON{
			Name: r.GetName(), State: replicaStateNames[r.GetState()], Detail: r.GetDetail(),
			AcceptsCalls: acceptsCalls[r.GetName()],
		})
	}
	return state
}

// findFunctionOrRefuse returns the function that the request names. If there is none, it writes the error response.
func (a *API) findFunctionOrRefuse(w http.ResponseWriter, info *RequestInfo) (f *replica.Function, ok bool) {
	f, ok = a.FindFunction(info.Name)
	switch {
	case ok:
	case !a.FunctionTableSynced():
		refuseFunctionTableNotSynced(w)
	default:
		Refuse(w, validate.NotFound())
	}
	return f, ok
}

// writeRawJSON responds with 200 and a body that is already encoded as JSON.
func writeRawJSON(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = w.Write(body) // fails only if the caller is gone
}
