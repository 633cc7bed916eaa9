package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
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
	// Do submits an operation to the queue's leader. Cluster returns the queue's membership, and Facts its
	// sessions, locks and scaling overrides.
	Do      func(context.Context, *wire.Op) (*wire.OpResult, error)
	Cluster func(context.Context) (*wire.ClusterResponse, error)
	Facts   func(context.Context) (*wire.FactsResponse, error)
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
	a.Handle(route.AsyncDetails, func(w http.ResponseWriter, r *http.Request, in *Request) { o.serveCallDetails(w, r, in) })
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
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No scaler that leads answered within "+scalerTimeout.String()+". What this edge knows itself is in Known; calls to replicas that run go on.")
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
	wire.ReplicaState_REPLICA_STATE_PENDING: "Pending", wire.ReplicaState_REPLICA_STATE_STARTING: "Starting", wire.ReplicaState_REPLICA_STATE_READY: "Ready",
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
	switch f, ok = a.Find(in.Name); {
	case ok:
	case !a.Synced():
		refuseNotSynced(w)
	default:
		Refuse(w, validate.NotFound())
	}
	return f, ok
}

// scaleRequest is the body of PUT /scale.
type scaleRequest struct {
	Replicas   *int32 `json:"Replicas"`
	ForSeconds *int64 `json:"ForSeconds"`
}

func (a *API) serveScale(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	f, ok := a.findOrRefuse(w, in)
	if !ok {
		return
	}
	if f.Paused() {
		refusePaused(w, f)
		return
	}
	replicas, duration, err := parseScaleRequest(r, f, o.MaxReplicas)
	if err != nil {
		Refuse(w, validate.Refusal{Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request", Detail: err.Error()})
		return
	}
	if record := f.Record(); record.GetNoScaleDown() != "" && replicas < record.GetWanted() {
		problem.Write(w, problem.Problem{
			Status: http.StatusConflict, Type: "urn:slimfaas:not-scaled-down", Title: "The function cannot be scaled down",
			Detail: f.Name() + " keeps its replicas: " + record.GetNoScaleDown() + ".",
		})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	result, err := o.Do(ctx, &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: f.Name(), Replicas: replicas, ForMs: uint64(duration.Milliseconds()),
	}}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		o.Log.Warn("scale not recorded", "fn", f.Name(), "replicas", replicas, "code", result.GetCode().String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not confirm. Ask again; asking twice is asking once."))
		return
	}
	o.Log.Info("operator scaled a function", "fn", f.Name(), "replicas", replicas, "for", duration)
	response, err := o.requestExplanation(r.Context(), f.Name())
	if err != nil || !response.GetFound() { // the request is stored anyway, for the next leading scaler
		o.Log.Warn("explain request to the scaler failed", "fn", f.Name(), "err", err)
		WriteJSON(w, localViewOf(f))
		return
	}
	writeRawJSON(w, response.GetJson())
}

// parseScaleRequest reads and validates the body of PUT /scale. maxReplicas applies if the function sets no
// ReplicaMax.
func parseScaleRequest(r *http.Request, f *replica.Function, maxReplicas int) (replicas int32, duration time.Duration, err error) {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxScaleBody+1))
	if err != nil || len(data) > maxScaleBody {
		return 0, 0, fmt.Errorf("the body is a JSON object of at most %d bytes", maxScaleBody)
	}
	var request scaleRequest
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&request); err != nil {
		return 0, 0, fmt.Errorf(`the body is {"Replicas":n,"ForSeconds":60}: %w`, err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return 0, 0, errors.New("there is something behind the JSON object")
	}
	if request.Replicas == nil {
		return 0, 0, errors.New("Replicas is missing") //nolint:staticcheck // starts with a JSON field name
	}
	duration = defaultScaleDuration
	if request.ForSeconds != nil {
		if *request.ForSeconds < 1 || *request.ForSeconds > int64(maxScaleDuration/time.Second) {
			return 0, 0, fmt.Errorf("ForSeconds is %d, from 1 to %d is possible", *request.ForSeconds, int64(maxScaleDuration/time.Second))
		}
		duration = time.Duration(*request.ForSeconds) * time.Second
	}
	spec := f.Spec()
	minReplicas, limit := spec.ReplicasMin, "any number"
	if spec.Scale != nil && spec.Scale.ReplicaMax != nil {
		maxReplicas = *spec.Scale.ReplicaMax
	}
	if maxReplicas > 0 {
		limit = strconv.Itoa(maxReplicas)
	}
	if *request.Replicas == 0 && minReplicas > 0 {
		return 0, 0, fmt.Errorf("%s has at least %d replicas (SlimFaas/ReplicasMin); "+
			"POST /restart/%[1]s replaces them by new ones", f.Name(), minReplicas)
	}
	if n := int(*request.Replicas); n < max(minReplicas, 0) || maxReplicas > 0 && n > maxReplicas {
		return 0, 0, fmt.Errorf("Replicas is %d, from %d (ReplicasMin) to %s is possible for %s", n, minReplicas, limit, f.Name()) //nolint:staticcheck // as above
	}
	return *request.Replicas, duration, nil
}

// clusterStatus is the response of /cluster.
type clusterStatus struct {
	Installation string        `json:"Installation"`
	Queue        clusterQueue  `json:"Queue"`
	Scaler       clusterScaler `json:"Scaler"`
	Edges        []clusterEdge `json:"Edges"` // null if the sessions could not be read
}

type clusterQueue struct {
	Node         string          `json:"Node"`   // the node that responded
	Leader       string          `json:"Leader"` // empty if unknown
	Term         uint64          `json:"Term"`
	AppliedIndex uint64          `json:"AppliedIndex"`
	CommitIndex  uint64          `json:"CommitIndex"`
	Members      []clusterMember `json:"Members"`
}

type clusterMember struct {
	Name        string `json:"Name"`
	RaftAddress string `json:"RaftAddress"`
	APIAddress  string `json:"ApiAddress"`
	Voter       bool   `json:"Voter"`
}

type clusterScaler struct {
	Leader string `json:"Leader"` // empty if no scaler holds the lock or sends digests
	Epoch  uint64 `json:"Epoch"`  // of this edge's function table
}

type clusterEdge struct {
	Name    string `json:"Name"`
	Session uint64 `json:"Session"`
	Address string `json:"Address"`
}

func (o Operator) serveCluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	c, err := o.Cluster(ctx)
	if err != nil {
		o.Log.Warn("reading the cluster", "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No queue node answered. Sync calls to replicas that run go on without the queue."))
		return
	}
	digest := o.Digest() // on Kubernetes, scalers elect by Lease, so only the digest names the leader
	s := clusterStatus{
		Installation: c.GetInstallation(),
		Queue: clusterQueue{
			Node: c.GetNode(), Leader: c.GetLeader(), Term: c.GetTerm(),
			AppliedIndex: c.GetAppliedIndex(), CommitIndex: c.GetCommitIndex(), Members: []clusterMember{},
		},
		Scaler: clusterScaler{Leader: digest.GetLeader(), Epoch: digest.GetVersion().GetEpoch()},
	}
	for _, m := range c.GetMembers() {
		s.Queue.Members = append(s.Queue.Members, clusterMember{Name: m.GetName(), RaftAddress: m.GetRaftAddress(), APIAddress: m.GetApiAddress(), Voter: m.GetVoter()})
	}
	// Sessions and locks cannot be read without a queue leader, but the member list is still useful.
	if state, err := o.Facts(ctx); err != nil {
		o.Log.Warn("reading sessions and locks", "err", err)
	} else {
		s.Edges = []clusterEdge{}
		for _, x := range state.GetSessions() {
			if x.GetKind() == wire.SessionKind_SESSION_KIND_EDGE && !x.GetVanished() && x.GetEndedUnixMs() == 0 {
				s.Edges = append(s.Edges, clusterEdge{Name: x.GetName(), Session: x.GetId(), Address: x.GetAddress()})
			}
		}
		for _, l := range state.GetLocks() {
			if l.GetName() == wire.ScalerLock {
				s.Scaler.Leader = l.GetHolder()
			}
		}
	}
	WriteJSON(w, s)
}

// writeRawJSON responds with 200 and a body that is already encoded as JSON.
func writeRawJSON(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = w.Write(body) // fails only if the caller is gone
}
