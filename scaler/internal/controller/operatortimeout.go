package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// operatorTimeout is the --timeout of a restart or pause, which is zero for --force.
type operatorTimeout struct {
	timeout     time.Duration
	requestedAt time.Time
	blockedAt   time.Time // the last pass in which the drain of a restart could not begin
}

// SetOperatorTimeout sets how long work may delay the restart or pause that an operator is asking for. operation is
// drain.Restart or drain.Pause. If timeout is nil, the same operation keeps its timeout if it is already in progress,
// and otherwise the settings apply. It returns ErrNotLeading on a standby scaler.
func (c *Controller) SetOperatorTimeout(
	ctx context.Context, function string, operation drain.Reason, timeout *time.Duration,
) error {
	return c.runAsLeader(ctx, queueSnapshot{}, func(t *leaderTerm) {
		st := t.states[function]
		if st == nil {
			return
		}
		if timeout != nil {
			st.operatorTimeout = &operatorTimeout{timeout: *timeout, requestedAt: time.Now()}
			if st.restart.IsReplacing() { // the timeout of a pause also applies to a restart that outlasts it
				st.restart.LastProgressAt = time.Now()
			}
		} else if !st.isInProgress(operation) {
			st.operatorTimeout = nil
		}
	})
}

// isInProgress reports whether the function is already paused (drain.Pause) or restarting (drain.Restart).
func (st *functionState) isInProgress(operation drain.Reason) bool {
	if operation == drain.Pause {
		return st.decisionInput.Paused
	}
	return st.restart.IsReplacing()
}

// updatePauseDeadline returns when the operator's timeout ends, or the zero time. It forgets the timeout once the
// pause has taken effect, so that it does not apply to replicas that something else starts later.
func (st *functionState) updatePauseDeadline(isPausedAtZero bool) time.Time {
	if isPausedAtZero {
		st.operatorTimeout = nil
	}
	if st.operatorTimeout == nil {
		return time.Time{}
	}
	return st.operatorTimeout.requestedAt.Add(st.operatorTimeout.timeout)
}

// limitsStartAt returns when an operator's timeout begins: with the command, and for a restart again with each batch.
// It returns the zero time if none applies.
func (st *functionState) limitsStartAt(reason drain.Reason) time.Time {
	switch {
	case st.operatorTimeout == nil:
	case reason == drain.Pause:
		return st.operatorTimeout.requestedAt
	case st.restart.IsActive():
		return maxTime(st.restart.LastProgressAt, st.operatorTimeout.blockedAt)
	}
	return time.Time{}
}

// explainOperatorWait adds the timeout of a restart or pause, and what it waits for before its drain begins.
func (st *functionState) explainOperatorWait(e *statusview.Explanation) {
	input := st.decisionInput
	if st.operatorTimeout != nil && (st.restart.IsReplacing() || input.Paused) {
		e.DrainTimeoutSeconds = new(st.operatorTimeout.timeout.Seconds())
	}
	if st.restart.IsActive() && st.restart.AwaitsRollout {
		e.WaitingFor = append(e.WaitingFor, "a new pod of its rollout to become ready")
	}
	if calls := input.AsyncCalls.Running + input.AsyncCalls.OwedCallbacks(); input.Paused && st.drain == nil &&
		calls > 0 && st.decision.Replicas > 0 {
		e.WaitingFor = append(e.WaitingFor, fmt.Sprintf("the async calls that have begun (%d)", calls))
	}
}

// operatorStop returns what the next leader needs to continue the function's restart or pause, or nil.
func (st *functionState) operatorStop() (stop *wire.OperatorStop) {
	switch r := st.restart; {
	case r.IsReplacing():
		stop = &wire.OperatorStop{
			SinceUnixMs:        r.LastProgressAt.UnixMilli(),
			FinalReplicas:      int32(r.FinalReplicas),
			ReplicasAfterBatch: int32(r.ReplicasAfterBatch),
		}
	case st.decisionInput.Paused && st.operatorTimeout != nil:
		stop = &wire.OperatorStop{SinceUnixMs: st.operatorTimeout.requestedAt.UnixMilli()}
	case r.IsRunning(): // no old replica is left, so the next leader only waits for the new ones
		return &wire.OperatorStop{
			SinceUnixMs:        r.LastProgressAt.UnixMilli(),
			FinalReplicas:      int32(r.Status.Wanted),
			ReplicasAfterBatch: -1,
		}
	default:
		return nil
	}
	if st.operatorTimeout != nil {
		stop.TimeoutMs = new(uint64(st.operatorTimeout.timeout.Milliseconds()))
	}
	return stop
}

// inheritOperatorStop continues the restart or pause in a record of the previous leader. record may be nil.
func (st *functionState) inheritOperatorStop(now time.Time, record *wire.FunctionRecord) {
	stop := record.GetOperatorStop()
	if stop == nil {
		return
	}
	since := now.Add(-max(now.Sub(time.UnixMilli(stop.GetSinceUnixMs())), 0)) // that leader's clock may be ahead
	if stop.TimeoutMs != nil {
		timeout := time.Duration(stop.GetTimeoutMs()) * time.Millisecond
		st.operatorTimeout = &operatorTimeout{timeout: timeout, requestedAt: since}
	}
	if stop.GetFinalReplicas() == 0 {
		return
	}
	var oldReplicas []drain.Victim
	for _, r := range record.GetReplicas() {
		if r.GetAwaitsRestart() {
			oldReplicas = append(oldReplicas, drain.Victim{Name: r.GetName(), Instance: r.GetInstance()})
		}
	}
	st.restart = restart.New(now, int(stop.GetFinalReplicas()), oldReplicas)
	st.restart.ReplicasAfterBatch = int(stop.GetReplicasAfterBatch())
	st.restart.LastProgressAt = since
}
