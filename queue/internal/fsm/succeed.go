package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// Succeed ends a call of the function as succeeded, also while the call waits for its next attempt. A call that was
// never attempted, or has ended, is not found.
func (e *Entry) Succeed(id raftcmd.ID, function string, status uint32) Result {
	c, ok := e.application.find(id)
	if !ok || !c.export().Attempted(function) {
		return Result{Code: NotFound, Detail: "no such call of this function is under way"}
	}
	c.lastStatus, c.lastError = status, ""
	e.application.end(c, Succeeded)
	return Result{}
}

// Attempted says whether this is an unfinished call that the function may have received.
func (c Call) Attempted(function string) bool {
	return c.Function == function && c.State < Succeeded && c.StartedUnixMs != 0
}
