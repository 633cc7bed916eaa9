package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// recordInputs holds the values that a function's last record in the function table was built from. While
// they stay the same, no new record is needed.
type recordInputs struct {
	function          *workload.Function
	reason            string
	reasonCode        function.ReasonCode
	failedStart       *wire.FailedStart
	depsBlockingCalls []string
	requestedReplicas int
	draining          []drain.Victim
	orders            map[drain.Victim]drain.Orders
	yieldsGroup       bool
	longestDrain      time.Duration
	operatorStop      *wire.OperatorStop
	promptWakes       int
	stopNotices       map[drain.Victim]string
	version           drain.Version
	// unavailableReasons explain to users why no replica takes calls.
	unavailableReasons     []string
	warnings               []string
	blockingPausedFunction string
	blockingStop           decide.UserStop
	groupHolder            string
	keepAwakeStatus        wire.KeepAwake
}

// publishReplicaChanges republishes the functions whose replicas have changed, using the last decision, so
// that edges learn of a ready or terminating pod before the next reconcile pass.
func (t *leaderTerm) publishReplicaChanges() {
	if !t.holdsLock() {
		return
	}
	workloads := t.Workloads.Snapshot()
	for name, fn := range workloads.Functions {
		st := t.states[name]
		if st == nil || st.scaleOutcomeUnknown || st.lastPublished.function == nil || st.lastPublished.function == fn {
			continue
		}
		st.starts.observe(time.Now(), fn)
		if record := t.updateRecord(fn, st); record != nil {
			t.announceRecord(record)
		}
	}
}

// updateRecord builds the function's record and stores it in the function table. It returns nil if nothing
// has changed.
func (t *leaderTerm) updateRecord(f *workload.Function, st *functionState) *wire.FunctionRecord {
	requestedReplicas := st.refreshScale(f).DesiredReplicas
	draining := st.stoppingReplicas
	if st.drain != nil {
		draining = append(slices.Clone(draining), st.drain.Victims...)
		// An edge repeats its wake request until the record shows that replicas are requested. Draining
		// replicas must not count as requested, or the edges would stop asking and a new call would not
		// cancel the drain.
		requestedReplicas = min(requestedReplicas, st.decision.Replicas)
	}
	if st.decision.BlockingPausedFunction == f.Name {
		draining, requestedReplicas = allReplicaIDs(f), 0
	}
	if st.turn.Hold.HasServed {
		draining = allReplicaIDs(f)
	}
	inputs := recordInputs{
		function:           f,
		reason:             st.decision.Reason,
		depsBlockingCalls:  slices.Concat(st.decision.DepsBlockingCalls, st.awaitedFollowers),
		reasonCode:         st.decision.Code,
		failedStart:        st.starts.lastFailure,
		requestedReplicas:  requestedReplicas,
		draining:           draining,
		orders:             st.drainOrders(f),
		unavailableReasons: st.unavailableReasons(f),
		warnings:           slices.Concat(st.portFailures, st.sourceWarnings),
		groupHolder:        st.turn.Holder,
		stopNotices:        st.cuts.retainNotices(draining),
		promptWakes:        st.promptWakes,
		longestDrain:       t.longestDrain(st),
		operatorStop:       st.operatorStop(),
		yieldsGroup:        st.yieldsGroup(),
		blockingStop:       st.decision.BlockingStop,
	}
	inputs.blockingPausedFunction, inputs.keepAwakeStatus = st.decision.BlockingPausedFunction, st.keepAwakeStatus()
	sameUnavailableReasons := slices.Equal(st.lastPublished.unavailableReasons, inputs.unavailableReasons)
	if st.lastPublished.function == f && st.lastPublished.reason == inputs.reason &&
		st.lastPublished.reasonCode == inputs.reasonCode && st.lastPublished.failedStart == inputs.failedStart &&
		st.lastPublished.requestedReplicas == requestedReplicas &&
		st.lastPublished.blockingPausedFunction == inputs.blockingPausedFunction &&
		st.lastPublished.keepAwakeStatus == inputs.keepAwakeStatus && st.lastPublished.groupHolder == inputs.groupHolder &&
		slices.Equal(st.lastPublished.depsBlockingCalls, inputs.depsBlockingCalls) &&
		slices.Equal(st.lastPublished.warnings, inputs.warnings) &&
		maps.Equal(st.lastPublished.orders, inputs.orders) && maps.Equal(st.lastPublished.stopNotices, inputs.stopNotices) &&
		st.lastPublished.promptWakes == inputs.promptWakes && st.lastPublished.yieldsGroup == inputs.yieldsGroup &&
		st.lastPublished.longestDrain == inputs.longestDrain && st.lastPublished.blockingStop == inputs.blockingStop &&
		proto.Equal(st.lastPublished.operatorStop, inputs.operatorStop) &&
		slices.Equal(st.lastPublished.draining, draining) && sameUnavailableReasons {
		return nil
	}
	if !sameUnavailableReasons && len(inputs.unavailableReasons) > 0 {
		t.Log.Warn("function cannot take calls", "fn", f.Name, "reason", strings.Join(inputs.unavailableReasons, "; "))
	}
	newRecord := publisher.BuildRecord(f, requestedReplicas, inputs.reason, inputs.unavailableReasons, func(
		name, instance string,
	) bool {
		return slices.Contains(draining, drain.Victim{Name: name, Instance: instance})
	})
	for _, r := range newRecord.GetReplicas() {
		victim := drain.Victim{Name: r.GetName(), Instance: r.GetInstance()}
		r.StopNotice = cmp.Or(inputs.stopNotices[victim], r.GetStopNotice())
		orders := inputs.orders[victim]
		r.NestedCalls = orders.NestedCalls
		newRecord.ReleasesHeldCalls = newRecord.GetReleasesHeldCalls() || orders.ReleasesHeldCalls
		if r.GetClosure() == wire.Closure_CLOSURE_ALL { // the agent is stopping it
			continue
		}
		r.AwaitsRestart = st.restart.Replaces(victim)
		r.Serves = orders.Serves
		r.KeepsSessions = orders.KeepsSessions
		r.TakesEvents = orders.TakesEvents
		r.Closure = orders.Closure
	}
	newRecord.ReasonCode = string(inputs.reasonCode)
	newRecord.Idle = inputs.reasonCode == function.CodeIdle
	newRecord.LastFailedStart = inputs.failedStart
	newRecord.Warnings = slices.Concat(inputs.warnings, t.idleCheckWarnings(f), f.Warnings)
	newRecord.Awaited = inputs.depsBlockingCalls
	newRecord.OperatorStop = inputs.operatorStop
	newRecord.YieldsGroup = inputs.yieldsGroup
	newRecord.LongestDrainMs = uint64(inputs.longestDrain.Milliseconds())
	newRecord.PausedBy = inputs.blockingPausedFunction
	if stop := inputs.blockingStop; stop.Function != "" {
		newRecord.StoppedBy = stop.Function
		newRecord.StoppedAtUnixMs = stop.Since.UnixMilli()
	}
	newRecord.GroupHolder = inputs.groupHolder
	newRecord.WakeLoop = uint32(inputs.promptWakes)
	newRecord.KeepAwake = inputs.keepAwakeStatus
	if subject := t.Workloads.PauseKey(f); subject != f.Name {
		newRecord.PauseSubject = subject
	}
	record, changed := t.Publisher.Set(newRecord)
	inputs.version = drain.Version{Epoch: record.GetVersion().GetEpoch(), Seq: record.GetVersion().GetSeq()}
	st.lastPublished = inputs
	if !changed {
		return nil
	}
	return record
}
