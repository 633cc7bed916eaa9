// Package operatorapi serves the routes with which operators inspect and control the installation.
package operatorapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/job"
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

// Queue is the part of *queueclient.Client that the operator routes use.
type Queue interface {
	// Do submits a state change to the queue's leader.
	Do(context.Context, *wire.Op) (*wire.OpResult, error)
	// ForwardOperatorRequest lets the queue's leader serve an HTTP request.
	ForwardOperatorRequest(context.Context, *wire.AskRequest) (*wire.AskResponse, error)
	// Cluster returns the queue's nodes.
	Cluster(context.Context) (*wire.ClusterResponse, error)
	// CoordinationState returns what the queue stores besides calls: the sessions of connected edges and scalers, the
	// locks, and operators' scaling overrides.
	CoordinationState(context.Context) (*wire.CoordinationState, error)
	// DemandWithHealth returns the async calls of each function, with the blocked ordering keys.
	DemandWithHealth(context.Context) (*wire.DemandReport, error)
	// GetCall reads the state of a call, and GetResult reads the function's stored response.
	GetCall(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	GetResult(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
	// ListStreams returns all streams with their subscriptions.
	ListStreams(context.Context) ([]streams.Stream, error)
	// ListCallSchedules returns a function's schedules with their latest calls.
	ListCallSchedules(ctx context.Context, function string) ([]callview.Schedule, error)
}

// Bus reaches the leading scaler. *busclient.Bus implements it.
type Bus interface {
	// Request sends a request and returns the first reply, or an error if ctx is done first.
	Request(ctx context.Context, subject string, m proto.Message) ([]byte, error)
}

// Edge is this edge, which also asks the others for what only they know. *peers.Edge implements it.
type Edge interface {
	// TableDigest returns the summary of this edge's function table: its version and the leading scaler.
	TableDigest() *wire.TableDigest
	// CollectAttempts asks all edges for their recent delivery attempts. If it returns an error, the list is
	// incomplete.
	CollectAttempts(context.Context, *wire.AttemptsAsk) ([]*wire.Attempt, error)
	// CollectRequestLines returns, by call ID, an attempt with the method and path of each call that an edge still knows.
	CollectRequestLines(ctx context.Context, calls [][]byte) map[string]*wire.Attempt
	// CollectClients asks all edges who has woken a function, who has called it last, and who holds connections to it.
	CollectClients(ctx context.Context, function string) []*wire.Attempts
	// FlushStats returns once the edges and scalers have submitted their latest statistics.
	FlushStats(context.Context)
}

// Routes serves the routes with which an administrator (operator) inspects and controls the
// installation.
type Routes struct {
	Queue Queue
	Bus   Bus
	Edge  Edge
	// MaxReplicas limits PUT /scale for functions that set no ReplicaMax. Zero means no limit.
	MaxReplicas int
	// PublicListener is the address of the public port, without a host name.
	PublicListener statusview.Address
	Log            *slog.Logger

	api *httpapi.API
}

// Register registers /explain, /debug, /scale, /restart, /names, /pause, /keep-awake, /cluster, /activity,
// /async-calls/{id}/details, and the routes that the queue's leader serves, such as /dead-letters and /history.
func Register(api *httpapi.API, o Routes) {
	o.api = api
	api.Handle(route.Explain, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		o.serveExplain(w, r, api.CanonicalFunctionName(info.Name))
	})
	api.Handle(route.ExplainJob, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		name, err := job.ParseReference(info.Params[0])
		if info.Name+"/" != job.FunctionKeyPrefix || err != nil {
			httpapi.Refuse(w, validate.NotFound())
			return
		}
		o.serveExplain(w, r, job.FunctionKeyPrefix+name)
	})
	api.Handle(route.Scale, o.serveScale)
	api.Handle(route.Restart, o.serveRestart)
	api.Handle(route.ShortName, o.serveReleaseName)
	api.Handle(route.Pause, o.servePause)
	api.Handle(route.KeepAwake, func(w http.ResponseWriter, r *http.Request, _ *httpapi.RequestInfo) {
		o.serveKeepAwake(w, r)
	})
	api.Handle(route.Debug, o.serveDebug)
	api.Handle(route.Cluster, func(w http.ResponseWriter, r *http.Request, _ *httpapi.RequestInfo) {
		o.serveCluster(w, r)
	})
	api.Handle(route.AsyncDetails, o.serveCallDetails)
	api.Handle(route.Activity, o.serveActivity)
	for family := range route.QueueFamilies {
		api.Handle(family, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
			if family == route.History || family == route.Savings {
				o.Edge.FlushStats(r.Context())
			}
			o.forwardToQueue(w, r, info)
		})
	}
}

// serveExplain serves /explain with the leading scaler's explanation of the replica count of a function or
// job. If no scaler responds, the error includes what this edge knows about the function.
func (o Routes) serveExplain(w http.ResponseWriter, r *http.Request, name string) {
	response, err := o.requestExplanation(r.Context(), name)
	switch {
	case err == nil && response.GetFound():
		writeRawJSON(w, o.completeExplanation(r.Context(), name, response.GetJson()))
	case err == nil && response.GetProblem() != "":
		httpapi.Refuse(w, validate.Refusal{
			Status: http.StatusNotFound,
			Type:   "not-a-function",
			Title:  "Not a function",
			Detail: response.GetProblem() + ".",
		})
	case err == nil:
		httpapi.Refuse(w, validate.NotFound())
	default:
		o.Log.Warn("explain request to the scaler failed", "fn", name, "err", err)
		f, ok := o.api.FindFunction(name)
		if !ok && o.api.FunctionTable.Synced() && !strings.HasPrefix(name, job.FunctionKeyPrefix) {
			httpapi.Refuse(w, validate.NotFound())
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

// completeExplanation adds what the queue and the edges know about a function to the scaler's explanation.
func (o Routes) completeExplanation(ctx context.Context, name string, explanation []byte) []byte {
	f, ok := o.api.Functions.Get(name)
	if !ok {
		return explanation
	}
	return statusview.Edit(explanation, func(e *statusview.Explanation) {
		if f.Record().GetWorkload() != "" {
			e.Namespace = f.Record().GetNamespace()
		}
		o.addStreamWarnings(ctx, f, e)
		o.addHeldBackCalls(ctx, f, e)
		o.addSchedules(ctx, f, e)
		o.addSkippedEvents(ctx, f, e)
		o.addClients(ctx, f, e)
	})
}

func (o Routes) requestExplanation(ctx context.Context, name string) (*wire.ExplainResponse, error) {
	return o.queryLeadingScaler(ctx, &wire.ExplainRequest{Function: name})
}

// queryLeadingScaler sends a request to the leading scaler. Despite its name, wire.ExplainRequest also
// carries requests for restarts, pause checks and metrics.
func (o Routes) queryLeadingScaler(
	ctx context.Context, request *wire.ExplainRequest,
) (*wire.ExplainResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	data, err := o.Bus.Request(ctx, wire.SubjectExplain, request)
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
	record := f.DetailedRecord().For(access.AnyOperator())
	acceptsCalls := map[string]bool{}
	for _, r := range f.UsableReplicas() {
		acceptsCalls[r.Name] = true
	}
	state := localFunctionState{
		Function:         f.Name(),
		DesiredReplicas:  record.GetDesiredReplicas(),
		Reason:           record.GetReason(),
		Epoch:            record.GetVersion().GetEpoch(),
		Seq:              record.GetVersion().GetSeq(),
		Replicas:         []replicaJSON{},
		AnnotationErrors: append([]string{}, record.GetProblems()...),
	}
	for _, r := range record.GetReplicas() {
		state.Replicas = append(state.Replicas, replicaJSON{
			Name:         r.GetName(),
			State:        replicaStateNames[r.GetState()],
			Detail:       r.GetDetail(),
			AcceptsCalls: acceptsCalls[r.GetName()],
		})
	}
	return state
}

// writeRawJSON responds with 200 and a body that is already encoded as JSON.
func writeRawJSON(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = w.Write(body) // fails only if the caller is gone
}
