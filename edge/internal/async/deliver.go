package async

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// handshakeTimeout is how long the queue's leader may take to respond to the edge's hello, the first
	// message of a stream, with a welcome. After that, the edge tries another node.
	handshakeTimeout = 3 * time.Second
	// reconnectDelay is the pause between two connections, unless another node is known to be the leader.
	// Options.OpenStream adds its own backoff after repeated failures.
	reconnectDelay = 50 * time.Millisecond
	// shutdownStepTimeout limits each of two waits at shutdown: for acknowledgements, and for the session to
	// close.
	shutdownStepTimeout = 2 * time.Second
	// maxPendingRejections limits how many rejections of grants (attempts that the leader assigned to this
	// edge) may wait to be sent. Further rejections are dropped; the leader learns from the heartbeat that
	// the edge does not have these attempts.
	maxPendingRejections = 1024
)

// Stream is an open delivery stream, as implemented by queueclient.Stream. A DeliverUp
// message goes from the edge to the queue's leader, and a DeliverDown message the other way.
type Stream interface {
	SendBatch([]*wire.DeliverUp) error
	Receive() (*wire.DeliverDown, error)
}

// Options configures a Deliverer. A field is required unless its comment explains the zero value.
type Options struct {
	EdgeName string
	Address  string // this edge's address, for display only; may be empty
	// MaxAttempts is how many attempts the edge may hold at once. An attempt is held from its assignment
	// until the queue acknowledges its result. With 0, the edge keeps its session but delivers nothing.
	MaxAttempts uint32
	// MaxPayloadBytes is the approximate memory limit for the payloads of held attempts. Above three quarters
	// of it, the edge asks for no more attempts. Function responses that are stored for callers to fetch
	// later have a separate budget of the same size.
	MaxPayloadBytes int64
	// DrainTimeout returns how long shutdown waits for running attempts.
	DrainTimeout func() time.Duration
	// OpenStream opens a stream to the queue's leader, which ends with the context, and returns it with the node's
	// name. It backs off when earlier streams ended before the handshake was complete.
	OpenStream func(context.Context) (Stream, string, error)
	Queue      Queue
	// ReadBody streams a large request body, which was uploaded in parts, from the queue's leader until ctx
	// is canceled. fence is the fencing token of the attempt that needs the body.
	ReadBody       func(ctx context.Context, id []byte, fence, size uint64) ChunkReader
	Replicas       *replica.Set
	Transport      upstream.Transport // reaches the replicas
	Log            *slog.Logger
	Tracer         *tracing.Tracer    // nil disables tracing
	RecentAttempts *recent.AttemptLog // records recent attempts
}

// Deliverer delivers async calls to replicas. It maintains this edge's session with the queue, and makes the
// delivery attempts that the queue's leader assigns (grants) to it. Create it with New and call Run once.
type Deliverer struct {
	opts              Options
	incarnation       string
	transport         storedrequest.Transport
	responseBudget    *storedrequest.Budget // memory for function responses, until the queue has stored them
	attemptGoroutines sync.WaitGroup
	sessionExpiry     sessionExpiry

	acceptTimeoutContexts timeoutContextCache // for enqueue operations that may return the call's first attempt
	mu                    sync.Mutex          // guards the fields below; never held across I/O
	attemptCtx            context.Context     // parent of every attempt's context; set by Run
	heldAttempts          map[attemptKey]*attempt
	expectedFirstAttempts map[callid.ID]struct{} // calls being submitted whose response may carry the first attempt
	payloadBytes          int64                  // payload size of the held attempts
	unsentResults         []*attempt             // attempts whose result is still to be sent on this connection
	cohorts               cohortTracker
	resultTimer           *time.Timer // not nil while unsent results wait for their cohorts; wakes the writer
	// resultsToResend holds the attempts whose result the leader could not record. They are resent with the
	// next heartbeat.
	resultsToResend []*attempt
	rejections      []*wire.TryResult // unsent results for grants that were rejected, or are no longer held
	session         uint64            // 0 until the first welcome
	sessionOpened   chan struct{}     // closed by the first welcome
	conn            *connection       // nil while disconnected
	draining        bool
	drained         chan struct{} // during a drain, closed once no attempt is held
	// functionWatchers holds, by function name, the signals to send when the function's table entry changes.
	functionWatchers map[string]map[notify.Signal]struct{}
}

// connection is the state of one stream to the leader.
type connection struct {
	nodeName      string
	stream        Stream
	openedAt      time.Time     // before the hello was sent
	wakeWriter    notify.Signal // wakes writeLoop
	slotsVersion  atomic.Uint64 // version of the last applied assignment of sync call concurrency slots
	listRequested bool          // guarded by Deliverer.mu; the leader wants the list of held attempts
	sentCapacity  uint32        // guarded by Deliverer.mu; the capacity last sent to the leader
}

// New returns a Deliverer with a new incarnation ID; see Incarnation.
func New(opts Options) *Deliverer {
	return &Deliverer{
		opts:                  opts,
		incarnation:           uuid.New().String(),
		transport:             storedrequest.Transport{Upstream: opts.Transport},
		responseBudget:        storedrequest.NewBudget(math.MaxInt64, opts.MaxPayloadBytes, quota.Rule{Percent: 100}),
		sessionOpened:         make(chan struct{}),
		heldAttempts:          map[attemptKey]*attempt{},
		expectedFirstAttempts: map[callid.ID]struct{}{},
		functionWatchers:      map[string]map[notify.Signal]struct{}{},
	}
}

// Incarnation returns an ID that changes with each restart of the edge.
func (d *Deliverer) Incarnation() string { return d.incarnation }

// Session returns the ID of this edge's session with the queue. It waits for the first session, because a
// newly started edge may get calls slightly before it has one. If ctx is canceled first, it returns
// ctx.Err().
func (d *Deliverer) Session(ctx context.Context) (uint64, error) {
	select {
	case <-d.sessionOpened:
		return d.State().Session, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// State is a snapshot of a Deliverer, for status pages and metrics.
type State struct {
	Session      uint64 // 0 if there is none yet
	QueueNode    string // the connected queue node; empty while disconnected
	HeldAttempts int    // number of held attempts
	PayloadBytes int64  // size of their payloads
}

// State returns the current state.
func (d *Deliverer) State() State {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := State{Session: d.session, HeldAttempts: len(d.heldAttempts), PayloadBytes: d.payloadBytes}
	if d.conn != nil {
		s.QueueNode = d.conn.nodeName
	}
	return s
}

// Run maintains the session until ctx is canceled, and then drains: it asks for no more attempts, gives
// running ones Options.DrainTimeout to finish, submits their results, and closes the session. Attempts
// continue while the queue is unreachable. Run returns when all its goroutines have finished.
func (d *Deliverer) Run(ctx context.Context) error {
	// Attempts and the stream outlive ctx until the drain is over.
	streamCtx, cancelStream := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelStream()
	attemptCtx, cancelAttempts := context.WithCancelCause(streamCtx)
	defer cancelAttempts(nil)
	d.mu.Lock()
	d.attemptCtx = attemptCtx
	d.mu.Unlock()

	var drainGoroutine sync.WaitGroup
	drainGoroutine.Go(func() {
		<-ctx.Done()
		d.drain(func() { cancelAttempts(errStopped) })
		cancelStream()
	})
	for streamCtx.Err() == nil {
		err := d.runConnection(streamCtx)
		if streamCtx.Err() != nil {
			break
		}
		d.opts.Log.Info("stream to the queue ended", "err", err)
		if !errors.Is(err, errNotLeader) {
			waitForClose(streamCtx.Done(), reconnectDelay)
		}
	}
	drainGoroutine.Wait()
	d.closeSession(context.WithoutCancel(ctx))
	cancelAttempts(errStopped)
	d.attemptGoroutines.Wait()
	return nil
}

var (
	errNotLeader = errors.New("node is not the leader")
	errStopped   = errors.New("the edge was stopped")
)

// runConnection opens a stream to the leader and serves it until it fails.
func (d *Deliverer) runConnection(streamCtx context.Context) error {
	ctx, cancel := context.WithCancel(streamCtx)
	defer cancel()
	stream, node, err := d.opts.OpenStream(ctx)
	if err != nil {
		return fmt.Errorf("connecting to the queue leader: %w", err)
	}
	c, hello := d.newConnection(stream, node)
	// Give up on a node that accepts the connection but never responds.
	handshakeTimer := time.AfterFunc(handshakeTimeout, cancel)
	defer handshakeTimer.Stop()
	if err := stream.SendBatch([]*wire.DeliverUp{hello}); err != nil {
		return fmt.Errorf("sending hello to %s: %w", node, err)
	}
	firstMessage, err := stream.Receive()
	if err != nil {
		return fmt.Errorf("waiting for the welcome message from %s: %w", node, err)
	}
	handshakeTimer.Stop()
	if firstMessage.GetNotLeader() != nil {
		return errNotLeader
	}
	if firstMessage.GetWelcome() == nil {
		return fmt.Errorf("node %s began with %T instead of a welcome", node, firstMessage.GetDown())
	}
	d.handleWelcome(c, firstMessage.GetWelcome())
	defer d.clearConnection()

	var writer sync.WaitGroup
	writer.Go(func() {
		defer cancel() // a failed write ends the read loop too
		d.writeLoop(ctx, c)
	})
	defer writer.Wait()
	defer cancel()
	for {
		received, err := stream.Receive()
		if err != nil {
			return fmt.Errorf("reading from %s: %w", node, err)
		}
		if received.GetNotLeader() != nil {
			return errNotLeader
		}
		d.handleMessage(c, received)
	}
}

// newConnection returns the state and the hello for a new stream. It releases the attempts whose payload was
// still arriving on the previous stream.
func (d *Deliverer) newConnection(stream Stream, node string) (*connection, *wire.DeliverUp) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range d.heldAttempts {
		if a.isPayloadIncomplete() {
			d.setResultLocked(a, notAttemptedResult(a, "the queue stream was interrupted while receiving the request"))
		}
	}
	// All results are sent again.
	d.unsentResults = nil
	d.resultsToResend = nil
	for _, a := range d.heldAttempts {
		if a.result != nil {
			d.unsentResults = append(d.unsentResults, a)
		}
	}
	c := &connection{nodeName: node, stream: stream, wakeWriter: notify.NewSignal(), sentCapacity: d.capacityLocked()}
	c.openedAt = time.Now()
	return c, &wire.DeliverUp{Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{
		Name:               d.opts.EdgeName,
		Incarnation:        d.incarnation,
		Address:            d.opts.Address,
		SupportsStreams:    true,
		SupportsBroadcasts: true,
		Capacity:           &wire.Capacity{MaxHeld: c.sentCapacity},
		Held:               listAttempts(d.heldAttempts, d.expectedFirstAttempts),
		// The argument true includes unchanged functions, because the leader may be new.
		Slots: &wire.SlotReport{Functions: d.opts.Replicas.TakeSlotReport(true)},
	}}}
}

// handleWelcome records the session ID. A changed ID means that the queue has expired the old session and
// reassigned its attempts, so they are dropped here. Their responses are still reported once, because a success
// completes a call that waits for its retry.
func (d *Deliverer) handleWelcome(c *connection, w *wire.Welcome) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.session != 0 && d.session != w.GetSession() {
		d.opts.Log.Warn("queue session lost; dropping held attempts", "session", d.session, "held", len(d.heldAttempts))
		d.rejections = nil
		d.unsentResults = nil
		d.resultsToResend = nil
		for _, a := range d.heldAttempts {
			if a.result.GetStatus() != 0 && !a.grant.GetKeepResult() {
				d.rejectGrantLocked(a.result)
			}
			d.dropAttemptLocked(a)
		}
	}
	d.sessionExpiry.renew(c.openedAt)
	if d.session == 0 {
		close(d.sessionOpened)
	}
	d.session, d.conn = w.GetSession(), c
	d.opts.Log.Info("session with the queue established", "session", d.session, "node", c.nodeName)
}

func (d *Deliverer) clearConnection() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = nil
}

// writeLoop sends heartbeats, results and capacity changes until ctx is canceled or the stream fails. The
// first heartbeat lists the held attempts.
func (d *Deliverer) writeLoop(ctx context.Context, c *connection) {
	tick := notify.NewTicker(wire.HeartbeatInterval)
	defer tick.Stop()
	heartbeatDue, withList := true, true
	for {
		messages := d.takePendingMessages(c, heartbeatDue, withList)
		if report := d.slotReport(c, heartbeatDue); report != nil {
			messages = append(messages, report)
		}
		sentAt := time.Now()
		if c.stream.SendBatch(messages) != nil {
			return // the read loop reports the error
		}
		if d.sessionExpiry.hasLapsed() {
			d.opts.Log.Warn("queue session not renewed in time; reconnecting", "node", c.nodeName)
			return // the grants on this stream may be obsolete
		}
		if heartbeatDue {
			d.sessionExpiry.renew(sentAt)
		}
		heartbeatDue = false
		withList = false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			heartbeatDue = true
		case <-c.wakeWriter:
		}
	}
}

// takePendingMessages returns the messages that must be sent on c now, and marks them as sent.
func (d *Deliverer) takePendingMessages(c *connection, heartbeatDue, withList bool) []*wire.DeliverUp {
	d.mu.Lock()
	defer d.mu.Unlock()
	var messages []*wire.DeliverUp
	if capacity := d.capacityLocked(); capacity != c.sentCapacity {
		c.sentCapacity = capacity
		messages = append(messages, &wire.DeliverUp{
			Up: &wire.DeliverUp_Capacity{Capacity: &wire.Capacity{MaxHeld: capacity}},
		})
	}
	if heartbeatDue {
		d.unsentResults, d.resultsToResend = append(d.unsentResults, d.resultsToResend...), nil
	}
	messages = d.appendUnsentResultsLocked(messages, time.Now())
	for _, r := range d.rejections {
		messages = append(messages, &wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: r}})
	}
	d.rejections = nil
	withList = withList || c.listRequested
	if heartbeatDue || withList {
		c.listRequested = false
		messages = append(messages, &wire.DeliverUp{
			Up: &wire.DeliverUp_Heartbeat{Heartbeat: newHeartbeat(d.heldAttempts, d.expectedFirstAttempts, withList)},
		})
	}
	return messages
}

// appendUnsentResultsLocked appends a message for each unsent result, and marks the results as sent. d.mu must be held.
func (d *Deliverer) appendUnsentResultsLocked(messages []*wire.DeliverUp, now time.Time) []*wire.DeliverUp {
	if d.resultTimer != nil {
		d.resultTimer.Stop()
		d.resultTimer = nil
	}
	if len(d.unsentResults) > 0 {
		d.cohorts.closeAll()
	}
	for _, a := range d.unsentResults {
		if d.heldAttempts[a.attemptKey] == a {
			a.resultSentAt = now
			messages = append(messages, &wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: a.result}})
		}
	}
	d.unsentResults = nil
	return messages
}

// slotReport returns a message with the concurrency slots for sync calls that this edge has and needs (ADR
// 19), or nil if there is nothing to report. It covers only changes, unless includeUnchanged is set.
func (d *Deliverer) slotReport(c *connection, includeUnchanged bool) *wire.DeliverUp {
	appliedVersion := c.slotsVersion.Load() // read before the slots, so that they reflect at least this version
	functions := d.opts.Replicas.TakeSlotReport(includeUnchanged)
	if len(functions) == 0 {
		return nil
	}
	return &wire.DeliverUp{
		Up: &wire.DeliverUp_Slots{Slots: &wire.SlotReport{Applied: appliedVersion, Functions: functions}},
	}
}

// NotifySlotsChanged schedules a report of the edge's concurrency slots.
func (d *Deliverer) NotifySlotsChanged() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wakeWriterLocked()
}

// capacityLocked returns how many attempts the edge is willing to hold. d.mu must be held.
func (d *Deliverer) capacityLocked() uint32 {
	switch {
	case d.draining:
		return 0
	case d.payloadBytes > d.opts.MaxPayloadBytes/4*3:
		return min(d.opts.MaxAttempts, uint32(len(d.heldAttempts)))
	}
	return d.opts.MaxAttempts
}

// wakeWriterLocked makes writeLoop check for pending messages. d.mu must be held.
func (d *Deliverer) wakeWriterLocked() {
	if d.conn == nil {
		return
	}
	d.conn.wakeWriter.Send()
}

// StopAccepting makes the edge take no further attempts, before Run begins to drain. Held attempts continue.
func (d *Deliverer) StopAccepting() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.draining = true
	d.wakeWriterLocked()
}

// drain waits until all held attempts have finished and been acknowledged, within the timeouts. It calls
// cancelAttempts to abort those that take too long.
func (d *Deliverer) drain(cancelAttempts func()) {
	d.mu.Lock()
	d.draining = true
	d.drained = make(chan struct{})
	drained := d.drained
	for _, a := range d.heldAttempts {
		if a.isPayloadIncomplete() {
			d.setResultLocked(a, notAttemptedResult(a, "the edge is not accepting calls"))
		}
	}
	if len(d.heldAttempts) == 0 {
		close(d.drained)
		d.drained = nil
	}
	d.wakeWriterLocked()
	d.mu.Unlock()

	attemptsDone := make(chan struct{})
	var waiter sync.WaitGroup
	waiter.Go(func() {
		d.attemptGoroutines.Wait()
		close(attemptsDone)
	})
	if timeout := d.opts.DrainTimeout(); !waitForClose(attemptsDone, timeout) {
		d.opts.Log.Warn("drain timed out; canceling running attempts", "after", timeout)
	}
	cancelAttempts()
	waiter.Wait()
	if !waitForClose(drained, shutdownStepTimeout) {
		d.opts.Log.Warn("results not acknowledged before shutdown", "held", d.State().HeldAttempts)
	}
}

// HasAttemptsOf reports whether the queue has yet to record the result of an attempt that this edge has begun for one
// of the matching functions.
func (d *Deliverer) HasAttemptsOf(matches func(function string) bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range d.heldAttempts {
		if matches(a.grant.GetFunction()) && a.result.GetOutcome() != wire.TryOutcome_TRY_OUTCOME_RELEASED {
			return true
		}
	}
	return false
}

// CancelAttempts aborts the running attempts of a function. They count as attempts without a response.
func (d *Deliverer) CancelAttempts(function string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range d.heldAttempts {
		if a.cancel != nil && a.grant.GetFunction() == function {
			a.cancel()
		}
	}
}

// closeSession tells the queue that this edge has shut down cleanly, because an edge that merely disappears
// delays the scale-down of functions. No stream may be open or be opened afterwards, because a handshake
// would reopen the session.
func (d *Deliverer) closeSession(ctx context.Context) {
	session := d.State().Session
	if session == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownStepTimeout)
	defer cancel()
	_, err := d.opts.Queue.Do(ctx, &wire.Op{
		Op: &wire.Op_CloseSession{CloseSession: &wire.CloseSession{Session: session, Incarnation: d.incarnation}},
	})
	if err != nil {
		d.opts.Log.Warn("closing the queue session failed", "session", session, "err", err)
	}
}

// waitForClose waits at most timeout for c to be closed, and reports whether it was.
func waitForClose(c <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}
