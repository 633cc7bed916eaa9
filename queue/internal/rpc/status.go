package rpc

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Facts returns a consistent snapshot of the sessions, locks, last activity of functions and scale overrides.
func (s *Server) Facts(
	ctx context.Context, r *connect.Request[wire.FactsRequest],
) (*connect.Response[wire.FactsResponse], error) {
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
				facts.Overrides = append(facts.Overrides, &wire.Override{
					Function: x.Function, Replicas: x.Replicas, UntilUnixMs: x.UntilUnixMs,
				})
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
				Vanished: x.Expired, EndedUnixMs: x.EndedUnixMs,
			})
		}
		for _, x := range m.Locks() {
			facts.Locks = append(facts.Locks, &wire.Lock{
				Name: x.Name, Session: x.Session, Token: x.Token, Holder: names[x.Session],
			})
		}
		for _, x := range m.Activities() {
			facts.History = append(facts.History, &wire.LastActivity{Function: x.Function, AtUnixMs: x.AtUnixMs})
		}
	})
	return connect.NewResponse(facts), nil
}

// Demand reports the demand of every function that has calls.
func (s *Server) Demand(
	_ context.Context, r *connect.Request[wire.DemandRequest],
) (*connect.Response[wire.DemandReport], error) {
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
	resp := &wire.HeartbeatResponse{Code: wire.Code_CODE_OK, NoDemand: s.config.Dispatcher.IsIdle()}
	lock := raftcmd.AcquireLock{Lock: wire.ScalerLock, Session: r.Msg.GetSession()}
	s.config.Node.View(func(m *fsm.Machine) { resp.LockTaken = m.CheckAcquireLock(lock).Code == fsm.Conflict })
	return connect.NewResponse(resp), nil
}

// Cluster returns this node's view of the cluster. It needs no leader.
func (s *Server) Cluster(
	context.Context, *connect.Request[wire.ClusterRequest],
) (*connect.Response[wire.ClusterResponse], error) {
	cluster := s.config.Node.Cluster()
	s.config.Node.View(func(m *fsm.Machine) { cluster.Installation = m.Installation() })
	return connect.NewResponse(cluster), nil
}
