package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A call is lost when its replica drops the connection. Any of the calls that were lost in a crash may have caused it,
// so a replica retries only one lost call at a time, and runs no other call beside such a call's last attempt. A call
// with at least one retry left therefore cannot become a dead letter through the crashes that other calls cause.

const (
	// crashSettleTime is how long lost calls wait after a crash, because a dying process may still accept connections.
	crashSettleTime = 200 * time.Millisecond
	// firstConnectTimeout is how long a function that has never accepted a connection may go on like that. After it,
	// unsent attempts count, so that calls to a wrong port end as dead letters.
	firstConnectTimeout = 10 * time.Second
	// maxUnreachableSkip caps how long a replica is skipped after a failed connection.
	maxUnreachableSkip = 2 * time.Second
)

// runningLostCall is a lost call that holds a slot of a replica.
type runningLostCall struct {
	seq     uint64
	isAlone bool
}

// indicatesCrash reports whether the error of an attempt says that the replica dropped the connection.
func indicatesCrash(reason string) bool {
	return reason == wire.ReasonConnectionReset || reason == wire.ReasonConnectionClosed
}

func (q *functionQueue) wasLost(seq uint64) bool {
	_, ok := q.attemptsOfLostCalls[seq]
	return ok
}

// noteLostWithProcess marks the call of an attempt without a result as lost if its process has ended by itself. A call
// that awaits its callback has no connection that could show the crash.
func (q *functionQueue) noteLostWithProcess(att *attempt) {
	instance, ok := q.formerInstances[att]
	if ok && instance != q.Instances[att.Replica] && att.stopNotice == "" {
		q.attemptsOfLostCalls[att.Seq] = att.Attempts
	}
}

// mustRunAlone reports whether a lost call has only one attempt left.
func (q *functionQueue) mustRunAlone(seq uint64) bool {
	return q.attemptsOfLostCalls[seq]+1 >= maxAttempts(q.Spec)
}

func (q *functionQueue) runsLostCall(replica string) bool {
	_, ok := q.lostCallByReplica[replica]
	return ok
}

// observeConnection records whether an edge could connect to a replica. It returns the result that is to be applied,
// which releases an attempt that was not sent.
func (q *functionQueue) observeConnection(replica string, result attemptResult, now time.Time) attemptResult {
	switch {
	case result.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED:
		// The edge usually has newer information about the replica.
		q.skipReplicaUntil[replica] = now.Add(replicaSkipDuration)
	case result.isUnsent:
		if q.unreachableSince.IsZero() {
			q.unreachableSince = now
		}
		unreachableFor := now.Sub(q.unreachableSince)
		if !q.wasReached && unreachableFor >= firstConnectTimeout {
			return result
		}
		q.skipReplicaUntil[replica] = now.Add(backoffAfter(unreachableFor, replicaSkipDuration, maxUnreachableSkip))
		result.outcome = wire.TryOutcome_TRY_OUTCOME_RELEASED
	case !result.isRefused:
		q.wasReached = true
		q.unreachableSince = time.Time{}
		if indicatesCrash(result.reason) {
			q.retryLostAt = now.Add(crashSettleTime)
		}
	}
	return result
}
