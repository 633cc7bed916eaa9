package loadreport

import (
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A report costs several times as much CPU time as a call. So the calls of a function with steady traffic are left to
// the periodic report, as long as no decision of the scaler can depend on them. That holds within the function's
// window, which begins at the last activity that was reported, and ends well before any idle timeout that it restarts.
const (
	// minSteadyCalls is how many calls in a row, each within the window, make traffic steady.
	minSteadyCalls = 8
	// idleTimeoutMargin leaves time for a periodic report and its repeats before an idle timeout expires.
	idleTimeoutMargin = (changeRepeatCount + 1) * wire.ReportInterval
	// maxAutoscaledWindow keeps the error of a call rate, which is measured over at least five reports, within 4 %.
	maxAutoscaledWindow = wire.ReportInterval / 5

	unlimited = time.Duration(math.MaxInt64)
)

// windowRules is the part of a function's specification that limits windows. The zero value allows no window.
type windowRules struct {
	idleTimeout time.Duration // the shortest time without calls after which the function may be stopped
	maxWindow   time.Duration
	// isLinked is set if the function's calls may matter to other linked functions, or theirs to it.
	isLinked bool
	// followsAll is set if the calls of every function keep it awake.
	followsAll bool
}

func newWindowRules(spec *function.Specification) windowRules {
	rules := windowRules{
		idleTimeout: time.Duration(spec.TimeoutSecondBeforeSetReplicasMin) * time.Second,
		maxWindow:   unlimited,
		isLinked:    spec.Group != nil || spec.WakeGroup != "" || len(spec.DependsOn) > 0,
		followsAll:  spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest,
	}
	for _, scheduled := range spec.Schedule.Default.ScaleDownTimeout {
		rules.idleTimeout = min(rules.idleTimeout, time.Duration(scheduled.Value)*time.Second)
	}
	if spec.Group != nil { // an exclusive group switches as soon as its holder and the dependents have no calls
		rules.idleTimeout = 0
	}
	if spec.Scale != nil {
		rules.maxWindow = maxAutoscaledWindow
	}
	if spec.WakeGroup != "" && len(spec.Listen) > 0 { // TCP activity would open a window without waking the group
		rules.maxWindow = 0
	}
	return rules
}

// Configure sets the specification of a function, and whether any of its replicas is draining.
func (f *Function) Configure(spec *function.Specification, isDraining bool) {
	f.isDraining.Store(isDraining)
	if isDraining {
		f.MarkChanged()
	}
	t := f.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if rules := newWindowRules(spec); rules != f.rules {
		f.rules = rules
		t.hasStaleWindows = true
		t.signalReporter()
	}
}

// updateWindows computes the windows of all functions, if the rules of any have changed.
func (t *Tracker) updateWindows() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.hasStaleWindows {
		return
	}
	t.hasStaleWindows = false
	followerTimeout := unlimited
	linkedTimeout := unlimited
	for _, f := range t.functions {
		if f.rules.followsAll {
			followerTimeout = min(followerTimeout, f.rules.idleTimeout)
		}
		if f.rules.isLinked {
			linkedTimeout = min(linkedTimeout, f.rules.idleTimeout)
		}
	}
	for _, f := range t.functions {
		timeout := min(f.rules.idleTimeout, followerTimeout)
		if f.rules.isLinked {
			timeout = min(timeout, linkedTimeout)
		}
		window := int64(min(timeout-idleTimeoutMargin, f.rules.maxWindow))
		if f.window.Swap(window) > window && f.ActiveWithin(wire.ReportInterval) {
			f.MarkChanged()
		}
	}
}

// countSteadyCall counts a call that makes the function active at the given nowNanos. It reports whether the call can
// be left to the periodic report.
func (f *Function) countSteadyCall(now int64) (isSteady bool) {
	window := f.window.Load()
	if now-f.lastActivityAt.Load() >= window || f.isDraining.Load() {
		f.steadyCalls.Store(0)
		return false
	}
	return f.steadyCalls.Add(1) > minSteadyCalls && now-f.publishedActivityAt.Load() < window
}

// reportActive requests an immediate report, unless the scalers know that the function is active or are about to.
func (f *Function) reportActive() {
	if !f.reportsIdle.Swap(true) {
		f.MarkChanged()
	}
}
