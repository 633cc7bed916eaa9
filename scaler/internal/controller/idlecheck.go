package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/idlecheck"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxIdleChecksInFlight limits the concurrent idle checks of all functions. Further checks start as others end.
const maxIdleChecksInFlight = 256

// IdleChecker runs the idle check of one replica of the named function.
type IdleChecker interface {
	Check(ctx context.Context, name string, replica *orchestrator.Replica, spec *function.Specification) decide.IdleResult
}

// idleChecks tracks the idle checks of one function's replicas. It is empty unless the function is to lose replicas,
// or takes part in the handover of an exclusive group.
type idleChecks struct {
	check    *function.IdleCheck // the configuration that the results belong to
	replicas []*replicaCheck     // in the order of their ordinals
}

// replicaCheck tracks the idle checks of one replica.
type replicaCheck struct {
	decide.ReplicaIdleState
	id      drain.Victim
	replica *orchestrator.Replica
	endedAt time.Time          // of the check that gave the current result
	cancel  context.CancelFunc // nil unless a check is running
}

// idleCheckReport is what a finished check reports to the leader's goroutine.
type idleCheckReport struct {
	target    *replicaCheck
	startedAt time.Time
	result    decide.IdleResult
}

// refreshIdleStates matches the tracked replicas to those that f has now, and returns their states for package
// decide.
func (st *functionState) refreshIdleStates(f *workload.Function) []decide.ReplicaIdleState {
	checks := &st.idleChecks
	if checks.check != f.Spec.IdleCheck || (!st.decision.NeedsIdleCheck && !st.turn.ChecksIdle) {
		checks.reset()
	}
	checks.check = f.Spec.IdleCheck
	if checks.check == nil || len(f.ConfigErrors) > 0 || f.ExternallyManaged || f.NoScaleDownReason != "" {
		checks.reset()
		return nil
	}
	var current []*replicaCheck
	for i := range f.Replicas {
		r := &f.Replicas[i]
		id := victimOf(r)
		if r.Phase == orchestrator.TerminatingOrFailed || slices.Contains(st.stoppingReplicas, id) {
			continue
		}
		c := cmp.Or(checks.find(id), &replicaCheck{id: id})
		c.replica = r
		c.WasReady = r.WasReady || r.Phase == orchestrator.Ready
		current = append(current, c)
	}
	slices.SortFunc(current, func(a, b *replicaCheck) int { return drain.ByOrdinalDescending(b.id, a.id) })
	checks.replicas = current
	states := make([]decide.ReplicaIdleState, len(current))
	for i, c := range current {
		states[i] = c.ReplicaIdleState
	}
	return states
}

// reset cancels the running checks and forgets all results, which new requests may have outdated.
func (checks *idleChecks) reset() {
	for _, c := range checks.replicas {
		if c.cancel != nil {
			c.cancel()
		}
	}
	checks.replicas = nil
}

// find returns the tracked replica with the given identity, or nil.
func (checks *idleChecks) find(id drain.Victim) *replicaCheck {
	if i := slices.IndexFunc(checks.replicas, func(c *replicaCheck) bool { return c.id == id }); i >= 0 {
		return checks.replicas[i]
	}
	return nil
}

// awaitsIdleChecks reports whether replicas may stop only after passing their check. A restart does not ask.
func (st *functionState) awaitsIdleChecks() bool {
	return st.decision.NeedsIdleCheck && !st.restart.IsActive()
}

// mayBeWorking reports whether the idle check forbids stopping a replica.
func (st *functionState) mayBeWorking(now time.Time, id drain.Victim) bool {
	c := st.idleChecks.find(id)
	return st.awaitsIdleChecks() && c != nil && !c.MayStop(now, st.idleChecks.check)
}

// idlePassedAt returns when the replica's latest check started if that check allows stopping it, and otherwise
// the zero time.
func (st *functionState) idlePassedAt(now time.Time, id drain.Victim) time.Time {
	if c := st.idleChecks.find(id); c != nil && c.MayStop(now, st.idleChecks.check) {
		return c.CheckedAt
	}
	return time.Time{}
}

// isBusyAfterDrain reports whether a victim is kept by a check that began after the drain had stopped waiting for
// its calls. Silent connections cannot be what keeps it busy.
func (st *functionState) isBusyAfterDrain(now time.Time) bool {
	if st.drain == nil {
		return false
	}
	hasOnlySilentConnections := st.decisionInput.OpenCalls.InFlight <= st.decisionInput.OpenCalls.Silent
	return slices.ContainsFunc(st.idleChecks.replicas, func(c *replicaCheck) bool {
		requestsEndedAt, drainedAt := st.drain.Progress(c.id)
		if drainedAt.IsZero() && hasOnlySilentConnections {
			drainedAt = requestsEndedAt
		}
		return !drainedAt.IsZero() && !c.CheckedAt.Before(drainedAt) && !c.MayStop(now, st.idleChecks.check)
	})
}

// startIdleChecks starts the checks that are due, and returns when the next one is, or the zero time. A drained
// replica is checked again at once, because its last request may have started new work.
func (t *leaderTerm) startIdleChecks(
	ctx context.Context, now time.Time, f *workload.Function, st *functionState,
) (nextAt time.Time) {
	if (!st.awaitsIdleChecks() && !st.turn.ChecksIdle) || st.scaleRequestInFlight || st.scaleOutcomeUnknown {
		return time.Time{}
	}
	interval := decide.IdleCheckInterval(now, f.Spec)
	for _, c := range st.idleChecks.replicas {
		dueAt := c.endedAt.Add(interval)
		if c.CheckedAt.Before(st.turn.IdleCheckAfter) || c.CheckedAt.Before(maxTime(st.drain.Progress(c.id))) {
			dueAt = now
		}
		nextAt = earliestAfter(nextAt, dueAt, now)
		if c.cancel != nil || dueAt.After(now) || t.idleChecksInFlight >= maxIdleChecksInFlight {
			continue
		}
		checkCtx, cancel := context.WithCancel(ctx)
		replica := c.replica
		c.cancel = cancel
		t.idleChecksInFlight++
		t.tasks.Go(func() {
			defer cancel()
			result := t.IdleChecker.Check(checkCtx, f.Name, replica, f.Spec)
			t.deliverResult(ctx, taskResult{idleCheck: &idleCheckReport{target: c, startedAt: now, result: result}})
		})
	}
	return nextAt
}

// handleIdleCheck stores the result of a check. It has no effect if the replica is no longer tracked.
func (t *leaderTerm) handleIdleCheck(report *idleCheckReport) {
	t.idleChecksInFlight--
	c := report.target
	c.cancel, c.CheckedAt, c.endedAt = nil, report.startedAt, time.Now()
	c.Record(c.endedAt, report.result)
}

// logIdleHold logs when the idle check begins to keep a function awake, or does so for a new reason.
func (t *leaderTerm) logIdleHold(f *workload.Function, st *functionState) {
	if st.decision.HeldByIdleCheck && st.decision.Reason != st.lastPublished.reason && st.explainIdleHold().Busy {
		t.Log.Info("idle check keeps the function awake", "fn", f.Name, "reason", st.decision.Reason)
	}
}

// logUnconfirmedStops warns about each replica that is about to stop although its check fails.
func (t *leaderTerm) logUnconfirmedStops(f *workload.Function, st *functionState) {
	for _, id := range st.drain.Stoppable {
		if c := st.idleChecks.find(id); st.awaitsIdleChecks() && c != nil && c.Outcome == decide.IdleFailed && c.WasReady {
			t.Log.Warn("stopping a replica whose idle check has failed for maxDelay", "fn", f.Name, "replica", id.Name,
				"maxDelay", userinput.FormatDuration(st.idleChecks.check.MaxDelay), "reason", c.Reason)
		}
	}
}

// idleCheckWarnings returns a warning if f has an idle check that the orchestrator can never run.
func (t *leaderTerm) idleCheckWarnings(f *workload.Function) []string {
	if check := f.Spec.IdleCheck; check == nil || check.CPUBelow == 0 {
		return nil
	}
	if _, canMeasure := t.Orchestrator.(orchestrator.CPUMeter); canMeasure {
		return nil
	}
	return []string{function.CPUBelowWarning}
}

// defaultIdleChecker returns the checker for the replicas of o.
func defaultIdleChecker(o orchestrator.Orchestrator) IdleChecker {
	meter, _ := o.(orchestrator.CPUMeter)
	return idlecheck.Checker{CPU: meter}
}

// explainIdleHold returns a status in which only Busy and Pending are set.
func (st *functionState) explainIdleHold() statusview.IdleCheckStatus {
	if !st.decision.HeldByIdleCheck {
		return statusview.IdleCheckStatus{}
	}
	isBusy := slices.ContainsFunc(st.idleChecks.replicas, func(c *replicaCheck) bool {
		return c.Outcome > decide.IdlePassed
	})
	return statusview.IdleCheckStatus{Busy: isBusy, Pending: !isBusy}
}

// explainIdleCheck returns the status of f's idle check, or nil if it has no valid one.
func (st *functionState) explainIdleCheck(f *workload.Function) *statusview.IdleCheckStatus {
	const maxResults = 10
	if f.Spec.IdleCheck == nil || len(f.ConfigErrors) > 0 {
		return nil
	}
	status := st.explainIdleHold()
	status.Rule, status.Results = f.Spec.IdleCheck.String(), []string{}
	labels := map[decide.IdleOutcome]string{
		decide.IdlePassed: "idle", decide.IdleFailed: "failed", decide.IdleBusy: "busy",
		decide.IdleUnsupported: "unsupported",
	}
	for _, c := range st.idleChecks.replicas {
		if !st.awaitsIdleChecks() || c.Outcome == decide.IdlePending || len(status.Results) == maxResults {
			continue
		}
		line := strings.TrimSuffix(fmt.Sprintf("%s: %s, %s", c.id.Name, labels[c.Outcome], c.Reason), ", ")
		if c.Measurement != "" {
			line += " (" + c.Measurement + ")"
		}
		status.Results = append(status.Results, line)
	}
	return &status
}
