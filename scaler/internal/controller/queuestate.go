package controller

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// queueState is the latest state read from the queue service, with times converted to this process's clock.
// Besides async calls, that service stores the sessions of edges and scalers, the functions' activity times
// and the operators' overrides.
type queueState struct {
	readAt        time.Time // when the read began; zero if never read
	lastActiveAt  map[string]time.Time
	overrides     map[string]*decide.Override
	liveEdges     []demand.Edge
	edgeExpiredAt map[string]time.Time // edges whose session expired without a clean shutdown, by name
	keepAwake     *keepAwakeRequest    // nil if there is no request
	handover      override.Handover
}

// keepAwakeRequest is an operator's request to keep every function awake.
type keepAwakeRequest struct{ requestedAt, dependencyWaitEndsAt time.Time }

// queueSnapshot is one read of that state, with the times at which the read started and ended.
type queueSnapshot struct {
	readStartedAt, readEndedAt time.Time
	response                   *wire.CoordinationState
}

// queuePoller reads the queue's state in the background: on request, on a change notice, and periodically.
type queuePoller struct {
	queue            Queue
	log              *slog.Logger
	refreshRequested notify.Signal
	snapshots        chan queueSnapshot
}

func newQueuePoller(queue Queue, log *slog.Logger) *queuePoller {
	return &queuePoller{queue: queue, log: log, refreshRequested: notify.NewSignal(), snapshots: make(chan queueSnapshot)}
}

func (p *queuePoller) run(ctx context.Context, changeNotices <-chan struct{}) {
	failures := 0
	for {
		snapshot := queueSnapshot{readStartedAt: time.Now()}
		requestCtx, cancel := context.WithTimeout(ctx, queueTimeout)
		response, err := p.queue.CoordinationState(requestCtx)
		cancel()
		snapshot.readEndedAt, snapshot.response = time.Now(), response
		delay := time.Until(notify.AlignedDeadline(queueStateInterval))
		if err != nil {
			failures++
			delay = min(time.Duration(failures)*queueStateInterval/20, queueStateInterval)
			if failures == 1 {
				p.log.Warn("cannot read the queue's state; scale-down is suspended", "err", err)
			}
		} else {
			failures = 0
			select {
			case p.snapshots <- snapshot:
			case <-ctx.Done():
				return
			}
		}
		timer := time.NewTimer(delay)
		refresh, changeNotices := p.refreshRequested, changeNotices
		if failures > 0 {
			// Retry only after the backoff.
			refresh = nil
			changeNotices = nil
		}
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-refresh:
		case <-changeNotices:
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// applySnapshot makes snapshot the term's queue state, and drops the load reports of edges and functions that
// no longer exist.
func (t *leaderTerm) applySnapshot(snapshot queueSnapshot) {
	t.queueState = newQueueState(snapshot)
	t.Workloads.SetPauses(snapshot.readStartedAt, snapshot.response.GetOverrides())
	isLive := make(map[demand.Edge]bool, len(t.queueState.liveEdges))
	for _, edge := range t.queueState.liveEdges {
		isLive[edge] = true
	}
	workloads := t.Workloads.Snapshot()
	t.EdgeLoads.Prune(time.Now(), func(e demand.Edge) bool { return isLive[e] }, func(name string) bool {
		return workloads.Functions[name] != nil
	})
	for name, activeAt := range t.queueState.lastActiveAt {
		if activeAt.After(t.savedActivity[name]) {
			t.savedActivity[name] = activeAt
		}
	}
}

func newQueueState(snapshot queueSnapshot) queueState {
	queueNowMs := snapshot.response.GetNowUnixMs()
	state := queueState{
		readAt:        snapshot.readStartedAt,
		lastActiveAt:  make(map[string]time.Time, len(snapshot.response.GetHistory())),
		overrides:     map[string]*decide.Override{},
		edgeExpiredAt: map[string]time.Time{},
	}
	// The queue's clock may differ from ours, so only offsets from its current time are meaningful.
	toLocal := func(unixMs int64) time.Time {
		return snapshot.readEndedAt.Add(time.Duration(unixMs-queueNowMs) * time.Millisecond)
	}
	for _, activity := range snapshot.response.GetHistory() {
		state.lastActiveAt[activity.GetFunction()] = toLocal(activity.GetAtUnixMs())
	}
	for _, override := range snapshot.response.GetOverrides() {
		state.overrides[override.GetFunction()] = &decide.Override{
			Replicas:  int(override.GetReplicas()),
			ExpiresAt: toLocal(override.GetUntilUnixMs()),
		}
	}
	for _, name := range override.ForcedFunctions(snapshot.response.GetOverrides()) {
		state.overrides[name].Force = true
	}
	for name, requestedAtMs := range override.Sleeps(snapshot.response.GetOverrides()) {
		state.overrides[name].SleepRequestedAt = toLocal(requestedAtMs)
		state.overrides[name].SleepID = requestedAtMs
	}
	// A request to keep every function awake is stored as a special override.
	if request, ok := override.FindKeepAwake(snapshot.response.GetOverrides()); ok {
		state.keepAwake = &keepAwakeRequest{
			requestedAt:          toLocal(request.Since),
			dependencyWaitEndsAt: toLocal(request.Since).Add(request.OrderTimeout),
		}
	}
	state.handover = override.FindHandover(snapshot.response.GetOverrides())
	for _, session := range snapshot.response.GetSessions() {
		switch {
		case session.GetKind() != wire.SessionKind_SESSION_KIND_EDGE:
		case session.GetVanished():
			state.edgeExpiredAt[session.GetName()] = toLocal(session.GetEndedUnixMs())
		case session.GetEndedUnixMs() == 0:
			state.liveEdges = append(state.liveEdges, demand.Edge{
				Name:        session.GetName(),
				Incarnation: session.GetIncarnation(),
			})
		}
	}
	return state
}

// scaleDownBlocker returns why no function may scale down now, or "" if scaling down is allowed.
func (t *leaderTerm) scaleDownBlocker(now time.Time, workloads *workload.Snapshot) string {
	switch {
	case t.isInNewLeaderDelay(now):
		return fmt.Sprintf("the first %s after a leader change, in which nothing scales down", newLeaderScaleDownDelay)
	case t.queueState.readAt.IsZero():
		return "the activity history has not been loaded yet"
	case now.Sub(t.queueState.readAt) > maxQueueStateAge:
		return "the queue is unreachable"
	case !workloads.WatchConnected:
		return "the orchestrator is not being watched"
	case !t.QueueDemand.HasFullReport():
		return "the queue has not reported its backlog"
	}
	if missing := t.missingLoadReport(now); missing != "" {
		return missing
	}
	for name, expiredAt := range t.queueState.edgeExpiredAt {
		if alive, known := workloads.ComponentAlive[name]; known && !alive {
			continue // the orchestrator reports the edge dead, so the edge has no calls under way
		}
		if now.Before(expiredAt.Add(t.VanishedEdgeGracePeriod)) {
			return name + " disappeared and may still have calls in flight"
		}
	}
	return ""
}

// isInNewLeaderDelay reports whether the leader is still waiting for edges that it may not know yet. The first leader
// of a new stack knows them all once they have sessions.
func (t *leaderTerm) isInNewLeaderDelay(now time.Time) bool {
	knowsAllEdges := !t.followsLeader && t.NewStackEdges > 0 && len(t.queueState.liveEdges) >= t.NewStackEdges
	return !knowsAllEdges && now.Before(t.startedAt.Add(newLeaderScaleDownDelay))
}

// missingLoadReport describes a live edge whose current load is unknown, or returns "" if there is none.
func (t *leaderTerm) missingLoadReport(now time.Time) string {
	reports := map[demand.Edge]demand.EdgeStatus{}
	for _, report := range t.EdgeLoads.Edges() {
		reports[report.Edge] = report
	}
	for _, edge := range t.queueState.liveEdges {
		report, reported := reports[edge]
		switch {
		case !reported || !report.HasFullReport:
			return edge.Name + " has not reported its load"
		case report.Epoch != t.epoch:
			return fmt.Sprintf("%s has not reported under epoch %d", edge.Name, t.epoch)
		case now.Sub(report.ReceivedAt) > demand.MaxReportAge:
			return edge.Name + " has stopped reporting its load"
		}
	}
	return ""
}

// requestMissingLoadReports asks the edges for full reports if one is missing, at most once per wire.ReportInterval.
// The next periodic one may be 5 s away.
func (t *leaderTerm) requestMissingLoadReports(now time.Time) {
	if now.Sub(t.loadRequestedAt) < wire.ReportInterval || t.isInNewLeaderDelay(now) || t.missingLoadReport(now) == "" {
		return
	}
	t.loadRequestedAt = now
	_ = t.Bus.Publish(wire.SubjectLoadRequest, &wire.LoadAsk{}) // a later pass repeats it
}
