package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// followersPublishInterval limits how often the record of a namespace's followers is sent for changes of their pods.
	// The record lists them all, so its cost would otherwise grow with the square of their number.
	followersPublishInterval = 500 * time.Millisecond
	// minFollowerFailuresToReport is how often in a row scaling the followers must fail before users are told.
	minFollowerFailuresToReport = 3
)

// followerGroup is what the leader remembers about the followers of one namespace.
type followerGroup struct {
	state    follow.State
	decision follow.Decision

	result   chan error // of the requests in flight, or nil
	isSleep  bool       // the direction of the latest requests
	err      error      // of the latest requests
	failures int        // consecutive ones
	retryAt  time.Time

	published   followersRecordInputs
	publishedAt time.Time
}

type followersRecordInputs struct {
	namespace  *follow.Namespace
	reason     string
	isStopping bool
}

func (g *followerGroup) isStopping() bool { return g.result != nil && g.isSleep }

// FollowerDecisions returns the latest decisions, by namespace. The caller must not change them.
func (c *Controller) FollowerDecisions() map[string]follow.Decision {
	return *cmp.Or(c.followerDecisions.Load(), new(map[string]follow.Decision))
}

// reconcileFollowers wakes and stops the followers, and sets those that each function's calls wait for. It returns the
// changed records, and the latest time for the next pass.
func (t *leaderTerm) reconcileFollowers(
	ctx context.Context, now time.Time, workloads *workload.Snapshot, functions []*decide.Function,
	scaleDownBlocker string,
) (records []*wire.FunctionRecord, nextPassAt time.Time) {
	scaler, ok := t.Orchestrator.(orchestrator.FollowerScaler)
	if !ok {
		return nil, time.Time{}
	}
	for name, g := range t.followers { // first, so that Followers reflects every request that has ended
		t.takeFollowersResult(now, name, g)
	}
	namespaces := scaler.Followers()
	if len(namespaces)+len(t.followers) == 0 {
		return nil, time.Time{}
	}
	for name := range t.followers {
		if namespaces[name] == nil {
			delete(t.followers, name)
			records = append(records, t.Publisher.SetFollowers(now, name, nil, "", false))
		}
	}
	followed := map[string][]follow.Function{}
	for _, input := range functions {
		if fn := workloads.Functions[input.Name]; namespaces[fn.Namespace] != nil && fn.Kind != wire.KindWorker {
			followed[fn.Namespace] = append(followed[fn.Namespace], t.states[fn.Name].asFollowed(now, fn))
		}
	}
	keepAwakeStage, _ := t.keepAwakeStage(now)
	decisions := map[string]follow.Decision{}
	for name, namespace := range namespaces {
		g := t.followers[name]
		if g == nil {
			g = &followerGroup{}
			t.followers[name] = g
		}
		g.decision = g.state.Decide(follow.Input{
			Namespace:        namespace,
			Now:              now,
			Functions:        followed[name],
			KeepsAllAwake:    keepAwakeStage != decide.KeepAwakeOff,
			ScaleDownBlocker: scaleDownBlocker,
			IsStopping:       g.isStopping(),
		})
		records = append(records, t.advanceFollowers(ctx, now, scaler, name, namespace))
		decisions[name] = g.decision
		nextPassAt = earliestAfter(earliestAfter(nextPassAt, g.decision.ReevaluateAt, now), g.retryAt, now)
	}
	t.followerDecisions.Store(&decisions)
	t.setAwaitedFollowers(now, workloads, functions)
	return slices.DeleteFunc(records, func(r *wire.FunctionRecord) bool { return r == nil }), nextPassAt
}

// asFollowed describes a function to package follow. Its decision is that of the previous pass.
func (st *functionState) asFollowed(now time.Time, fn *workload.Function) follow.Function {
	hasPod := slices.ContainsFunc(fn.Replicas, func(r orchestrator.Replica) bool { return r.MayBeRunning(now) })
	f := follow.Function{
		Name:        fn.Name,
		CanWake:     !st.decisionInput.Paused && !st.decisionInput.HasInvalidConfig,
		IsActive:    fn.DesiredReplicas > 0 || hasPod || len(st.decision.DepsBlockingStart) > 0,
		IdleTimeout: fn.Spec.IdleTimeout(now),
	}
	if fn.DesiredReplicas > 0 {
		f.WokeAt = cmp.Or(fn.ScaledFromZeroAt, fn.StartedUnseenAt, fn.FirstSeenAt)
	}
	return f
}

// setAwaitedFollowers applies the decisions to the functions, and to the job runs that depend on them.
func (t *leaderTerm) setAwaitedFollowers(now time.Time, workloads *workload.Snapshot, functions []*decide.Function) {
	isWaiting := map[string]bool{}
	for _, input := range functions {
		st, fn := t.states[input.Name], workloads.Functions[input.Name]
		st.awaitedFollowers = nil
		if g := t.followers[fn.Namespace]; g != nil && fn.Kind != wire.KindWorker {
			st.awaitedFollowers = g.decision.Awaited(now, input.CallTimeout)
			isWaiting[input.Name] = len(st.awaitedFollowers) > 0
		}
	}
	t.jobs.setAwaitsFollowers(isWaiting)
}

// advanceFollowers carries out the decision for a namespace, and returns its record if that has changed.
func (t *leaderTerm) advanceFollowers(
	ctx context.Context, now time.Time, scaler orchestrator.FollowerScaler, name string, namespace *follow.Namespace,
) *wire.FunctionRecord {
	g := t.followers[name]
	d := &g.decision
	isSleep := len(d.Sleep) > 0
	switch {
	case g.result != nil:
	case len(d.Sleep)+len(d.Wake) == 0:
		g.failures = 0
	case (isSleep != g.isSleep || !now.Before(g.retryAt)) && t.Workloads.Snapshot().WatchConnected && t.holdsLock():
		result, decision, epoch := make(chan error, 1), *d, t.epoch
		g.result, g.isSleep = result, isSleep
		t.Log.Info("scaling followers", "namespace", name, "wake", len(d.Wake), "sleep", len(d.Sleep), "reason", d.Reason)
		t.tasks.Go(func() {
			if isSleep {
				result <- scaler.SleepFollowers(ctx, decision.Sleep, "the functions of its namespace are asleep", epoch)
			} else {
				result <- scaler.WakeFollowers(ctx, decision.Wake, decision.Reason)
			}
			t.NotifyDemandChanged()
		})
	}
	inputs := followersRecordInputs{namespace, d.Reason, g.isStopping()}
	if g.failures >= minFollowerFailuresToReport && !errors.Is(g.err, orchestrator.ErrReplicaStopping) {
		inputs.reason = "scaling the followers keeps failing: " + g.err.Error()
		d.Warnings = append(d.Warnings, follow.Warning{Text: inputs.reason})
	}
	hasSameDecision := inputs.reason == g.published.reason && inputs.isStopping == g.published.isStopping
	if inputs == g.published || (hasSameDecision && now.Sub(g.publishedAt) < followersPublishInterval) {
		return nil
	}
	g.published, g.publishedAt = inputs, now
	return t.Publisher.SetFollowers(now, name, namespace.Followers, inputs.reason, inputs.isStopping)
}

// takeFollowersResult records the outcome of the requests in flight, if they have ended.
func (t *leaderTerm) takeFollowersResult(now time.Time, namespace string, g *followerGroup) {
	select {
	case g.err = <-g.result:
		g.result = nil
	default:
		return
	}
	switch {
	case g.err == nil:
		g.failures = 0
	case errors.Is(g.err, orchestrator.ErrStaleEpoch):
		t.resignErr = g.err
	default:
		g.failures++
		g.retryAt = now.Add(backoff.Delay(g.failures, initialBackoff, maxBackoff))
		t.Log.Warn("cannot scale followers; will retry", "namespace", namespace, "err", g.err)
	}
}
