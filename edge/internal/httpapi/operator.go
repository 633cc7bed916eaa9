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
	// explainWithin is how long the leading scaler may take to answer.
	explainWithin = 2 * time.Second
	// defaultScaleFor holds where the operator does not say ForSeconds; maxScaleFor is the most they can say.
	defaultScaleFor = 60 * time.Second
	maxScaleFor     = 30 * 24 * time.Hour
	maxScaleBody    = 4 << 10 // bytes
)

// Operator is what the routes for operators need.
type Operator struct {
	// Ask is a request on the bus: the first answer, or an error when none came before ctx ended.
	Ask func(ctx context.Context, subject string, m proto.Message) ([]byte, error)
	// Do hands an operation to the queue leader.
	Do      func(context.Context, *wire.Op) (*wire.OpResult, error)
	Cluster func(context.Context) (*wire.ClusterResponse, error)
	Facts   func(context.Context) (*wire.FactsResponse, error)
	// Digest returns the digest of this edge's function table.
	Digest func() *wire.TableDigest
	// MaxReplicas is what PUT /scale may ask for where a function sets no ReplicaMax. 0: any number.
	MaxReplicas int
	Calls       Calls
	// Recall asks all edges for the attempts that they remember. With an error some are missing.
	Recall func(context.Context, *wire.AttemptsAsk) ([]*wire.Attempt, error)
	Log    *slog.Logger
}

// HandleOperator answers /explain, /debug, /scale, /restart, /pause, /keep-awake, /cluster, /activity and the details of a call.
func (a *API) HandleOperator(o Operator) {
	a.Handle(route.Explain, func(w http.ResponseWriter, r *http.Request, in *Request) {
		a.explain(o, w, r, a.fullName(in.Name))
	})
	a.Handle(route.ExplainJob, func(w http.ResponseWriter, r *http.Request, in *Request) {
		name, err := job.ParseName(in.Params[0])
		if in.Name+"/" != job.TablePrefix || err != nil {
			Refuse(w, validate.NotFound())
			return
		}
		a.explain(o, w, r, job.TablePrefix+name)
	})
	a.Handle(route.Scale, func(w http.ResponseWriter, r *http.Request, in *Request) { a.scale(o, w, r, in) })
	a.Handle(route.Restart, func(w http.ResponseWriter, r *http.Request, in *Request) { a.restart(o, w, r, in) })
	a.Handle(route.Pause, func(w http.ResponseWriter, r *http.Request, in *Request) { a.servePause(o, w, r, in) })
	a.Handle(route.KeepAwake, func(w http.ResponseWriter, r *http.Request, _ *Request) { a.serveKeepAwake(o, w, r) })
	a.Handle(route.Debug, func(w http.ResponseWriter, r *http.Request, in *Request) { a.debug(o, w, r, in) })
	a.Handle(route.Cluster, func(w http.ResponseWriter, r *http.Request, _ *Request) { o.cluster(w, r) })
	a.Handle(route.AsyncDetails, func(w http.ResponseWriter, r *http.Request, in *Request) { o.details(w, r, in) })
	a.Handle(route.Activity, func(w http.ResponseWriter, r *http.Request, in *Request) { a.activity(o, w, r, in) })
}

// fullName returns the function's key in the table, or name itself if this edge does not know the
// function.
func (a *API) fullName(name string) string {
	if f, ok := a.Find(name); ok {
		return f.Name()
	}
	return name
}

func (a *API) explain(o Operator, w http.ResponseWriter, r *http.Request, name string) {
	answer, err := o.explanation(r.Context(), name)
	switch {
	case err == nil && answer.GetFound():
		rawJSON(w, answer.GetJson())
	case err == nil && answer.GetProblem() != "":
		Refuse(w, validate.Refusal{
			Status: http.StatusNotFound, Type: "not-a-function", Title: "Not a function", Detail: answer.GetProblem() + ".",
		})
	case err == nil:
		Refuse(w, validate.NotFound())
	default:
		o.Log.Warn("no explanation from a scaler", "fn", name, "err", err)
		f, ok := a.Find(name)
		if !ok && a.Synced() && !strings.HasPrefix(name, job.TablePrefix) {
			Refuse(w, validate.NotFound())
			return
		}
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No scaler that leads answered within "+explainWithin.String()+". What this edge knows itself is in Known; calls to replicas that run go on.")
		p.Title = "No scaler leads"
		if ok {
			p.Extra = map[string]any{"Known": knownOf(f)}
		}
		problem.Write(w, p)
	}
}

func (o Operator) explanation(ctx context.Context, name string) (*wire.ExplainResponse, error) {
	return o.askScaler(ctx, &wire.ExplainRequest{Function: name})
}

func (o Operator) askScaler(ctx context.Context, request *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, explainWithin)
	defer cancel()
	data, err := o.Ask(ctx, wire.SubjectExplain, request)
	if err != nil {
		return nil, fmt.Errorf("asking the scaler: %w", err)
	}
	answer := &wire.ExplainResponse{}
	if err := proto.Unmarshal(data, answer); err != nil {
		return nil, fmt.Errorf("reading the scaler's answer: %w", err)
	}
	return answer, nil
}

// known is what this edge can tell of a function without a scaler.
type known struct {
	Function string         `json:"Function"`
	Wanted   int32          `json:"Wanted"`
	Reason   string         `json:"Reason"`
	Epoch    uint64         `json:"Epoch"`
	Seq      uint64         `json:"Seq"`
	Replicas []knownReplica `json:"Replicas"`
	Problems []string       `json:"Problems"`
}

type knownReplica struct {
	Name   string `json:"Name"`
	State  string `json:"State"`
	Detail string `json:"Detail"`
	Usable bool   `json:"Usable"` // by this edge, now
}

var replicaStates = map[wire.ReplicaState]string{
	wire.ReplicaState_REPLICA_STATE_PENDING: "Pending", wire.ReplicaState_REPLICA_STATE_STARTING: "Starting", wire.ReplicaState_REPLICA_STATE_READY: "Ready",
	wire.ReplicaState_REPLICA_STATE_DRAINING: "Draining", wire.ReplicaState_REPLICA_STATE_GONE: "Gone",
}

func knownOf(f *replica.Function) known {
	rec := f.Record()
	usable := map[string]bool{}
	for _, r := range f.Ready() {
		usable[r.Name] = true
	}
	k := known{
		Function: f.Name(), Wanted: rec.GetWanted(), Reason: rec.GetReason(),
		Epoch: rec.GetVersion().GetEpoch(), Seq: rec.GetVersion().GetSeq(),
		Replicas: []knownReplica{}, Problems: append([]string{}, rec.GetProblems()...),
	}
	for _, r := range rec.GetReplicas() {
		k.Replicas = append(k.Replicas, knownReplica{
			Name: r.GetName(), State: replicaStates[r.GetState()], Detail: r.GetDetail(), Usable: usable[r.GetName()],
		})
	}
	return k
}

// find gives the function that a request names, or answers why there is none.
func (a *API) find(w http.ResponseWriter, in *Request) (f *replica.Function, ok bool) {
	switch f, ok = a.Find(in.Name); {
	case ok:
	case !a.Synced():
		noTable(w)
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

func (a *API) scale(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	f, ok := a.find(w, in)
	if !ok {
		return
	}
	if f.Paused() {
		refusePaused(w, f)
		return
	}
	replicas, lasts, err := readScale(r, f, o.MaxReplicas)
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
	ctx, cancel := context.WithTimeout(r.Context(), queueWithin)
	defer cancel()
	result, err := o.Do(ctx, &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: f.Name(), Replicas: replicas, ForMs: uint64(lasts.Milliseconds()),
	}}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		o.Log.Warn("scale not recorded", "fn", f.Name(), "replicas", replicas, "code", result.GetCode().String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not confirm. Ask again; asking twice is asking once."))
		return
	}
	o.Log.Info("an operator asked for replicas", "fn", f.Name(), "replicas", replicas, "for", lasts)
	answer, err := o.explanation(r.Context(), f.Name())
	if err != nil || !answer.GetFound() { // the request is recorded anyway, for the next leading scaler
		o.Log.Warn("no explanation from a scaler", "fn", f.Name(), "err", err)
		WriteJSON(w, knownOf(f))
		return
	}
	rawJSON(w, answer.GetJson())
}

// readScale reads and checks what an operator asks for.
func readScale(r *http.Request, f *replica.Function, most int) (replicas int32, lasts time.Duration, err error) {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxScaleBody+1))
	if err != nil || len(data) > maxScaleBody {
		return 0, 0, fmt.Errorf("the body is a JSON object of at most %d bytes", maxScaleBody)
	}
	var asked scaleRequest
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&asked); err != nil {
		return 0, 0, fmt.Errorf(`the body is {"Replicas":n,"ForSeconds":60}: %w`, err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return 0, 0, errors.New("there is something behind the JSON object")
	}
	if asked.Replicas == nil {
		return 0, 0, errors.New("Replicas is missing") //nolint:staticcheck // the member's name, for the caller
	}
	lasts = defaultScaleFor
	if asked.ForSeconds != nil {
		if *asked.ForSeconds < 1 || *asked.ForSeconds > int64(maxScaleFor/time.Second) {
			return 0, 0, fmt.Errorf("ForSeconds is %d, from 1 to %d is possible", *asked.ForSeconds, int64(maxScaleFor/time.Second))
		}
		lasts = time.Duration(*asked.ForSeconds) * time.Second
	}
	spec := f.Spec()
	least, limit := spec.ReplicasMin, "any number"
	if spec.Scale != nil && spec.Scale.ReplicaMax != nil {
		most = *spec.Scale.ReplicaMax
	}
	if most > 0 {
		limit = strconv.Itoa(most)
	}
	if *asked.Replicas == 0 && least > 0 {
		return 0, 0, fmt.Errorf("%s has at least %d replicas (SlimFaas/ReplicasMin); "+
			"POST /restart/%[1]s replaces them by new ones", f.Name(), least)
	}
	if n := int(*asked.Replicas); n < max(least, 0) || most > 0 && n > most {
		return 0, 0, fmt.Errorf("Replicas is %d, from %d (ReplicasMin) to %s is possible for %s", n, least, limit, f.Name()) //nolint:staticcheck // as above
	}
	return *asked.Replicas, lasts, nil
}

// clusterStatus is the object of /cluster.
type clusterStatus struct {
	Installation string        `json:"Installation"`
	Queue        clusterQueue  `json:"Queue"`
	Scaler       clusterScaler `json:"Scaler"`
	Edges        []clusterEdge `json:"Edges"` // null: could not be read
}

type clusterQueue struct {
	Node         string          `json:"Node"`   // the node that answered
	Leader       string          `json:"Leader"` // empty: none known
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
	Leader string `json:"Leader"` // empty: no scaler holds the lock in the queue, and none is heard
	Epoch  uint64 `json:"Epoch"`  // of the table this edge has
}

type clusterEdge struct {
	Name    string `json:"Name"`
	Session uint64 `json:"Session"`
	Address string `json:"Address"`
}

func (o Operator) cluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), queueWithin)
	defer cancel()
	c, err := o.Cluster(ctx)
	if err != nil {
		o.Log.Warn("reading the cluster", "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No queue node answered. Sync calls to replicas that run go on without the queue."))
		return
	}
	digest := o.Digest() // on Kubernetes only the digest names the leader, because scalers elect it by a Lease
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
	// Without a leader sessions and locks cannot be read; the members still tell something.
	if facts, err := o.Facts(ctx); err != nil {
		o.Log.Warn("reading sessions and locks", "err", err)
	} else {
		s.Edges = []clusterEdge{}
		for _, x := range facts.GetSessions() {
			if x.GetKind() == wire.SessionKind_SESSION_KIND_EDGE && !x.GetVanished() && x.GetEndedUnixMs() == 0 {
				s.Edges = append(s.Edges, clusterEdge{Name: x.GetName(), Session: x.GetId(), Address: x.GetAddress()})
			}
		}
		for _, l := range facts.GetLocks() {
			if l.GetName() == wire.ScalerLock {
				s.Scaler.Leader = l.GetHolder()
			}
		}
	}
	WriteJSON(w, s)
}

// rawJSON answers 200 with JSON another program made.
func rawJSON(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = w.Write(body) // the caller is gone when this fails
}
