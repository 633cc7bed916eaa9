package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

func TestResultsWaitForFunctionTable(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 10, 5)
	config := &fx.functions["f"].Spec.Configuration.DefaultAsync
	config.HttpTimeout = 3600
	config.HttpStatusRetries = []int{409, 500}
	config.HttpStatusSuccess = []int{303}
	attempts := fx.wantGrants(edge, 5, 0)
	fx.isTableLate = true
	edge = fx.failOver(edge)
	for i, status := range []uint32{409, 303, 202, 202} {
		fx.respond(edge, attempts[i], status)
	}
	fx.callBack(attempts[2], false)
	fx.callBack(attempts[3], true)
	wantStates := func(states ...fsm.State) {
		t.Helper()
		for i, want := range states {
			if c := fx.getCall(ids[i]); c.State != want {
				t.Errorf("call %d is %s, want %s", i, stateName(c.State), stateName(want))
			}
		}
	}
	fx.advanceClock(10*time.Minute, edge)
	wantStates(fsm.Running, fsm.Running, fsm.Running, fsm.Succeeded, fsm.Running)
	fx.syncTable()
	fx.proposeUntilIdle()
	wantStates(fsm.Delayed, fsm.Succeeded, fsm.Delayed, fsm.Succeeded, fsm.Running)
}

func TestAbsenceCountsFromFirstCompleteTable(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 1, 2)
	fx.wantGrants(edge, 1, 0)
	delete(fx.functions, "f")
	fx.isTableLate = true
	edge = fx.failOver(edge)
	fx.advanceClock(2*fx.assigner.limits.OrphanedCallTimeout, edge)
	fx.syncTable()
	fx.proposeUntilIdle()
	if orphans := fx.assigner.findOrphans(fx.now); len(orphans) > 0 {
		t.Errorf("findOrphans() = %v, want none", orphans)
	}
	fx.wantState("after its attempt's timeout, the call", ids[0], fsm.Delayed)
}

func TestSuccessCountsIfTimeoutIsCommittedFirst(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 1, 1)
	fx.respond(edge, fx.wantGrants(edge, 1, 0)[0], 202)
	fx.proposeUntilIdle()
	report := CallbackReport(ids[0], "f", true)
	command, _ := fx.assigner.prepareReport(fx.machine, report, fx.now)
	fx.advanceClock(30*time.Second, edge)
	fx.commit(command)
	if c := fx.getCall(ids[0]); c.State != fsm.Succeeded {
		t.Errorf("call after the late report = %+v, want state %v", c, fsm.Succeeded)
	}
}
