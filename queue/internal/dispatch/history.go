package dispatch

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/function"
)

// callHistory records which of a function's unfinished calls were refused or lost, by sequence number. It is not
// replicated: a new leader rebuilds it from the last result of each call.
type callHistory struct {
	refusals         map[uint64]refusal // the calls whose last attempt got a busy response
	refusalCount     uint64
	interruptedCalls map[uint64]*interruptedCall
	failingWebhooks  map[uint64]struct{} // the webhooks that have used up the attempts of other calls
}

// refusal is the latest busy response to a call.
type refusal struct {
	number     uint64 // the value of refusalCount that includes it
	timesInRow int
}

func (h *callHistory) addRefusal(seq uint64) {
	h.refusalCount++
	h.refusals[seq] = refusal{number: h.refusalCount, timesInRow: h.refusals[seq].timesInRow + 1}
}

// updateHistory follows the new state of a call.
func (q *functionQueue) updateHistory(c *fsm.Call, isInitialLoad bool) {
	if isInitialLoad && (c.LastStatus != 0 || isDroppedConnection(c.LastError)) {
		q.wasReached = true
	}
	if isFailingWebhook(c, q.Spec) {
		q.failingWebhooks[c.Seq] = struct{}{}
	}
	// A new leader cannot tell whether other calls were lost with this one.
	assumesCrash := isInitialLoad && isDroppedConnection(c.LastError)
	switch c.State {
	case fsm.Queued, fsm.AwaitingCallback:
	case fsm.Running:
		if assumesCrash && c.Attempts > 1 {
			q.trackInterruption(c).wasInCrash = true
		}
	case fsm.Delayed:
		if assumesCrash {
			q.trackInterruption(c).wasInCrash = true
		} else if q.interruptedCalls[c.Seq] != nil {
			q.trackInterruption(c)
		}
		if isInitialLoad && isBusyStatus(c.LastStatus) {
			q.addRefusal(c.Seq)
		}
	default:
		delete(q.refusals, c.Seq)
		delete(q.interruptedCalls, c.Seq)
		delete(q.failingWebhooks, c.Seq)
	}
}

// isFailingWebhook reports whether a call has failed so often that only its furtherRetries are left.
func isFailingWebhook(c *fsm.Call, spec *function.Specification) bool {
	failures := c.Attempts
	if c.State == fsm.Running || c.State == fsm.AwaitingCallback {
		failures--
	}
	return failures > 0 && failures >= c.MaxAttempts && len(furtherRetries(c, spec)) > 0
}
