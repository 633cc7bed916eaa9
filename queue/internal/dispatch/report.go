package dispatch

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Errors of Dispatcher.PrepareReport.
var (
	ErrNoAttempt = errors.New("this call of this function has no attempt in progress")
	ErrNoTable   = errors.New("the queue has not received the function table yet: check that a scaler is running")
)

// Report is a result that names its call, but no attempt in progress: a function's callback, a worker's result on
// another connection, or the response to an attempt that the leader has given up.
type Report struct {
	ID       raftcmd.ID
	Function string // the stored name
	Status   uint32

	isCallback bool
}

// CallbackReport returns the report of a function that has responded with 202. It may arrive before that response.
func CallbackReport(id raftcmd.ID, function string, success bool) Report {
	r := Report{ID: id, Function: function, Status: statusCallbackError, isCallback: true}
	if success {
		r.Status = statusCallbackOK
	}
	return r
}

// prepareReport implements Dispatcher.PrepareReport.
func (a *assigner) prepareReport(m *fsm.Machine, r Report, now time.Time) (raftcmd.Command, error) {
	call, exists := m.Call(r.ID)
	switch {
	case !exists || !call.IsUnfinishedAndAttempted(call.Function):
		return nil, ErrNoAttempt
	case call.Function != r.Function && !a.tableSynced: // the table maps public names to stored ones
		return nil, ErrNoTable
	case call.Function != r.Function:
		return nil, ErrNoAttempt
	}
	result := attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: r.Status, fromCallback: r.isCallback}
	att := a.attempts[r.ID]
	if !a.tableSynced && r.Status != statusCallbackOK {
		if !r.isCallback {
			return nil, ErrNoTable
		}
		if att == nil || (att.heldResult != nil && att.heldResult.status != statusAccepted) {
			return nil, ErrNoAttempt
		}
		att.heldResult = new(result) // few functions repeat a callback; if this node forgets it, the attempt times out
		return nil, nil
	}
	var finish raftcmd.Finish
	if att != nil {
		finish = att.decideFinish(a.retryPolicyFor(att), result, now)
		att.functionQueue.stall.noteSetback(att, &finish, result, now)
		finish.ID = att.ID
		finish.Fence = att.Fence
		a.failedResponses.remove(att.ID)
	} else {
		policy := retryPolicy{callID: r.ID, spec: a.getOrCreateQueue(r.Function, now).Spec, attemptCount: 1}
		finish = decideOutcome(now.UnixMilli(), policy, result)
	}
	switch {
	case finish.Outcome == raftcmd.OutcomeSucceeded:
		return markSucceededCommand(r)
	case att == nil:
		return nil, ErrNoAttempt
	case finish.Outcome == raftcmd.OutcomeAwaitingCallback:
		return nil, nil
	}
	return finish, nil
}

// markSucceededCommand returns the command that completes a call. Unlike a Finish it has no fence, so it also applies
// if the attempt has timed out by then.
func markSucceededCommand(r Report) (raftcmd.Command, error) {
	body, err := proto.Marshal(&wire.WorkerCommand{
		Succeeded: &wire.EndWorkerCallRequest{Id: r.ID[:], Function: r.Function, Status: r.Status},
	})
	if err != nil {
		return nil, fmt.Errorf("encoding a call's success: %w", err)
	}
	return raftcmd.KindCommand{Kind: worker.Kind.Number, Body: body}, nil
}

// isLateResponse reports whether an edge's result, which may be nil, is a response to a call that is not running.
func (a *assigner) isLateResponse(result *wire.TryResult) bool {
	id, ok := parseCallID(result.GetId())
	return ok && a.attempts[id] == nil && result.GetOutcome() == wire.TryOutcome_TRY_OUTCOME_ANSWERED &&
		!result.GetRefused()
}
