package rpc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	job "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// GetCall reads one call; with a wait it answers when the call has ended, or the time is up.
func (s *Server) GetCall(
	ctx context.Context, r *connect.Request[wire.GetCallRequest],
) (*connect.Response[wire.GetCallResponse], error) {
	if len(r.Msg.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	id := raftcmd.ID(r.Msg.GetId())
	var call fsm.Call
	var known bool
	err := s.untilEnded(ctx, id, r.Msg.GetWaitMs(), func() (over bool, err error) {
		call, known, err = s.call(ctx, id)
		return !known || call.FinishedUnixMs != 0, err
	})
	if err != nil {
		return nil, err
	}
	if !known {
		return connect.NewResponse(&wire.GetCallResponse{}), nil
	}
	answer := &wire.GetCallResponse{Call: s.describe(call)}
	if r.Msg.GetWithRequest() {
		answer.Request = s.request(call)
	}
	return connect.NewResponse(answer), nil
}

// request is the stored request of a call; nil: it is not kept any more.
func (s *Server) request(c fsm.Call) []byte {
	if c.FinishedUnixMs != 0 && c.State != fsm.Dead {
		return nil
	}
	payload, err := s.config.Node.Payload(c.Seq)
	if err != nil { // the call has ended meanwhile
		s.config.Log.Debug("a request cannot be shown", "id", c.ID.String(), "err", err)
		return nil
	}
	return payload
}

const (
	// beginning is how much of a request is in lists: enough for the method and most paths.
	beginning = 2 << 10
	// readForList is how many bytes of requests are read for one list. Behind them calls are listed without.
	readForList = 32 << 20
)

// list describes calls, with the beginnings of their requests.
func (s *Server) list(calls []fsm.Call) []*wire.Call {
	all := make([]*wire.Call, len(calls))
	left := readForList
	for i, c := range calls {
		all[i] = s.describe(c)
		left -= int(c.Size)
		if left >= 0 {
			request := s.request(c)
			all[i].Beginning = request[:min(len(request), beginning)]
		}
	}
	return all
}

func (s *Server) call(ctx context.Context, id raftcmd.ID) (c fsm.Call, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return c, false, err
	}
	s.config.Node.View(func(m *fsm.Machine) { c, ok = m.Call(id) })
	return c, ok, nil
}

func (s *Server) describe(c fsm.Call) *wire.Call {
	attempts := c.MaxAttempts
	if attempts == 0 {
		if e, ok := s.config.Names.Lookup(c.Function); ok { // no attempt yet: as the function asks today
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

// Facts reads sessions, locks, history and overrides from one applied index.
func (s *Server) Facts(ctx context.Context, r *connect.Request[wire.FactsRequest]) (*connect.Response[wire.FactsResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if !r.Msg.GetAllowStale() {
		if err := s.config.Node.ReadBarrier(ctx); err != nil {
			return nil, s.failed(err)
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
				incarnation = "" // closes the session; scalers tell load reports of edges by it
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

// Demand of every function that has calls.
func (s *Server) Demand(_ context.Context, r *connect.Request[wire.DemandRequest]) (*connect.Response[wire.DemandReport], error) {
	report, err := s.config.Dispatcher.Demand()
	if err != nil {
		return nil, s.NotLeader()
	}
	if r.Msg.GetWithTrouble() {
		s.trouble(report)
	}
	return connect.NewResponse(report), nil
}

// trouble adds to a report what people look for: the members, late schedules and dead calls.
// Functions that have only dead calls are new in it.
func (s *Server) trouble(report *wire.DemandReport) {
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
	by := map[string]*wire.FunctionDemand{}
	for _, d := range report.GetFunctions() {
		by[d.GetFunction()] = d
	}
	for _, f := range functions {
		if f.DeadLetters == 0 {
			continue
		}
		name := s.config.Names.Public(f.Function)
		d := by[name]
		if d == nil {
			d = &wire.FunctionDemand{Function: name}
			report.Functions = append(report.Functions, d)
		}
		d.Dead = uint64(f.DeadLetters)
	}
}

// Heartbeat keeps a scaler's session.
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
	answer := &wire.HeartbeatResponse{Code: wire.Code_CODE_OK, NoDemand: s.config.Dispatcher.NoDemand()}
	lock := raftcmd.AcquireLock{Lock: wire.ScalerLock, Session: r.Msg.GetSession()}
	s.config.Node.View(func(m *fsm.Machine) { answer.LockTaken = m.LockRefusal(lock).Code == fsm.Conflict })
	return connect.NewResponse(answer), nil
}

// Cluster as this node sees it; no leader is needed.
func (s *Server) Cluster(context.Context, *connect.Request[wire.ClusterRequest]) (*connect.Response[wire.ClusterResponse], error) {
	cluster := s.config.Node.Cluster()
	s.config.Node.View(func(m *fsm.Machine) { cluster.Installation = m.Installation() })
	return connect.NewResponse(cluster), nil
}

// Changed ends the waiting for calls that have ended. It does not block.
func (s *Server) Changed(_ uint64, changes []fsm.Change) {
	s.data.Changed(changes)
	if changes == nil { // a snapshot: everything may have ended
		s.waiters.wakeAll()
		return
	}
	for _, c := range changes {
		if c.Topic == fsm.TopicCall && c.Call.FinishedUnixMs != 0 {
			s.waiters.wake(c.Call.ID)
		}
		if c.Topic == fsm.TopicKind {
			if run, ok := c.Kind.What.(job.Changed); ok && run.Ended {
				s.waiters.wake(run.ID)
			}
		}
	}
}

// waiters are long polls, by the call they wait for.
type waiters struct {
	mu    sync.Mutex // guards both
	by    map[raftcmd.ID][]notify.Signal
	count int
}

func (w *waiters) add(id raftcmd.ID) (wakes <-chan struct{}, stop func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= maxWaiters {
		return nil, nil, false
	}
	c := notify.New()
	w.by[id] = append(w.by[id], c)
	w.count++
	return c, func() { w.remove(id, c) }, true
}

func (w *waiters) remove(id raftcmd.ID, c notify.Signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	left := slices.DeleteFunc(w.by[id], func(x notify.Signal) bool { return x == c })
	if len(left) == 0 {
		delete(w.by, id)
	} else {
		w.by[id] = left
	}
	w.count--
}

func (w *waiters) wake(id raftcmd.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.by[id] {
		c.Send()
	}
}

func (w *waiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.by {
		for _, c := range list {
			c.Send()
		}
	}
}
