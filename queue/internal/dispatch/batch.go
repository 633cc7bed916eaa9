package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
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
func (o *assigner) nextBatch(now time.Time) batch {
	var b batch
	n := min(len(o.attemptsToFinish), maxCommands)
	for _, r := range o.attemptsToFinish[:n] {
		if o.attempts[r.ID] != r || r.finish == nil {
			continue // the attempt has since ended in another way
		}
		b.finishes = append(b.finishes, r)
		b.commands = append(b.commands, *r.finish)
	}
	o.attemptsToFinish = dropFirst(o.attemptsToFinish, n)

	n = min(len(o.sessionsToExpire), maxCommands-len(b.commands))
	for _, s := range o.sessionsToExpire[:n] {
		b.sessions = append(b.sessions, s)
		b.commands = append(b.commands, raftcmd.EndSession{Session: s.ID, Expired: true})
	}
	o.sessionsToExpire = dropFirst(o.sessionsToExpire, n)

	n = min(len(o.callsToExpire), maxCommands-len(b.commands))
	for _, c := range o.callsToExpire[:n] {
		b.expiries = append(b.expiries, c)
		b.commands = append(b.commands, raftcmd.Expire{ID: c.id, Error: expiredErrorText})
	}
	o.callsToExpire = dropFirst(o.callsToExpire, n)

	drops, commands := o.uploads.takeDrops(maxCommands - len(b.commands))
	b.uploadDrops, b.commands = drops, append(b.commands, commands...)

	n = min(len(o.orphanGrants), maxCommands-len(b.commands))
	b.grants = append(b.grants, o.orphanGrants[:n]...)
	o.orphanGrants = dropFirst(o.orphanGrants, n)
	b.grants = append(b.grants, o.assignCalls(now, maxCommands-len(b.commands)-n)...)
	for _, p := range b.grants {
		b.commands = append(b.commands, raftcmd.Grant{
			ID: p.id, Session: p.session.ID, Replica: p.replica, MaxAttempts: maxAttempts(p.spec),
		})
	}
	return b
}

// assignCalls creates up to limit grants for due calls. Functions are served round-robin. Within a function
// the oldest call goes first, to the least loaded replica and edge.
func (o *assigner) assignCalls(now time.Time, limit int) []*pendingGrant {
	if !o.tableSynced {
		return nil
	}
	var granted []*pendingGrant
	visited := 0
	for visited < len(o.runnable) && len(granted) < limit {
		s := o.pickEdge()
		if s == nil {
			break
		}
		l := o.runnable[visited]
		visited++
		l.runnable = false
		call, ok := l.peekDue()
		if !ok {
			continue
		}
		replica, ok := l.pickReplica(now)
		if !ok {
			if at := l.nextReplicaRetry(now); !at.IsZero() {
				o.scheduleQueueTimer(l, at)
			}
			continue // the queue becomes runnable again when a slot is released or the table changes
		}
		if workerEdge := o.edgeForWorker(l, replica); workerEdge != nil {
			s = workerEdge
		}
		l.due.Pop()
		l.acquireSlot(replica)
		s.load++
		p := &pendingGrant{queuedCall: call, functionQueue: l, replica: replica, session: s, spec: l.Spec}
		o.pendingGrants[call.id] = p
		granted = append(granted, p)
		o.markRunnable(l)
	}
	o.runnable = dropFirst(o.runnable, visited)
	return granted
}

// pickEdge returns the least loaded edge that has spare capacity, or nil if all edges are full.
func (o *assigner) pickEdge() *session {
	var best *session
	for i := range o.connectedEdges {
		s := o.connectedEdges[(i+o.edgeCursor)%len(o.connectedEdges)]
		if s.expiring || s.stream == nil || s.stream.closed || s.load >= int(s.capacity) {
			continue
		}
		if best == nil || s.load < best.load {
			best = s
		}
	}
	o.edgeCursor++
	return best
}

// onBatchCommitted handles the results of a committed batch. Its changes have already been applied.
func (o *assigner) onBatchCommitted(b batch, results []fsm.Result, now time.Time) {
	results = slices.Clip(results)
	for i, r := range b.finishes {
		o.onFinishResult(r, results[i], now)
	}
	results = results[len(b.finishes):]
	for i, s := range b.sessions {
		if results[i].Code != fsm.OK {
			o.removeSession(s, now)
		}
	}
	results = results[len(b.sessions):]
	// Rejected expiries and upload drops need no handling. Such a call is running or has already finished,
	// and its age is checked again if it returns to the queue. Such an upload has received another part or no
	// longer exists.
	results = results[len(b.expiries)+len(b.uploadDrops):]
	for i, p := range b.grants {
		if results[i].Code != fsm.OK {
			o.rollBackGrant(p, results[i].Code == fsm.Stale)
		}
	}
}

// onFinishResult handles the result of a Finish, which matters only if it was rejected. In that case either
// the call has changed state in another way, which has already been applied, or it awaits a callback and
// cannot be released, so the attempt is resumed.
func (o *assigner) onFinishResult(r *attempt, result fsm.Result, now time.Time) {
	if result.Code == fsm.OK || o.attempts[r.ID] != r || r.finish == nil {
		return
	}
	r.finish = nil
	if r.resultUnacked && r.session != nil {
		r.session.send(newResultAck(r.ID, r.Fence, codeStale))
		r.resultUnacked = false
	}
	if !r.holdsSlot {
		r.functionQueue.acquireSlot(r.Replica)
		r.holdsSlot = true
	}
	o.setDeadline(r, now)
}

// onBatchFailed handles a batch that was not committed, or whose outcome is unknown. All of its commands are
// proposed again, and the state machine rejects any that were in fact committed.
func (o *assigner) onBatchFailed(b batch) {
	for _, r := range b.finishes {
		if o.attempts[r.ID] == r && r.finish != nil {
			o.attemptsToFinish = append(o.attemptsToFinish, r)
		}
	}
	for _, s := range b.sessions {
		if o.sessions[s.ID] == s {
			o.sessionsToExpire = append(o.sessionsToExpire, s)
		}
	}
	o.callsToExpire = append(o.callsToExpire, b.expiries...)
	o.uploads.requeueDrops(b.uploadDrops)
	for _, p := range b.grants {
		o.rollBackGrant(p, true)
	}
}

// rollBackGrant releases the slot of a grant that did not take effect. If requeue is true, the call returns
// to its queue.
func (o *assigner) rollBackGrant(p *pendingGrant, requeue bool) {
	if o.pendingGrants[p.id] != p {
		return
	}
	delete(o.pendingGrants, p.id)
	p.session.load--
	p.functionQueue.releaseSlot(p.replica)
	if requeue {
		p.functionQueue.due.Push(p.queuedCall)
	}
	o.markRunnable(p.functionQueue)
}

// dropFirst returns s without its first n elements. It releases the backing array if no elements remain.
func dropFirst[T any](s []T, n int) []T {
	if n == len(s) {
		return nil
	}
	clear(s[:n])
	return s[n:]
}
