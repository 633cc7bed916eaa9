package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeWorkers registers and removes workers of one edge.
func (s *Server) ChangeWorkers(
	ctx context.Context, r *connect.Request[wire.ChangeWorkersRequest],
) (*connect.Response[wire.ChangeWorkersResponse], error) {
	change := r.Msg
	if err := checkWorkers(change); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return nil, s.failed(err)
	}
	plan := workerPlan{server: s, session: change.GetSession()}
	plan.answer.Verdicts = make([]wire.WorkerVerdict, len(change.GetJoins()))
	if len(change.GetJoins()) > 0 {
		plan.namespace, plan.watched = s.watchers.await(ctx)
	}
	s.config.Node.View(func(m *fsm.Machine) { plan.make(m, change) })
	if len(plan.commands) > 0 {
		results, err := s.proposeWorkers(ctx, plan.commands...)
		if err != nil {
			return nil, s.failed(err)
		}
		for i, result := range results[len(results)-len(plan.joins):] {
			//nolint:gosec // the count holds a verdict
			plan.answer.Verdicts[plan.joins[i]] = wire.WorkerVerdict(result.Count)
			if result.Code != fsm.OK {
				plan.answer.NotNow = result.Detail
			}
			if e, ok := s.config.Table.Get(change.GetJoins()[plan.joins[i]].GetFunction().GetName()); ok {
				s.FunctionChanged(e) // a workload may have taken the name since the plan was made
			}
		}
	}
	return connect.NewResponse(&plan.answer), nil
}

func checkWorkers(change *wire.ChangeWorkersRequest) error {
	if max(len(change.GetJoins()), len(change.GetLeaves())) > wire.MaxWorkerChanges {
		return fmt.Errorf("more than %d workers join or leave", wire.MaxWorkerChanges)
	}
	for _, j := range change.GetJoins() {
		w, f := j.GetWorker(), j.GetFunction()
		if w == nil || !function.ValidName(f.GetName()) ||
			max(len(w.GetId()), len(w.GetEdge()), len(f.GetNamespace())) > maxName {
			return errors.New("a worker or its function has no proper name")
		}
	}
	return nil
}

// workerPlan is what the leader makes of one request.
type workerPlan struct {
	server    *Server
	session   uint64
	namespace string // of SlimFaas; empty: there is a single namespace
	watched   bool   // a scaler hears of changes

	answer   wire.ChangeWorkersResponse
	commands []*wire.WorkerCommand // those of joins come last
	joins    []int                 // for each command of a join, its place in the request
}

func (p *workerPlan) make(m *fsm.Machine, change *wire.ChangeWorkersRequest) {
	state := fsm.StateOf[*worker.State](m)
	first := worker.Orphans(m) // workers of a dead edge must not cause a refusal
	for _, id := range change.GetLeaves() {
		if state.Worker(id) == nil {
			continue
		}
		if first == nil {
			first = &wire.WorkerCommand{}
		}
		first.Leaves = append(first.Leaves, id)
	}
	if first != nil {
		p.commands = append(p.commands, first)
	}
	notNow := p.notNow(m)
	for i, j := range change.GetJoins() {
		known, f := state.Worker(j.GetWorker().GetId()), j.GetFunction()
		if p.namespace == "" || f.GetNamespace() == p.namespace {
			f.Namespace = ""
		}
		taken, isNew := p.server.workloadHas(f.GetName()), !state.Has(f.GetName())
		taken = taken || isNew && p.server.config.Names.IsOwnShortName(f.GetName())
		switch {
		case known != nil && known.GetSession() == p.session && !taken: // the worker has fallen silent, or answers again
		case notNow != "":
			p.answer.NotNow = notNow
			continue
		case taken:
			p.answer.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD
			continue
		case isNew && worker.HasStoredCalls(m, f.GetName()):
			p.answer.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS
			p.answer.NotNow = "calls of a workload are stored under the name" // for edges that do not know the verdict
			continue
		case isNew && p.server.names.isFull(worker.Holder(f)):
			p.answer.NotNow = "too many departed names have stored calls (QUEUE_MAX_DEPARTED_NAMES)"
			continue
		}
		j.Worker.Session, j.CallsWait = p.session, m.CountersOf(f.GetName()).Unfinished() > 0
		p.commands, p.joins = append(p.commands, &wire.WorkerCommand{Join: j}), append(p.joins, i)
	}
}

// notNow says why no new worker can register at the moment; empty: workers can.
func (p *workerPlan) notNow(m *fsm.Machine) string {
	if p.server.config.Node.KindVersion(worker.Kind.Name) == 0 {
		return "a queue node runs an older release"
	}
	for _, s := range m.Sessions() {
		edge := wire.SessionKind(s.Kind) == wire.SessionKind_SESSION_KIND_EDGE
		if edge && !s.Vanished && !strings.HasSuffix(s.Incarnation, wire.KnowsWorkers) {
			return "an edge runs an older release"
		}
	}
	switch s, known := m.Session(p.session); {
	case !known || s.Vanished:
		return "the edge has no session with the queue"
	case !p.watched || !p.server.config.Table.Synced():
		return "no scaler of this release runs"
	}
	return ""
}

// workloadHas says whether calls of this name are meant for somebody else: a workload has the name, its calls are
// stored under the name, or a function is found under it as name.namespace.
func (s *Server) workloadHas(name string) bool {
	if e, ok := s.config.Names.Lookup(name); ok && e.Record.GetWorkload() != "" {
		return true
	}
	if e, ok := s.config.Table.Get(name); ok {
		return e.Record.GetKind() != wire.KindWorker
	}
	dot := strings.LastIndexByte(name, '.')
	e, ok := s.config.Table.Get(name[:max(dot, 0)])
	return ok && e.Record.GetNamespace() == name[dot+1:]
}

func (s *Server) proposeWorkers(ctx context.Context, all ...*wire.WorkerCommand) ([]fsm.Result, error) {
	commands := make([]raftcmd.Command, len(all))
	for i, c := range all {
		c.KeepMs = s.config.WorkerFunctionsKept.Milliseconds()
		body, err := proto.Marshal(c)
		if err != nil {
			return nil, fmt.Errorf("encoding a change of workers: %w", err)
		}
		commands[i] = raftcmd.ToKind{Kind: worker.Kind.Number, Body: body}
	}
	results, _, err := s.config.Node.Propose(ctx, commands)
	return results, err
}

// EndWorkerCall takes a result that a worker has sent over another connection than that of the attempt. A success
// counts also while the call waits for its next attempt. A failure counts for an attempt that is under way.
func (s *Server) EndWorkerCall(
	ctx context.Context, r *connect.Request[wire.EndWorkerCallRequest],
) (*connect.Response[wire.EndWorkerCallResponse], error) {
	result, done := r.Msg, connect.NewResponse(&wire.EndWorkerCallResponse{})
	if len(result.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("the id is not that of a call"))
	}
	id := raftcmd.ID(result.GetId())
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	var call fsm.Call
	if err := (leader{s}).Read(ctx, func(m *fsm.Machine) { call, _ = m.Call(id) }); err != nil {
		return nil, err
	}
	if !call.Attempted(result.GetFunction()) {
		return done, nil
	}
	finish, running, err := s.config.Dispatcher.Result(id, result.GetFunction(), result.GetStatus())
	switch {
	case err != nil:
		return nil, s.NotLeader()
	case finish.Outcome == raftcmd.OutcomeSucceeded:
		_, err = s.proposeWorkers(ctx, &wire.WorkerCommand{Succeeded: result})
	case running && finish.Outcome != raftcmd.OutcomeAwaiting:
		_, _, err = s.config.Node.Propose(ctx, []raftcmd.Command{finish})
	}
	if err != nil {
		return nil, s.failed(err)
	}
	return done, nil
}
