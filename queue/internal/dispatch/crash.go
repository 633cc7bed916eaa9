package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A handler that panics drops one connection, and a process that crashes drops all. A dropped connection therefore
// counts as a crash only if the replica has lost another call with it.

const (
	// crashSettleTime is how long a dying process may still accept connections.
	crashSettleTime = 200 * time.Millisecond
	// firstConnectTimeout is how long a function that has never accepted a connection may go on like that. After it,
	// unsent attempts count, so that calls to a wrong port end as dead letters.
	firstConnectTimeout = 10 * time.Second
	// maxUnreachableSkip caps how long a replica is skipped after a failed connection.
	maxUnreachableSkip = 2 * time.Second
)

// interruptedCall is a call that has lost its connection, or the process that owed its callback.
type interruptedCall struct {
	endedAttempts uint32
	maxAttempts   uint32 // applies while the function's settings are unknown
	wasInCrash    bool
	// settledAt is the earliest time for a retry. Until then, the calls that were lost with it may be unreported.
	settledAt time.Time
}

// droppedConnection is the latest connection that a replica has dropped.
type droppedConnection struct {
	seq          uint64
	at           time.Time
	hasRecovered bool // the replica has responded to a later attempt
}

// isDroppedConnection reports whether the error of an attempt says that the replica dropped the connection.
func isDroppedConnection(reason string) bool {
	return reason == wire.ReasonConnectionReset || reason == wire.ReasonConnectionClosed
}

func (q *functionQueue) mayBeDying(replica string, now time.Time) bool {
	drop := q.lastDrops[replica]
	return drop != nil && !drop.hasRecovered && now.Sub(drop.at) < crashSettleTime
}

// trackInterruption creates or updates the record of an interrupted call.
func (q *functionQueue) trackInterruption(c *fsm.Call) *interruptedCall {
	call := q.interruptedCalls[c.Seq]
	if call == nil {
		call = &interruptedCall{}
		q.interruptedCalls[c.Seq] = call
	}
	call.maxAttempts = c.MaxAttempts
	call.endedAttempts = c.Attempts
	if c.State != fsm.Delayed {
		call.endedAttempts--
	}
	return call
}

// markInCrash records that an interrupted call was lost in a crash, unless it has finished.
func (q *functionQueue) markInCrash(seq uint64) {
	if call := q.interruptedCalls[seq]; call != nil {
		call.wasInCrash = true
	}
}

func (q *functionQueue) noteDroppedConnection(att *attempt, now time.Time) {
	q.trackInterruption(&att.Call).settledAt = now.Add(crashSettleTime)
	if att.startedAt.IsZero() { // the previous leader may have got the other results
		q.markInCrash(att.Seq)
	}
	if other := q.lastDrops[att.Replica]; other != nil && other.seq != att.Seq {
		// A connected edge sends a result with its next heartbeat at the latest.
		endedTogether := !att.startedAt.After(other.at) && now.Sub(other.at) < wire.HeartbeatInterval
		if endedTogether || q.mayBeDying(att.Replica, now) {
			q.markInCrash(att.Seq)
			q.markInCrash(other.seq)
		}
	}
	q.lastDrops[att.Replica] = &droppedConnection{seq: att.Seq, at: now}
}

// noteEndedProcess handles the attempts of a process that has ended by itself. Those that await a callback have no
// connection that could show the crash.
func (q *functionQueue) noteEndedProcess(replica string, attempts []*attempt) {
	if !slices.ContainsFunc(attempts, func(att *attempt) bool { return att.State == fsm.AwaitingCallback }) {
		return
	}
	drop := q.lastDrops[replica]
	if drop != nil && !drop.hasRecovered {
		q.markInCrash(drop.seq)
	} else if len(attempts) == 1 {
		return
	}
	for _, att := range attempts {
		q.trackInterruption(&att.Call).wasInCrash = true
	}
}

// pruneDrops forgets the replicas that have left the function table, once all their results have arrived.
func (q *functionQueue) pruneDrops() {
	for name := range q.lastDrops {
		if _, isListed := q.Instances[name]; !isListed && q.slotsByReplica[name] == 0 {
			delete(q.lastDrops, name)
		}
	}
}

// observeConnection records what has become of an attempt's connection. It returns the result that is to be applied,
// which releases an attempt that was not sent.
func (q *functionQueue) observeConnection(att *attempt, result attemptResult, now time.Time) attemptResult {
	replica := att.Replica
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
		if isDroppedConnection(result.reason) {
			q.noteDroppedConnection(att, now)
		} else if drop := q.lastDrops[replica]; drop != nil && result.status != 0 && !att.startedAt.Before(drop.at) {
			drop.hasRecovered = true
		}
	}
	return result
}
