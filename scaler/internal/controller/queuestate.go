package controller

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// queueState is the latest state read from the queue, with times converted to this process's clock.
type queueState struct {
	readAt        time.Time // when the read began; zero if never read
	lastActivity  map[string]time.Time
	overrides     map[string]*decide.Override
	liveEdges     []demand.Edge
	vanishedEdges map[string]time.Time // when each edge's session expired, by edge name
	scalers       []string             // with a live session
	keepAwake     *keepAwakeRequest    // nil if there is no request
}

// keepAwakeRequest is an operator's request to keep every function awake.
type keepAwakeRequest struct{ since, orderedUntil time.Time }

// queueSnapshot is a response to Queue.Facts, with the times at which the read began and ended.
type queueSnapshot struct {
	began, ended time.Time
	response     *wire.FactsResponse
}

// queuePoller reads the queue's state in the background: on request, on a change notice, and periodically.
type queuePoller struct {
	queue     Queue
	log       *slog.Logger
	refresh   notify.Signal
	snapshots chan queueSnapshot
}

func newQueuePoller(queue Queue, log *slog.Logger) *queuePoller {
	return &queuePoller{queue: queue, log: log, refresh: notify.New(), snapshots: make(chan queueSnapshot)}
}

func (p *queuePoller) run(ctx context.Context, hint <-chan struct{}) {
	failures := 0
	for {
		snapshot := queueSnapshot{began: time.Now()}
		requestCtx, cancel := context.WithTimeout(ctx, queueTimeout)
		response, err := p.queue.Facts(requestCtx)
		cancel()
		snapshot.ended, snapshot.response = time.Now(), response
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
		refresh, hint := p.refresh, hint
		if failures > 0 {
			refresh, hint = nil, nil // retry only after the backoff
		}
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-refresh:
		case <-hint:
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// applySnapshot makes snapshot the term's queue state, and forgets the load of edges and functions that no
// longer exist.
func (t *term) applySnapshot(snapshot queueSnapshot) {
	t.queueState = newQueueState(snapshot)
	t.Workloads.SetPauses(snapshot.began, snapshot.response.GetOverrides())
	live := make(map[demand.Edge]bool, len(t.queueState.liveEdges))
	for _, edge := range t.queueState.liveEdges {
		live[edge] = true
	}
	view := t.Workloads.View()
	t.Loads.Prune(time.Now(), func(e demand.Edge) bool { return live[e] }, func(name string) bool {
		return view.Functions[name] != nil
	})
	for name, at := range t.queueState.lastActivity {
		if at.After(t.savedActivity[name]) {
			t.savedActivity[name] = at
		}
	}
}

func newQueueState(snapshot queueSnapshot) queueState {
	now := snapshot.response.GetNowUnixMs()
	f := queueState{
		readAt: snapshot.began, lastActivity: make(map[string]time.Time, len(snapshot.response.GetHistory())),
		overrides: map[string]*decide.Override{}, vanishedEdges: map[string]time.Time{},
	}
	// The queue's clock may differ from ours, so only offsets from its current time are meaningful.
	toLocal := func(unixMs int64) time.Time { return snapshot.ended.Add(time.Duration(unixMs-now) * time.Millisecond) }
	for _, last := range snapshot.response.GetHistory() {
		f.lastActivity[last.GetFunction()] = toLocal(last.GetAtUnixMs())
	}
	for _, override := range snapshot.response.GetOverrides() {
		f.overrides[override.GetFunction()] = &decide.Override{
			Replicas: int(override.GetReplicas()), Until: toLocal(override.GetUntilUnixMs()),
		}
	}
	if request, ok := hold.FindKeepAwake(snapshot.response.GetOverrides()); ok {
		f.keepAwake = &keepAwakeRequest{
			since: toLocal(request.Since), orderedUntil: toLocal(request.Since).Add(request.OrderTimeout),
		}
	}
	for _, session := range snapshot.response.GetSessions() {
		switch {
		case session.GetKind() == wire.SessionKind_SESSION_KIND_SCALER && !session.GetVanished() &&
			session.GetEndedUnixMs() == 0:
			f.scalers = append(f.scalers, session.GetName())
		case session.GetKind() != wire.SessionKind_SESSION_KIND_EDGE:
		case session.GetVanished():
			f.vanishedEdges[session.GetName()] = toLocal(session.GetEndedUnixMs())
		case session.GetEndedUnixMs() == 0:
			f.liveEdges = append(f.liveEdges, demand.Edge{Name: session.GetName(), Incarnation: session.GetIncarnation()})
		}
	}
	return f
}

// scaleDownHold returns why no function may shrink now, or "" if shrinking is allowed.
func (t *term) scaleDownHold(now time.Time, view *workload.View) string {
	switch {
	case now.Before(t.began.Add(newLeaderHold)):
		return fmt.Sprintf("a new leader shrinks nothing for %s", newLeaderHold)
	case t.queueState.readAt.IsZero():
		return "the history is not read yet"
	case now.Sub(t.queueState.readAt) > maxQueueStateAge:
		return "the queue cannot be read"
	case !view.Current:
		return "the orchestrator is not being watched"
	case !t.Demand.Complete():
		return "the queue has not said what it holds"
	}
	reports := map[demand.Edge]demand.EdgeStatus{}
	for _, report := range t.Loads.Edges() {
		reports[report.Edge] = report
	}
	for _, edge := range t.queueState.liveEdges {
		report, reported := reports[edge]
		switch {
		case !reported || !report.Complete:
			return edge.Name + " has not reported its load"
		case report.Epoch != t.epoch:
			return fmt.Sprintf("%s has not reported under epoch %d", edge.Name, t.epoch)
		case now.Sub(report.ReceivedAt) > demand.MaxReportAge:
			return edge.Name + " is silent"
		}
	}
	for name, at := range t.queueState.vanishedEdges {
		if alive, known := view.Components[name]; known && !alive {
			continue // the orchestrator reports the edge dead, so the edge has no calls under way
		}
		if now.Before(at.Add(t.VanishedBlocks)) {
			return name + " vanished and may still have calls"
		}
	}
	return ""
}
