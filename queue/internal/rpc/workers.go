package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeWorkers registers (joins) and removes (leaves) workers of one edge.
//
// The response has one verdict per join, which accepts or refuses it. If a join's verdict is left at zero,
// the worker must retry later, and the response's RetryReason gives the reason.
func (s *Server) ChangeWorkers(
	ctx context.Context, r *connect.Request[wire.ChangeWorkersRequest],
) (*connect.Response[wire.ChangeWorkersResponse], error) {
	change := r.Msg
	if err := validateWorkerChanges(change); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return nil, s.toRPCError(err)
	}
	plan := workerPlan{server: s, session: change.GetSession()}
	plan.response.Verdicts = make([]wire.WorkerVerdict, len(change.GetJoins()))
	plan.response.Names = make([]string, len(change.GetJoins()))
	if len(change.GetJoins()) > 0 {
		// New workers are accepted only while a scaler polls for them. Wait briefly in case it is between two
		// polls.
		plan.homeNamespace, plan.scalerIsWatching = s.workerWatchState.awaitWatcher(ctx)
	}
	s.config.Streams.View(func(m *fsm.Machine, d streams.Directory) { plan.build(m, d, change) })
	if len(plan.commands) > 0 {
		results, err := s.proposeWorkerCommands(ctx, plan.commands...)
		if err != nil {
			return nil, s.toRPCError(err)
		}
		for i, result := range results[len(results)-len(plan.joinIndexes):] {
			// For a join, the state machine returns its verdict in the Count field.
			plan.response.Verdicts[plan.joinIndexes[i]] = wire.WorkerVerdict(result.Count)
			if result.Code != fsm.OK {
				plan.response.RetryReason = result.Detail
			}
			name := change.GetJoins()[plan.joinIndexes[i]].GetFunction().GetName()
			e, ok := s.config.Names.WorkloadOf(name)
			if !ok {
				e, ok = s.config.Table.Get(name)
			}
			if ok {
				// A workload may have taken the name since the plan was made. If so, this has the worker
				// unregistered again.
				s.OnFunctionChanged(e)
			}
		}
	}
	return connect.NewResponse(&plan.response), nil
}

func validateWorkerChanges(change *wire.ChangeWorkersRequest) error {
	if max(len(change.GetJoins()), len(change.GetLeaves())) > wire.MaxWorkerChanges {
		return fmt.Errorf("more than %d worker changes in one request", wire.MaxWorkerChanges)
	}
	for _, j := range change.GetJoins() {
		w, f := j.GetWorker(), j.GetFunction()
		if w == nil || !function.ValidName(f.GetName()) ||
			max(len(w.GetId()), len(w.GetEdge()), len(f.GetNamespace()), len(j.GetNaming().GetEnvironment())) > maxNameBytes {
			return errors.New("a worker or its function has an invalid name")
		}
	}
	return nil
}

// workerPlan holds the commands and verdicts that the leader derives from one ChangeWorkers request.
type workerPlan struct {
	server           *Server
	session          uint64
	homeNamespace    string // the namespace SlimFaas runs in; empty unless it manages several namespaces
	scalerIsWatching bool   // a scaler is polling for changes to workers

	response    wire.ChangeWorkersResponse
	commands    []*wire.WorkerCommand // the joins come last
	joinIndexes []int                 // for each join command, its index in the request
}

// build fills in the plan from the state in m: first a command that removes workers, then a command or a
// refusal for each join.
func (p *workerPlan) build(m *fsm.Machine, d streams.Directory, change *wire.ChangeWorkersRequest) {
	state := fsm.StateOf[*workerfsm.State](m)
	removals := workerfsm.RemoveOrphansCommand(m) // workers of a dead edge must not cause a refusal
	for _, id := range change.GetLeaves() {
		if state.Worker(id) == nil {
			continue
		}
		if removals == nil {
			removals = &wire.WorkerCommand{}
		}
		removals.Leaves = append(removals.Leaves, id)
	}
	if removals != nil {
		p.commands = append(p.commands, removals)
	}
	retryReason := p.reasonToRetryLater(m)
	for i, j := range change.GetJoins() {
		registered, f := state.Worker(j.GetWorker().GetId()), j.GetFunction()
		if reason := p.nameWorker(state, j); reason != "" {
			p.response.RetryReason = reason
			continue
		}
		p.response.Names[i] = f.GetName()
		isNameTaken := p.server.isWorkloadName(f.GetName())
		isWorkerName := state.HasFunction(f.GetName())
		isNewName := !isWorkerName || state.IsReserved(f.GetName())
		j.HasStoredState = p.isClosedTo(m, f) // the state machine then keeps a worker's name in its namespace
		// A workload in the namespace SlimFaas runs in keeps its bare name reserved, even while the function
		// table lists it as name.namespace.
		isNameTaken = isNameTaken || (isNewName && p.server.config.Names.IsShortNameInInstallNamespace(f.GetName()))
		namespace := cmp.Or(f.GetNamespace(), p.homeNamespace)
		hasStreamConflict, streamRetryReason := p.server.checkWorkerStreams(m, d, f, namespace)
		switch {
		case registered != nil && registered.GetSession() == p.session && !isNameTaken:
			// already registered in this session: the join only updates the worker's status, so it needs no
			// checks
		case retryReason != "":
			p.response.RetryReason = retryReason
			continue
		case isNameTaken:
			p.response.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD // refused: a workload has the name
			continue
		case !isWorkerName && workerfsm.HasStoredCalls(m, f.GetName()):
			p.response.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS
			// Refused: the worker would receive the calls that a removed workload left under this name.
			p.response.RetryReason = "a workload's calls are stored under this name"
			continue
		case !isWorkerName && j.GetHasStoredState():
			p.response.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE
			continue
		case isNewName && p.server.workerNames.isOverDepartedNameQuota(workerfsm.QuotaOwner(f)):
			// A departed name is a function name whose workers have all left. Such names are limited for each
			// owner: an API key's owner, all external workers together, or a namespace.
			p.response.RetryReason = "too many names of disconnected workers have stored calls (QUEUE_MAX_DEPARTED_NAMES)"
			continue
		case hasStreamConflict:
			p.response.Verdicts[i] = wire.WorkerVerdict_WORKER_VERDICT_STREAM_CONFLICT
			continue
		case streamRetryReason != "":
			p.response.RetryReason = streamRetryReason
			continue
		}
		j.Worker.Session = p.session
		p.commands, p.joinIndexes = append(p.commands, &wire.WorkerCommand{Join: j}), append(p.joinIndexes, i)
	}
}

// reasonToRetryLater returns the reason why no new worker can register at the moment, or "".
func (p *workerPlan) reasonToRetryLater(m *fsm.Machine) string {
	switch s, sessionExists := m.Session(p.session); {
	case !sessionExists || s.Expired:
		return "the edge has no session with the queue"
	case !p.scalerIsWatching || !p.server.config.Table.Synced():
		return "no scaler of this release is running"
	}
	return ""
}

// isWorkloadName reports whether name belongs to a workload: a workload has it, a workload's calls are stored
// under it, or it addresses a function as name.namespace.
func (s *Server) isWorkloadName(name string) bool {
	if e, ok := s.config.Names.Lookup(name); ok && e.Record.GetWorkload() != "" {
		return true
	}
	if e, ok := s.config.Table.Get(name); ok {
		return e.Record.GetKind() != wire.KindWorker
	}
	shortName, namespace, isQualified := strings.CutLast(name, ".")
	e, ok := s.config.Table.Get(shortName)
	return isQualified && ok && e.Record.GetNamespace() == namespace
}

func (s *Server) proposeWorkerCommands(
	ctx context.Context, workerCommands ...*wire.WorkerCommand,
) ([]fsm.Result, error) {
	commands := make([]raftcmd.Command, len(workerCommands))
	for i, c := range workerCommands {
		c.KeepMs = cmp.Or(c.GetKeepMs(), s.config.WorkerFunctionRetention.Milliseconds())
		body, err := proto.Marshal(c)
		if err != nil {
			return nil, fmt.Errorf("encoding a worker change: %w", err)
		}
		commands[i] = raftcmd.KindCommand{Kind: workerfsm.Kind.Number, Body: body}
	}
	results, _, err := s.config.Node.Propose(ctx, commands)
	return results, err
}

// EndWorkerCall is the RPC that records the result of an async call when the worker reports it on another
// connection than the one on which it received the call. A success is recorded even if the call is already
// waiting for a retry. A failure is recorded only while an attempt is running.
func (s *Server) EndWorkerCall(
	ctx context.Context, r *connect.Request[wire.EndWorkerCallRequest],
) (*connect.Response[wire.EndWorkerCallResponse], error) {
	result, resp := r.Msg, connect.NewResponse(&wire.EndWorkerCallResponse{})
	if len(result.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("invalid call ID"))
	}
	id := raftcmd.ID(result.GetId())
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return nil, s.toRPCError(err)
	}
	report := dispatch.Report{ID: id, Function: result.GetFunction(), Status: result.GetStatus()}
	command, err := s.config.Dispatcher.PrepareReport(report)
	switch {
	case errors.Is(err, dispatch.ErrNotLeading):
		return nil, s.NotLeader()
	case errors.Is(err, dispatch.ErrNoAttempt):
		return resp, nil
	case command != nil:
		_, _, err = s.config.Node.Propose(ctx, []raftcmd.Command{command})
	}
	if err != nil {
		return nil, s.toRPCError(err)
	}
	return resp, nil
}
