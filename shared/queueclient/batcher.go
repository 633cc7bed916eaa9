package queueclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pendingOp is one operation whose caller is waiting for the result. A large Accept and its frames are one
// pendingOp.
type pendingOp struct {
	ops        []*wire.Op
	singleOp   [1]*wire.Op // backs ops in the common case, to save an allocation
	bytes      int
	enqueuedAt time.Time
	noRetry    bool // must not be retried once it may have reached a leader

	// The next three fields are guarded by batcher.mu.
	inFlight       bool // part of a batch that is being sent
	outcomeUnknown bool // an earlier attempt may or may not have been applied
	finished       bool // the caller has its result, or has stopped waiting

	done   chan struct{} // closed when result and err are set
	result *wire.OpResult
	err    error
}

// batcher groups operations into batches and sends them in order. At most wire.MaxBatchesInFlight batches are
// in flight, and operations that arrive meanwhile form the next one. No timer is involved.
type batcher struct {
	client *Client

	mu                     sync.Mutex   // guards the fields below and the pendingOps; never held while sending
	queue                  []*pendingOp // oldest first; abandoned entries are skipped
	queuedOps, queuedBytes int          // totals of queue, without abandoned entries
	inFlightOps            int          // operations in the batches being sent
	senders                int
	lastContact            time.Time // when a node last appeared to be leader; LeaderWait counts from then
}

// Do applies one operation through the leader, and returns the queue's result. CODE_UNAVAILABLE and
// CODE_UNKNOWN become errors. An Accept whose payload exceeds wire.MaxFrame is split into frames that are
// sent in one batch. The client keeps op, so the caller must not modify it, even after Do has returned.
//
// Operations are idempotent, so Do retries with each new leader until ctx is done. After an attempt with an
// unknown outcome, Do returns either a later CODE_OK or ErrUnknown; without a deadline on ctx, it retries
// such an operation indefinitely. Otherwise Do waits at most LeaderWait while no node knows a leader.
func (c *Client) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return c.batcher.submit(ctx, newPendingOp(op))
}

func (b *batcher) submit(ctx context.Context, it *pendingOp) (*wire.OpResult, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotHandedOver, err)
	}
	if err := b.enqueue(it); err != nil {
		return nil, err
	}
	select {
	case <-it.done:
		return it.result, it.err
	case <-ctx.Done():
		return b.abandon(it, ctx.Err())
	}
}

func newPendingOp(op *wire.Op) *pendingOp {
	it := &pendingOp{singleOp: [1]*wire.Op{op}, enqueuedAt: time.Now(), done: make(chan struct{})}
	it.ops = it.singleOp[:]
	if accept := op.GetAccept(); accept != nil && len(accept.Payload) > wire.MaxFrame {
		it.ops = splitAccept(accept)
	}
	for _, o := range it.ops {
		it.bytes += wire.OpSize(o)
	}
	return it
}

// splitAccept splits a large Accept into an Accept with the first frame of the payload, followed by
// AcceptFrames. The frames share the payload's memory.
func splitAccept(accept *wire.Accept) []*wire.Op {
	first := &wire.Accept{}
	accept.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		first.ProtoReflect().Set(field, value) // by reflection, so that future fields are copied too
		return true
	})
	first.Payload, first.Size = accept.Payload[:wire.MaxFrame], uint64(len(accept.Payload))
	ops := []*wire.Op{{Op: &wire.Op_Accept{Accept: first}}}
	offset := wire.MaxFrame
	for data := range slices.Chunk(accept.Payload[wire.MaxFrame:], wire.MaxFrame) {
		ops = append(ops, &wire.Op{
			Op: &wire.Op_AcceptFrame{AcceptFrame: &wire.AcceptFrame{Id: accept.Id, Offset: uint64(offset), Data: data}},
		})
		offset += len(data)
	}
	return ops
}

func (b *batcher) enqueue(it *pendingOp) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.queuedOps+len(it.ops) > MaxWaitingOps || b.queuedBytes+it.bytes > MaxWaitingBytes {
		return ErrFull
	}
	if b.senders < wire.MaxBatchesInFlight {
		if !b.client.spawn(b.sendLoop) {
			return ErrClosed
		}
		b.senders++
	}
	b.queue = append(b.queue, it)
	b.adjustQueued(it, 1)
	return nil
}

// adjustQueued adds it to the queued totals if sign is 1, and subtracts it if sign is -1. b.mu must be held.
func (b *batcher) adjustQueued(it *pendingOp, sign int) {
	b.queuedOps += sign * len(it.ops)
	b.queuedBytes += sign * it.bytes
}

// abandon is called when the caller stops waiting. A queued operation is withdrawn. One that is in flight
// continues, and its result is dropped.
func (b *batcher) abandon(it *pendingOp, cause error) (*wire.OpResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if it.finished {
		return it.result, it.err
	}
	it.finished = true
	if !it.inFlight {
		b.adjustQueued(it, -1) // a sender removes it from the queue later
	}
	if it.inFlight || it.outcomeUnknown {
		return nil, fmt.Errorf("%w: %w", ErrUnknown, cause)
	}
	return nil, fmt.Errorf("%w: %w", ErrNotHandedOver, cause)
}

// sendLoop sends batches until the queue is empty.
func (b *batcher) sendLoop() {
	failures := 0
	for b.keepSending() {
		url, err := b.client.leader.find(b.client.lifetime)
		if err != nil {
			b.failOverdue()
			notify.Pause(b.client.lifetime, backoff(failures))
			failures++
			continue
		}
		b.yieldToCallers()
		batch := b.takeBatch()
		if len(batch) == 0 { // the other sender took the operations, or they were abandoned
			continue
		}
		if b.finishOrRequeue(batch, b.client.sendBatch(url, batch)) {
			failures = 0
			continue
		}
		// Follow the first NotLeader hint immediately. A second failure in a row means that an election is in
		// progress.
		if failures > 0 {
			notify.Pause(b.client.lifetime, backoff(failures-1))
		}
		failures++
	}
}

// keepSending reports whether the sender should continue. If not, it deregisters the sender under the same
// lock, so that enqueue starts a new one for the next operation.
func (b *batcher) keepSending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 || b.client.lifetime.Err() != nil {
		b.senders--
		return false
	}
	return true
}

// yieldToCallers lets the batch fill up by yielding the CPU for as long as the queue grows. Callers that have
// just received a result often submit again within microseconds, and a batch sent before them would be nearly
// empty.
func (b *batcher) yieldToCallers() {
	const maxYields = 4
	for yields := 0; yields < maxYields; yields++ {
		before := b.queuedOpCount()
		runtime.Gosched()
		if now := b.queuedOpCount(); now <= before || now >= wire.MaxBatchOps {
			return
		}
	}
}

func (b *batcher) queuedOpCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queuedOps
}

// takeBatch removes the next batch from the queue, limited by wire.BatchShare and wire.MaxBatchBytes. A
// pendingOp that exceeds a limit by itself is sent alone.
func (b *batcher) takeBatch() []*pendingOp {
	b.mu.Lock()
	defer b.mu.Unlock()
	var batch []*pendingOp
	ops, bytes, consumed := 0, 0, 0
	maxOps := wire.BatchShare(b.queuedOps, b.inFlightOps)
	for _, it := range b.queue {
		if !it.finished {
			if len(batch) > 0 && (ops+len(it.ops) > maxOps || bytes+it.bytes > wire.MaxBatchBytes) {
				break
			}
			ops, bytes = ops+len(it.ops), bytes+it.bytes
			it.inFlight = true
			b.adjustQueued(it, -1)
			batch = append(batch, it)
		}
		consumed++
	}
	b.queue = slices.Delete(b.queue, 0, consumed)
	b.inFlightOps += ops
	return batch
}

// batchOutcome is the result of one attempt to send a batch.
type batchOutcome struct {
	results        []*wire.OpResult // one per operation; nil if the RPC failed
	leadershipLost bool             // some result is CODE_UNAVAILABLE or CODE_UNKNOWN
	maybeDelivered bool             // the batch may have reached a leader
	permanent      bool             // a retry would fail in the same way
	err            error
}

// sendBatch makes one attempt to send a batch to the node at url.
func (c *Client) sendBatch(url string, batch []*pendingOp) batchOutcome {
	request := &wire.SubmitRequest{Ops: make([]*wire.Op, 0, len(batch))}
	for _, it := range batch {
		request.Ops = append(request.Ops, it.ops...)
	}
	ctx, cancel := context.WithTimeout(c.lifetime, c.options.RPCTimeout)
	defer cancel()
	var connected atomic.Bool // without a connection nothing can have been sent
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
		connected.Store(true)
	}})
	resp, err := c.node(url).queue.Submit(ctx, connect.NewRequest(request))
	if err == nil && len(resp.Msg.GetResults()) != len(request.Ops) {
		err = fmt.Errorf("%d results for %d operations", len(resp.Msg.GetResults()), len(request.Ops))
	}
	if err == nil {
		o := batchOutcome{results: resp.Msg.GetResults(), maybeDelivered: true}
		o.leadershipLost = slices.ContainsFunc(o.results, func(r *wire.OpResult) bool {
			return r.GetCode() == wire.Code_CODE_UNAVAILABLE || r.GetCode() == wire.Code_CODE_UNKNOWN
		})
		if o.leadershipLost {
			c.leader.markFailed(url)
		} else {
			c.leader.markLeader(url)
		}
		return o
	}
	if n, ok := asNotLeader(err); ok {
		c.leader.followHint(url, n.GetLeaderApi())
		return batchOutcome{err: err}
	}
	if isPermanentRejection(err) {
		return batchOutcome{err: fmt.Errorf("%w: %s: %w", ErrNotHandedOver, url, err), permanent: true}
	}
	c.leader.markFailed(url)
	c.options.Log.Debug("batch submission failed",
		"node", url, "ops", len(request.Ops), "sent", connected.Load(), "err", err)
	return batchOutcome{maybeDelivered: connected.Load(), err: err}
}

// finishOrRequeue completes the operations whose outcome is decided, and puts the others back at the front of
// the queue in order. It reports whether a leader responded.
func (b *batcher) finishOrRequeue(batch []*pendingOp, o batchOutcome) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	leaderResponded := o.results != nil && !o.leadershipLost
	// Even without a response, time spent behind this batch does not count as waiting for a leader.
	if o.maybeDelivered && !o.leadershipLost {
		b.lastContact = time.Now()
	}
	var retry []*pendingOp
	next := 0
	for _, it := range batch {
		it.inFlight = false
		b.inFlightOps -= len(it.ops)
		var result *wire.OpResult
		if o.results != nil {
			result = firstFailure(o.results[next : next+len(it.ops)])
			next += len(it.ops)
		}
		switch code := result.GetCode(); {
		case it.finished: // abandoned
		case result != nil && code == wire.Code_CODE_OK:
			b.finish(it, result, nil)
		case o.permanent && !it.outcomeUnknown:
			b.finish(it, nil, o.err)
		case result == nil && !o.maybeDelivered || code == wire.Code_CODE_UNAVAILABLE:
			// Nothing happened in this attempt.
			if o.permanent {
				b.finish(it, nil, fmt.Errorf("%w: %w", ErrUnknown, o.err))
			} else {
				retry = append(retry, it)
			}
		case it.noRetry && (result == nil || code == wire.Code_CODE_UNKNOWN):
			b.finish(it, nil, errors.Join(ErrUnknown, o.err))
		case result == nil || code == wire.Code_CODE_UNKNOWN:
			it.outcomeUnknown = true
			retry = append(retry, it)
		case it.outcomeUnknown: // rejected now, but an earlier attempt may have been applied
			b.finish(it, nil, fmt.Errorf("%w: a retry returned %v: %s", ErrUnknown, code, result.GetDetail()))
		default:
			b.finish(it, result, nil)
		}
	}
	for _, it := range retry {
		b.adjustQueued(it, 1)
	}
	b.queue = slices.Insert(b.queue, 0, retry...)
	if !leaderResponded {
		b.failOverdueLocked(cmp.Or(o.err, ErrNoLeader))
	}
	return leaderResponded
}

// firstFailure returns the first result that is not OK, or else the first result. An Accept succeeds only if
// all its frames do.
func firstFailure(results []*wire.OpResult) *wire.OpResult {
	for _, r := range results {
		if r.GetCode() != wire.Code_CODE_OK {
			return r
		}
	}
	return results[0]
}

// failOverdue fails the operations that have waited LeaderWait for a leader.
func (b *batcher) failOverdue() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failOverdueLocked(ErrNoLeader)
}

// failOverdueLocked is failOverdue with a cause, for callers that hold b.mu. Operations with an unknown
// outcome stay queued, because the next leader can resolve them. Their callers' contexts limit that wait.
func (b *batcher) failOverdueLocked(cause error) {
	if !errors.Is(cause, ErrNoLeader) {
		cause = fmt.Errorf("%w: %w", ErrNoLeader, cause)
	}
	now := time.Now()
	b.queue = slices.DeleteFunc(b.queue, func(it *pendingOp) bool {
		if it.finished {
			return true
		}
		since := it.enqueuedAt
		if b.lastContact.After(since) {
			since = b.lastContact
		}
		if it.outcomeUnknown || now.Sub(since) < b.client.options.LeaderWait {
			return false
		}
		b.adjustQueued(it, -1)
		b.finish(it, nil, cause)
		return true
	})
}

// finish delivers the result to the caller. b.mu must be held.
func (b *batcher) finish(it *pendingOp, result *wire.OpResult, err error) {
	it.finished, it.result, it.err = true, result, err
	close(it.done)
}

// failAll fails all queued operations. No sender may be running.
func (b *batcher) failAll(cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, it := range b.queue {
		switch {
		case it.finished:
		case it.outcomeUnknown:
			b.finish(it, nil, fmt.Errorf("%w: the client was closed", ErrUnknown))
		default:
			b.finish(it, nil, cause)
		}
	}
	b.queue, b.queuedOps, b.queuedBytes = nil, 0, 0
}
