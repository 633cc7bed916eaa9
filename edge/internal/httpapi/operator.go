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
	// defaultScaleDuration applies if PUT /scale has no ForSeconds, and maxScaleDuration is the largest
	// allowed value.
	defaultScaleDuration = 60 * time.Second
	maxScaleDuration     = 30 * 24 * time.Hour
	maxScaleBody         = 4 << 10 // bytes
)

// Operator holds the dependencies of the operator routes.
type Operator struct {
	// BusRequest sends a request on the bus and returns the first reply, or an error if ctx is done first.
	BusRequest func(ctx context.Context, subject string, m proto.Message) ([]byte, error)
	// Do submits an operation to the queue's leader. Cluster returns the queue's membership, and ReadState its
	// sessions, locks and scaling overrides.
	Do        func(context.Context, *wire.Op) (*wire.OpResult, error)
	Cluster   func(context.Context) (*wire.ClusterResponse, error)
	ReadState func(context.Context) (*wire.FactsResponse, error)
	// Digest returns the digest of this edge's function table.
	Digest func() *wire.TableDigest
	// MaxReplicas limits PUT /scale for functions that set no ReplicaMax. Zero means no limit.
	MaxReplicas int
	Calls       Calls
	// CollectAttempts asks all edges for their recent delivery attempts. If it returns an error, the list is
	// incomplete.
	CollectAttempts func(context.Context, *wire.AttemptsAsk) ([]*wire.Attempt, error)
	Log             *slog.Logger
}

// HandleOperator registers /explain, /debug, /scale, /restart, /pause, /keep-awake, /cluster, /activity and
// /async-calls/{id}/details.
func (a *API) HandleOperator(o Operator) {
	a.Handle(route.Explain, func(w http.ResponseWriter, r *http.Request, in *Request) {
		a.serveExplain(o, w, r, a.fullName(in.Name))
	})
	a.Handle(route.ExplainJob, func(w http.ResponseWriter, r *http.Request, in *Request) {
		name, err := job.ParseName(in.Params[0])
		if in.Name+"/" != job.TablePrefix || err != nil {
			Refuse(w, validate.NotFound())
			return
		}
		a.serveExplain(o, w, r, job.TablePrefix+name)
	})
	a.Handle(route.Scale, func(w http.ResponseWriter, r *http.Request, in *Request) { a.serveScale(o, w, r, in) })
	a.Handle(route.Restart, func(w http.ResponseWriter, r *http.Request, in *Request) { a.serveRestart(o, w, r, in) })
	a.Handle(route.Pause, func(w http.ResponseWriter, r *http.Request, in *Request) { a.servePause(o, w, r, in) })
	a.Handle(route.KeepAwake, func(w http.ResponseWriter, r *http.Request, _ *Request) { a.serveKeepAwake(o, w, r) })
	a.Handle(route.Debug, func(w http.ResponseWriter, r *http.Request, in *Request) { a.serveDebug(o, w, r, in) })
	a.Handle(route.Cluster, func(w http.ResponseWriter, r *http.Request, _ *Request) { o.serveCluster(w, r) })
	a.Handle(route.AsyncDetails, func(w http.ResponseWriter, r *http.Request, in *Request) {
		o.serveCallDetails(w, r, in)
	})
	a.Handle(route.Activity, func(w http.ResponseWriter, r *http.Request, in *Request) { a.serveActivity(o, w, r, in) })
}

// fullName returns the function's key in the table, or name itself if this edge does not know the
// function.
func (a *API) fullName(name string) string {
	if f, ok := a.Find(name); ok {
		return f.Name()
	}
	return name
}

func (a *API) serveExplain(o Operator, w http.ResponseWriter, r *http.Request, name string) {
	response, err := o.requestExplanation(r.Context(), name)
	switch {
	case err == nil && response.GetFound():
		writeRawJSON(w, response.GetJson())
	case err == nil && response.GetProblem() != "":
		Refuse(w, validate.Refusal{
			Status: http.StatusNotFound, Type: "not-a-function", Title: "Not a function", Detail: response.GetProblem() + ".",
		})
	case err == nil:
		Refuse(w, validate.NotFound())
	default:
		o.Log.Warn("explain request to the scaler failed", "fn", name, "err", err)
		f, ok := a.Find(name)
		if !ok && a.Synced() && !strings.HasPrefix(name, job.TablePrefix) {
			Refuse(w, validate.NotFound())
			return
		}
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No scaler that leads answered within "+scalerTimeout.String()+
			". What this edge knows itself is in Known; calls to replicas that run go on.")
		p.Title = "No scaler leads"
		if ok {
			p.Extra = map[string]any{"Known": localViewOf(f)}
		}
		problem.Write(w, p)
	}
}

func (o Operator) requestExplanation(ctx context.Context, name string) (*wire.ExplainResponse, error) {
	return o.askScaler(ctx, &wire.ExplainRequest{Function: name})
}

func (o Operator) askScaler(ctx context.Context, request *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	data, err := o.BusRequest(ctx, wire.SubjectExplain, request)
	if err != nil {
		return nil, fmt.Errorf("asking the scaler: %w", err)
	}
	response := &wire.ExplainResponse{}
	if err := proto.Unmarshal(data, response); err != nil {
		return nil, fmt.Errorf("decoding the scaler's response: %w", err)
	}
	return response, nil
}

// localView is the state of a function according to this edge's function table. It is returned when no scaler
// responds.
type localView struct {
	Function string        `json:"Function"`
	Wanted   int32         `json:"Wanted"`
	Reason   string        `json:"Reason"`
	Epoch    uint64        `json:"Epoch"`
	Seq      uint64        `json:"Seq"`
	Replicas []replicaView `json:"Replicas"`
	Problems []string      `json:"Problems"`
}

type replicaView struct {
	Name   string `json:"Name"`
	State  string `json:"State"`
	Detail string `json:"Detail"`
	Usable bool   `json:"Usable"` // this edge would send calls to it now
}

var replicaStates = map[wire.ReplicaState]string{
	wire.ReplicaState_REPLICA_STATE_PENDING: "Pending", wire.ReplicaState_REPLICA_STATE_STARTING: "Starting",
	wire.ReplicaState_REPLICA_STATE_READY:    "Ready",
	wire.ReplicaState_REPLICA_STATE_DRAINING: "Draining", wire.ReplicaState_REPLICA_STATE_GONE: "Gone",
}

func localViewOf(f *replica.Function) localView {
	rec := f.Record()
	usable := map[string]bool{}
	for _, r := range f.Ready() {
		usable[r.Name] = true
	}
	k := localView{
		Function: f.Name(), Wanted: rec.GetWanted(), Reason: rec.GetReason(),
		Epoch: rec.GetVersion().GetEpoch(), Seq: rec.GetVersion().GetSeq(),
		Replicas: []replicaView{}, Problems: append([]string{}, rec.GetProblems()...),
	}
	for _, r := range rec.GetReplicas() {
		k.Replicas = append(k.Replicas, replicaView{
			Name: r.GetName(), State: replicaStates[r.GetState()], Detail: r.GetDetail(), Usable: usable[r.GetName()],
		})
	}
	return k
}

// findOrRefuse returns the function that the request names. If there is none, it writes the error response.
func (a *API) findOrRefuse(w http.ResponseWriter, in *Request) (f *replica.Function, ok bool) {
	f, ok = a.Find(in.Name)
	switch {
	case ok:
	case !a.Synced():
		refuseNotSynced(w)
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
