package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxCommands is the maximum number of commands in one batch. It is half of what the Raft node puts in a log
// entry, to leave space for other proposals.
const maxCommands = 512

// batch is one proposal of the assigner. The Finish commands come first, so that the grants that follow may
// use the slots they free.
type batch struct {
	commands    []raftcmd.Command // for finishes, sessions, expiries, uploadDrops and grants, in that order
	finishes    []*attempt
	sessions    []*session
	expiries    []callExpiry
	uploadDrops []*trackedUpload
	grants      []*pendingGrant
}

// nextBatch collects the commands of the next proposal. It returns a batch without commands if there is
// nothing to propose.
func (a *assigner) nextBatch(now time.Time) batch {
	var b batch
	n := min(len(a.attemptsToFinish), maxCommands)
	for _, att := range a.attemptsToFinish[:n] {
		if a.attempts[att.ID] != att || att.finish == nil {
			continue // the attempt has since ended in another way
		}
		b.finishes = append(b.finishes, att)
		b.commands = append(b.commands, *att.finish)
	}
	a.attemptsToFinish = dropFirst(a.attemptsToFinish, n)

	n = min(len(a.sessionsToExpire), maxCommands-len(b.commands))
	for _, s := range a.sessionsToExpire[:n] {
		b.sessions = append(b.sessions, s)
		b.commands = append(b.commands, raftcmd.EndSession{Session: s.ID, Expired: true})
	}
	a.sessionsToExpire = dropFirst(a.sessionsToExpire, n)

	n = min(len(a.callsToExpire), maxCommands-len(b.commands))
	for _, c := range a.callsToExpire[:n] {
		b.expiries = append(b.expiries, c)
		b.commands = append(b.commands, raftcmd.Expire{ID: c.id, Error: expiredErrorText})
	}
	a.callsToExpire = dropFirst(a.callsToExpire, n)

	drops, commands := a.uploads.takeDrops(maxCommands - len(b.commands))
	b.uploadDrops, b.commands = drops, append(b.commands, commands...)

	n = min(len(a.orphanGrants), maxCommands-len(b.commands))
	b.grants = append(b.grants, a.orphanGrants[:n]...)
	a.orphanGrants = dropFirst(a.orphanGrants, n)
	b.grants = append(b.grants, a.assignCalls(now, maxCommands-len(b.commands)-n)...)
	for _, p := range b.grants {
		b.commands = append(b.commands, raftcmd.Grant{
			ID: p.id, Session: p.session.ID, Replica: p.replica, MaxAttempts: maxAttempts(p.spec),
		})
	}
	return b
}

// assignCalls creates up to limit grants for due calls. Functions are served round-robin. Within a function
// the oldest call goes first, to the least loaded replica and edge.
func (a *assigner) assignCalls(now time.Time, limit int) []*pendingGrant {
	if !a.tableSynced {
		return nil
	}
	var granted []*pendingGrant
	visited := 0
	for visited < len(a.runnable) && len(granted) < limit {
		s := a.pickEdge()
		if s == nil {
			break
		}
		q := a.runnable[visited]
		visited++
		q.runnable = false
		call, ok := q.peekDue()
		if !ok {
			continue
		}
		replica, ok := q.pickReplica(now)
		if !ok {
			if at := q.nextReplicaRetry(now); !at.IsZero() {
				a.scheduleQueueTimer(q, at)
			}
			continue // the queue becomes runnable again when a slot is released or the table changes
		}
		if workerEdge := a.edgeForWorker(q, replica); workerEdge != nil {
			s = workerEdge
		}
		q.due.Pop()
		q.acquireSlot(replica)
		s.load++
		p := &pendingGrant{queuedCall: call, functionQueue: q, replica: replica, session: s, spec: q.Spec}
		a.pendingGrants[call.id] = p
		granted = append(granted, p)
		a.markRunnable(q)
	}
	a.runnable = dropFirst(a.runnable, visited)
	return granted
}

// pickEdge returns the least loaded edge that has spare capacity, or nil if all edges are full.
func (a *assigner) pickEdge() *session {
	var best *session
	for i := range a.connectedEdges {
		s := a.connectedEdges[(i+a.edgeCursor)%len(a.connectedEdges)]
		if s.expiring || s.stream == nil || s.stream.closed || s.load >= int(s.capacity) {
			continue
		}
		if best == nil || s.load < best.load {
			best = s
		}
	}
	a.edgeCursor++
	return best
}

// onBatchCommitted handles the results of a committed batch. Its changes have already been applied.
func (a *assigner) onBatchCommitted(b batch, results []fsm.Result, now time.Time) {
	results = slices.Clip(results)
	for i, att := range b.finishes {
		a.onFinishResult(att, results[i], now)
	}
	results = results[len(b.finishes):]
	for i, s := range b.sessions {
		if results[i].Code != fsm.OK {
			a.removeSession(s, now)
		}
	}
	results = results[len(b.sessions):]
	// Rejected expiries and upload drops need no handling. Such a call is running or has already finished,
	// and its age is checked again if it returns to the queue. Such an upload has received another part or no
	// longer exists.
	results = results[len(b.expiries)+len(b.uploadDrops):]
	for i, p := range b.grants {
		if results[i].Code != fsm.OK {
			a.rollBackGrant(p, results[i].Code == fsm.Stale)
		}
	}
}

// onFinishResult handles the result of a Finish, which matters only if it was rejected. In that case either
// the call has changed state in another way, which has already been applied, or it awaits a callback and
// cannot be released, so the attempt is resumed.
func (a *assigner) onFinishResult(att *attempt, result fsm.Result, now time.Time) {
	if result.Code == fsm.OK || a.attempts[att.ID] != att || att.finish == nil {
		return
	}
	att.finish = nil
	if att.resultUnacked && att.session != nil {
		att.session.send(newResultAck(att.ID, att.Fence, codeStale))
		att.resultUnacked = false
	}
	if !att.holdsSlot {
		att.functionQueue.acquireSlot(att.Replica)
		att.holdsSlot = true
	}
	a.setDeadline(att, now)
}

// onBatchFailed handles a batch that was not committed, or whose outcome is unknown. All of its commands are
// proposed again, and the state machine rejects any that were in fact committed.
func (a *assigner) onBatchFailed(b batch) {
	for _, att := range b.finishes {
		if a.attempts[att.ID] == att && att.finish != nil {
			a.attemptsToFinish = append(a.attemptsToFinish, att)
		}
	}
	for _, s := range b.sessions {
		if a.sessions[s.ID] == s {
			a.sessionsToExpire = append(a.sessionsToExpire, s)
		}
	}
	a.callsToExpire = append(a.callsToExpire, b.expiries...)
	a.uploads.requeueDrops(b.uploadDrops)
	for _, p := range b.grants {
		a.rollBackGrant(p, true)
	}
}

// rollBackGrant releases the slot of a grant that did not take effect. If requeue is true, the call returns
// to its queue.
func (a *assigner) rollBackGrant(p *pendingGrant, requeue bool) {
	if a.pendingGrants[p.id] != p {
		return
	}
	delete(a.pendingGrants, p.id)
	p.session.load--
	p.functionQueue.releaseSlot(p.replica)
	if requeue {
		p.functionQueue.due.Push(p.queuedCall)
	}
	a.markRunnable(p.functionQueue)
}

// dropFirst returns s without its first n elements. It releases the backing array if no elements remain.
func dropFirst[T any](s []T, n int) []T {
	if n == len(s) {
		return nil
	}
	clear(s[:n])
	return s[n:]
}
