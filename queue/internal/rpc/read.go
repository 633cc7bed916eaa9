package rpc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// GetCall returns one call. If the request has a wait time, it responds when the call has finished or the
// time is up.
func (s *Server) GetCall(
	ctx context.Context, r *connect.Request[wire.GetCallRequest],
) (*connect.Response[wire.GetCallResponse], error) {
	if len(r.Msg.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	id := raftcmd.ID(r.Msg.GetId())
	var call fsm.Call
	var known bool
	err := s.longPoll(ctx, id, r.Msg.GetWaitMs(), func() (finished bool, err error) {
		call, known, err = s.lookupCall(ctx, id)
		return !known || call.FinishedUnixMs != 0, err
	})
	if err != nil {
		return nil, err
	}
	if !known {
		return connect.NewResponse(&wire.GetCallResponse{}), nil
	}
	resp := &wire.GetCallResponse{Call: s.describeCall(call)}
	if r.Msg.GetWithRequest() {
		resp.Request = s.loadRequest(call)
	}
	return connect.NewResponse(resp), nil
}

// loadRequest returns the stored request of a call, or nil if it is no longer stored.
func (s *Server) loadRequest(c fsm.Call) []byte {
	if c.FinishedUnixMs != 0 && c.State != fsm.Dead {
		return nil
	}
	payload, err := s.config.Node.Payload(c.Seq)
	if err != nil { // the call has just finished
		s.config.Log.Debug("stored request not available", "id", c.ID.String(), "err", err)
		return nil
	}
	return payload
}

const (
	// requestPreviewBytes is how much of each request a list includes: enough for the method and most paths.
	requestPreviewBytes = 2 << 10
	// maxListReadBytes limits the request bytes that are read for one list. Further calls are listed without
	// a preview.
	maxListReadBytes = 32 << 20
)

// describeCalls converts calls for a list, each with a preview of its request.
func (s *Server) describeCalls(calls []fsm.Call) []*wire.Call {
	all := make([]*wire.Call, len(calls))
	remaining := maxListReadBytes
	for i, c := range calls {
		all[i] = s.describeCall(c)
		remaining -= int(c.Size)
		if remaining >= 0 {
			request := s.loadRequest(c)
			all[i].Beginning = request[:min(len(request), requestPreviewBytes)]
		}
	}
	return all
}

func (s *Server) lookupCall(ctx context.Context, id raftcmd.ID) (c fsm.Call, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return c, false, err
	}
	s.config.Node.View(func(m *fsm.Machine) { c, ok = m.Call(id) })
	return c, ok, nil
}

func (s *Server) describeCall(c fsm.Call) *wire.Call {
	attempts := c.MaxAttempts
	if attempts == 0 {
		if e, ok := s.config.Names.Lookup(c.Function); ok { // no attempt yet, so use the current configuration
			attempts = uint32(1 + len(e.Spec.Configuration.DefaultAsync.TimeoutRetries))
		}
	}
	size := uint64(c.Size)
	if c.Body != nil {
		size += c.Body.Size
	}
	return &wire.Call{
		Id: c.ID[:], Function: s.config.Names.Public(c.Function), State: wire.CallState(c.State), Tries: c.Attempts, MaxTries: attempts,
		EnqueuedUnixMs: c.EnqueuedUnixMs, StartedUnixMs: c.StartedUnixMs, NextTryUnixMs: c.NextAttemptUnixMs,
		FinishedUnixMs: c.FinishedUnixMs, LastStatus: c.LastStatus, LastError: c.LastError, Size: size, Replica: c.Replica,
	}
}

// Facts returns a consistent snapshot of the sessions, locks, last activity of functions and scale overrides.
func (s *Server) Facts(ctx context.Context, r *connect.Request[wire.FactsRequest]) (*connect.Response[wire.FactsResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !r.Msg.GetAllowStale() {
		if err := s.config.Node.ReadBarrier(ctx); err != nil {
			return nil, s.toRPCError(err)
		}
	}
	role := serve.Role(ctx)
	facts := &wire.FactsResponse{NowUnixMs: time.Now().UnixMilli()}
	s.config.Node.View(func(m *fsm.Machine) {
		facts.AppliedIndex = m.Applied()
		for _, x := range m.Overrides() {
			if x.UntilUnixMs > facts.GetNowUnixMs() {
				facts.Overrides = append(facts.Overrides, &wire.Override{Function: x.Function, Replicas: x.Replicas, UntilUnixMs: x.UntilUnixMs})
			}
		}
		if r.Msg.GetOverridesOnly() {
			return
		}
		names := map[uint64]string{}
		for _, x := range m.Sessions() {
			names[x.ID] = x.Name
			incarnation := x.Incarnation
			if role != RoleScaler || x.Kind != uint8(wire.SessionKind_SESSION_KIND_EDGE) {
				incarnation = "" // secret, as it can close the session; scalers need it to match edges' load reports
			}
			facts.Sessions = append(facts.Sessions, &wire.Session{
				Id: x.ID, Name: x.Name, Incarnation: incarnation, Kind: wire.SessionKind(x.Kind), Address: x.Address,
				Vanished: x.Vanished, EndedUnixMs: x.EndedUnixMs,
			})
		}
		for _, x := range m.Locks() {
			facts.Locks = append(facts.Locks, &wire.Lock{Name: x.Name, Session: x.Session, Token: x.Token, Holder: names[x.Session]})
		}
		for _, x := range m.Activities() {
			facts.History = append(facts.History, &wire.LastActivity{Function: x.Function, AtUnixMs: x.AtUnixMs})
		}
	})
	return connect.NewResponse(facts), nil
}

// Demand reports the demand of every function that has calls.
func (s *Server) Demand(_ context.Context, r *connect.Request[wire.DemandRequest]) (*connect.Response[wire.DemandReport], error) {
	report, err := s.config.Dispatcher.Demand()
	if err != nil {
		return nil, s.NotLeader()
	}
	if r.Msg.GetWithTrouble() {
		s.addHealthDetails(report)
	}
	return connect.NewResponse(report), nil
}

// addHealthDetails adds what health checks need to report: the members, late schedules, a full data store,
// unwatched functions and dead letters. It adds an entry for each function that has only dead letters.
func (s *Server) addHealthDetails(report *wire.DemandReport) {
	report.Members, report.LateSchedules = s.config.Node.Cluster().GetMembers(), s.lateSchedules(time.Now())
	report.FullDataStore = s.data.FullStore(time.Now())
	var functions []fsm.FunctionCounters
	s.config.Node.View(func(m *fsm.Machine) {
		functions = m.Counters()
		for _, f := range functions {
			if f.Unfinished() > 0 && s.config.Names.IsUnwatched(m, f.Function) {
				report.Unwatched = append(report.Unwatched, s.config.Names.Public(f.Function))
			}
		}
	})
	slices.Sort(report.Unwatched)
	byFunction := map[string]*wire.FunctionDemand{}
	for _, d := range report.GetFunctions() {
		byFunction[d.GetFunction()] = d
	}
	for _, f := range functions {
		if f.DeadLetters == 0 {
			continue
		}
		name := s.config.Names.Public(f.Function)
		d := byFunction[name]
		if d == nil {
			d = &wire.FunctionDemand{Function: name}
			report.Functions = append(report.Functions, d)
		}
		d.Dead = uint64(f.DeadLetters)
	}
}

// Heartbeat keeps a scaler's session alive.
func (s *Server) Heartbeat(
	_ context.Context, r *connect.Request[wire.HeartbeatRequest],
) (*connect.Response[wire.HeartbeatResponse], error) {
	live, err := s.config.Dispatcher.Heartbeat(r.Msg.GetSession(), r.Msg.GetIncarnation())
	if err != nil {
		return nil, s.NotLeader()
	}
	if !live {
		return connect.NewResponse(&wire.HeartbeatResponse{Code: wire.Code_CODE_STALE}), nil
	}
	resp := &wire.HeartbeatResponse{Code: wire.Code_CODE_OK, NoDemand: s.config.Dispatcher.NoDemand()}
	lock := raftcmd.AcquireLock{Lock: wire.ScalerLock, Session: r.Msg.GetSession()}
	s.config.Node.View(func(m *fsm.Machine) { resp.LockTaken = m.LockRefusal(lock).Code == fsm.Conflict })
	return connect.NewResponse(resp), nil
}

// Cluster returns this node's view of the cluster. It needs no leader.
func (s *Server) Cluster(context.Context, *connect.Request[wire.ClusterRequest]) (*connect.Response[wire.ClusterResponse], error) {
	cluster := s.config.Node.Cluster()
	s.config.Node.View(func(m *fsm.Machine) { cluster.Installation = m.Installation() })
	return connect.NewResponse(cluster), nil
}

// OnApplied wakes the long polls for the calls and runs that changes have finished. It does not block.
func (s *Server) Changed /*→OnApplied*/ (_ uint64, changes []fsm.Change) {
	s.data.OnApplied(changes)
	if changes == nil { // a snapshot was restored, so anything may have finished
		s.waiters.wakeAll()
		return
	}
	for _, c := range changes {
		if c.Topic == fsm.TopicCall && c.Call.FinishedUnixMs != 0 {
			s.waiters.wake(c.Call.ID)
		}
		if c.Topic == fsm.TopicKind {
			if run, ok := c.Kind.What.(jobfsm.Changed); ok && run.Ended {
				s.waiters.wake(run.ID)
			}
		}
	}
}

// waiters holds the pending long polls, by the ID of the call or run that they wait for.
type waiters struct {
	mu    sync.Mutex // guards the fields below
	byID  map[raftcmd.ID][]notify.Signal
	count int
}

func (w *waiters) add(id raftcmd.ID) (wakeups <-chan struct{}, stop func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= maxWaiters {
		return nil, nil, false
	}
	c := notify.New()
	w.byID[id] = append(w.byID[id], c)
	w.count++
	return c, func() { w.remove(id, c) }, true
}

func (w *waiters) remove(id raftcmd.ID, c notify.Signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	rest := slices.DeleteFunc(w.byID[id], func(x notify.Signal) bool { return x == c })
	if len(rest) == 0 {
		delete(w.byID, id)
	} else {
		w.byID[id] = rest
	}
	w.count--
}

func (w *waiters) wake(id raftcmd.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.byID[id] {
		c.Send()
	}
}

func (w *waiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.byID {
		for _, c := range list {
			c.Send()
		}
	}
}
