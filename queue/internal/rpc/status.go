package rpc

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// leadingScalerTTL is how long a call from the leading scaler shows that there is one. It calls every second, whether
// it holds the queue's lock or a Kubernetes Lease.
const leadingScalerTTL = 2 * wire.HeartbeatInterval

// Facts is the RPC that returns the coordination state: a consistent snapshot of the sessions, the locks, the time of
// each function's last activity, and the manual scale overrides.
func (s *Server) Facts(
	ctx context.Context, r *connect.Request[wire.CoordinationRequest],
) (*connect.Response[wire.CoordinationState], error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// ReadBarrier confirms the leadership and waits until all committed entries are applied.
	if !r.Msg.GetAllowStale() {
		if err := s.config.Node.ReadBarrier(ctx); err != nil {
			return nil, s.toRPCError(err)
		}
	}
	role := httpserver.CallerRole(ctx)
	resp := &wire.CoordinationState{NowUnixMs: time.Now().UnixMilli()}
	s.config.Node.View(func(m *fsm.Machine) {
		resp.AppliedIndex = m.AppliedIndex()
		for _, override := range m.Overrides() {
			if override.UntilUnixMs > resp.GetNowUnixMs() {
				resp.Overrides = append(resp.Overrides, &wire.Override{
					Function:    override.Function,
					Replicas:    override.Replicas,
					UntilUnixMs: override.UntilUnixMs,
				})
			}
		}
		resp.Usage = s.nameUsage(m, r.Msg.GetUsageOf())
		if r.Msg.GetOverridesOnly() {
			return
		}
		sessionNames := map[uint64]string{}
		for _, session := range m.Sessions() {
			sessionNames[session.ID] = session.Name
			incarnation := session.Incarnation
			if role != RoleScaler || session.Kind != uint8(wire.SessionKind_SESSION_KIND_EDGE) {
				// The incarnation is secret because it allows closing the session. Only scalers are told the
				// incarnations of edges, which they need to match sessions with the edges' load reports.
				incarnation = ""
			}
			resp.Sessions = append(resp.Sessions, &wire.Session{
				Id:          session.ID,
				Name:        session.Name,
				Incarnation: incarnation,
				Kind:        wire.SessionKind(session.Kind),
				Address:     session.Address,
				Vanished:    session.Expired,
				EndedUnixMs: session.EndedUnixMs,
			})
		}
		for _, lock := range m.Locks() {
			resp.Locks = append(resp.Locks, &wire.Lock{
				Name:    lock.Name,
				Session: lock.Session,
				Token:   lock.Token,
				Holder:  sessionNames[lock.Session],
			})
		}
		// Despite its name, History holds only the latest activity of each function.
		for _, activity := range m.LastActivities() {
			resp.History = append(resp.History, &wire.LastActivity{Function: activity.Function, AtUnixMs: activity.AtUnixMs})
		}
	})
	return connect.NewResponse(resp), nil
}

// Demand is the RPC that returns the numbers of queued and running calls of every function that has any.
func (s *Server) Demand(
	ctx context.Context, r *connect.Request[wire.DemandRequest],
) (*connect.Response[wire.DemandReport], error) {
	report, err := s.config.Dispatcher.Demand()
	if err != nil {
		return nil, s.NotLeader()
	}
	if httpserver.CallerRole(ctx) == RoleScaler { // a standby does not poll
		s.leadingScalerSeenAt.Store(new(time.Now()))
	}
	seenAt := s.leadingScalerSeenAt.Load()
	report.HasLeadingScaler = seenAt != nil && time.Since(*seenAt) < leadingScalerTTL
	if r.Msg.GetWithHealth() {
		s.addHealthDetails(report)
	}
	return connect.NewResponse(report), nil
}

// addHealthDetails adds to the report what health checks need: the cluster's members, the failing
// schedules, the limits that are reached, whether the data store is full, the functions that have calls in a
// Kubernetes namespace that the scaler no longer watches, the functions that miss stream messages, and the
// counts of dead letters (permanently failed calls). It adds an entry for each function that has only dead letters.
func (s *Server) addHealthDetails(report *wire.DemandReport) {
	report.Members = s.config.Node.Cluster().GetMembers()
	s.addSchedules(report, time.Now())
	report.RemovedJobs = s.jobs.RemovedJobsWithSchedules()
	report.LeftoverNamespaces = s.namespaces.Leftovers()
	report.FullDataStore = s.data.FullStoreStatus(time.Now())
	report.UnreadStreams = s.streamAPI.UnreadStreams(time.Now())
	s.addNameProblems(report)
	report.StreamProblems = s.streamProblems(time.Now().UnixMilli())
	var functions []fsm.FunctionCounters
	s.config.Node.View(func(m *fsm.Machine) {
		functions = m.Counters()
		report.Limits = s.reportLimits(m, functions, time.Now())
		for _, f := range functions {
			if f.Unfinished() > 0 && s.config.Names.IsUnwatched(m, f.Function) {
				report.Unwatched = append(report.Unwatched, s.config.Names.PublicName(f.Function))
			}
		}
	})
	slices.Sort(report.Unwatched)
	byFunction := map[string]*wire.FunctionDemand{}
	for _, d := range report.GetFunctions() {
		byFunction[d.GetFunction()] = d
	}
	s.addBlockedKeys(byFunction)
	for _, f := range functions {
		if f.DeadLetters == 0 {
			continue
		}
		// The name under which calls are stored may differ from the function's name in reports.
		name := s.config.Names.PublicName(f.Function)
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
	isLive, err := s.config.Dispatcher.Heartbeat(r.Msg.GetSession(), r.Msg.GetIncarnation())
	if err != nil {
		return nil, s.NotLeader()
	}
	if !isLive {
		return connect.NewResponse(&wire.HeartbeatResponse{Code: wire.Code_CODE_STALE}), nil
	}
	resp := &wire.HeartbeatResponse{Code: wire.Code_CODE_OK, NoDemand: s.config.Dispatcher.IsIdle()}
	lock := raftcmd.AcquireLock{Lock: wire.ScalerLock, Session: r.Msg.GetSession()}
	s.config.Node.View(func(m *fsm.Machine) {
		resp.LockTaken = m.CheckAcquireLock(lock).Code == fsm.Conflict
		if held, ok := m.Lock(wire.ScalerLock); ok && held.Session == r.Msg.GetSession() {
			s.leadingScalerSeenAt.Store(new(time.Now()))
		}
	})
	return connect.NewResponse(resp), nil
}

// Cluster returns the members and the leader as this node knows them. It needs no leader.
func (s *Server) Cluster(
	_ context.Context, r *connect.Request[wire.ClusterRequest],
) (*connect.Response[wire.ClusterResponse], error) {
	cluster := s.config.Node.Cluster()
	s.config.Node.View(func(m *fsm.Machine) { cluster.Installation = m.InstallationID() })
	if r.Msg.GetWithStatus() {
		cluster.Status = s.config.ProcessStatus()
	}
	return connect.NewResponse(cluster), nil
}
