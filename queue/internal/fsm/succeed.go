package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// MarkSucceeded finishes a call of the given function as Succeeded, even if it is waiting for a retry. status
// is the HTTP status to record. The result is NotFound if the call has never been attempted or has already
// finished, and otherwise the zero Result, which means OK.
func (e *Entry) MarkSucceeded(id raftcmd.ID, function string, status uint32) Result {
	c, ok := e.applier.loadForUpdate(id)
	if !ok || !e.applier.toCall(c).IsUnfinishedAndAttempted(function) {
		return Result{Code: NotFound, Detail: "no such call of this function is under way"}
	}
	c.lastStatus = status
	c.lastError = ""
	e.applier.finishCall(c, Succeeded)
	return Result{}
}

// IsUnfinishedAndAttempted reports whether c is an unfinished call of the given function for which an attempt
// has started, so that the function may have received it.
func (c Call) IsUnfinishedAndAttempted(function string) bool {
	// The unfinished states are declared before Succeeded.
	return c.Function == function && c.State < Succeeded && c.StartedUnixMs != 0
}
