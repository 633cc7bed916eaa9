package controller

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// wakeHistory is what the leading scaler has seen of a function's wakes.
type wakeHistory struct {
	isKnown, isAwake bool
	// wokeAt, kind and text describe the last wake. wokeAt is zero if this leader has seen none.
	wokeAt time.Time
	kind   function.ActivityKind
	text   string
}

// recordWakeOrSleep logs the beginning of a wake or a sleep, and remembers the cause of a wake. It follows
// updateRecord, because a sleep begins when the edges are told of it.
func (t *leaderTerm) recordWakeOrSleep(now time.Time, evaluator *decide.Evaluator, st *functionState) {
	history, input, d := &st.wakes, st.decisionInput, &st.decision
	if !history.isKnown {
		history.isKnown = true
		history.isAwake = input.DesiredReplicas > 0
	}
	isAwake := st.lastPublished.requestedReplicas > 0 || d.Replicas > 0 || len(d.DepsBlockingStart) > 0
	if isAwake == history.isAwake || input.ExternallyManaged || d.Code == function.CodeRestarting {
		return
	}
	history.isAwake = isAwake
	if !isAwake {
		t.Log.Info("going to sleep", "fn", input.Name, "cause", d.Code)
		return
	}
	history.wokeAt = now
	history.kind, history.text = evaluator.WakeCause(input)
	t.Log.Info("waking", "fn", input.Name, "cause", history.kind)
}

// explain returns the last wake, or nil.
func (h *wakeHistory) explain(now time.Time) *statusview.Activity {
	if h.wokeAt.IsZero() {
		return nil
	}
	return &statusview.Activity{Kind: h.kind, AgoMs: now.Sub(h.wokeAt).Milliseconds(), Text: h.text}
}

// updateWakeLoop follows the function's sleeps and wakes, given the action of its drain in this pass. A sleep begins
// when its connections are closed, because a client that reconnects at once can still cancel the stop.
func (t *leaderTerm) updateWakeLoop(now time.Time, f *workload.Function, st *functionState, action drain.Action) {
	st.wakeLoop.Observe(now, st.decision.Replicas > 0, f.HasProcess())
	if st.drain != nil && st.decision.Replicas == 0 && st.decision.StopReason() == drain.Sleep {
		if action == drain.Stop || st.drain.IsClosing() {
			st.wakeLoop.BeginSleep(now)
		}
	}
	count := st.wakeLoop.Count(now)
	if count > 0 && st.promptWakes == 0 {
		t.Log.Warn("function is woken right after each stop; `slimfaas doctor` names the client", "fn", f.Name,
			"stops", count)
	}
	st.promptWakes = count
}
