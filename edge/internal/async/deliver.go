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

	"github.com/google/uuid"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// welcomeWithin is how long a leader may take to open the session. After that the edge asks another node.
	welcomeWithin = 3 * time.Second
	// pause is the time between two connections, unless another node is known to lead. Options.Open waits longer when
	// attempts fail again and again.
	pause = 50 * time.Millisecond
	// settleWithin limits two waits at the stop: for acknowledgements, and then for the end of the session.
	settleWithin = 2 * time.Second
	// maxLoose is how many refusals of attempts that were never held may wait to be sent. The heartbeat makes up for the
	// others.
	maxLoose = 1024
)

// Stream is the open Deliver stream. connect's bidirectional stream implements it.
type Stream interface {
	Send(*wire.DeliverUp) error
	Receive() (*wire.DeliverDown, error)
	CloseRequest() error
	CloseResponse() error
}

// Options of a Deliverer. All are required, unless the meaning of zero is given.
type Options struct {
	Name    string
	Address string // where this edge answers, for people; may be empty
	// MaxHeld is how many attempts may be held at once. 0: the edge keeps its session and delivers nothing.
	MaxHeld uint32
	// MaxBytes is about how much memory their payloads may take together. From three quarters on, the edge asks for no
	// more. Answers that callers want to keep may take as much again.
	MaxBytes int64
	// Drain is how long the stop waits for attempts under way.
	Drain time.Duration
	// Open connects to the leader of the queue. It waits longer when streams that it opened never got a welcome.
	Open func(context.Context) (Stream, string, error)
	// Do hands an operation to the queue leader.
	Do Do
	// ReadBody reads the body of a call that was accepted in parts, from the leader of the queue, until ctx ends.
	ReadBody func(ctx context.Context, id []byte, fence, size uint64) Pieces
	Replicas *replica.Set
	By       upstream.Carrier // to the replicas
	Log      *slog.Logger
	Tracer   *tracing.Tracer // nil: no spans
	Recent   *recent.Log     // remembers attempts
}

// Deliverer keeps this edge's session, and makes the attempts that the queue grants to it. Create it with New, and call
// Run once.
type Deliverer struct {
	opts        Options
	incarnation string
	transport   message.Transport
	answers     *message.Budget // memory for answers that callers want, until the queue has them
	attempts    sync.WaitGroup

	accepts   term            // of accepts whose first attempt comes with the answer
	mu        sync.Mutex      // guards the fields below; never held across I/O
	root      context.Context // of every attempt; set by Run
	held      map[key]*attempt
	expected  map[callid.ID]struct{} // accepts under way that may bring their first attempt
	bytes     int64                  // of payloads held
	unsent    []*attempt             // with a result that is to be sent on this connection
	again     []*attempt             // with a result that the leader could not record; sent with the next heartbeat
	loose     []*wire.TryResult      // refusals of attempts that are not held
	session   uint64                 // 0: none yet
	opened    chan struct{}          // closed by the first welcome
	conn      *connection            // nil while there is none
	draining  bool
	emptied   chan struct{}                         // closed when nothing is held, while the edge stops
	listeners map[string]map[notify.Signal]struct{} // attempts that wait until a function's record changes
}

// connection is the stream from one welcome to its end.
type connection struct {
	node     string
	stream   Stream
	wake     notify.Signal // capacity 1
	ordered  atomic.Uint64 // version of the last order about run slots that was taken
	list     bool          // guarded by Deliverer.mu: send a heartbeat with the list now
	capacity uint32        // guarded by Deliverer.mu: what the leader was told last
}

// New returns a Deliverer with a new incarnation.
func New(opts Options) *Deliverer {
	return &Deliverer{
		opts: opts, incarnation: uuid.NewString() + wire.KnowsWorkers, transport: message.Transport{By: opts.By},
		answers: message.NewBudget(math.MaxInt64, opts.MaxBytes, quota.Rule{Percent: 100}),
		opened:  make(chan struct{}), held: map[key]*attempt{}, expected: map[callid.ID]struct{}{}, listeners: map[string]map[notify.Signal]struct{}{},
	}
}

// Incarnation differs between two lives of one edge.
func (d *Deliverer) Incarnation() string { return d.incarnation }

// Session returns the id of this edge's session in the queue. It waits for one until ctx ends, because an edge that has
// just started gets its session a moment after its first call may come. The error is that of ctx.
func (d *Deliverer) Session(ctx context.Context) (uint64, error) {
	select {
	case <-d.opened:
		return d.State().Session, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// State says what a Deliverer is doing, for status pages and metrics.
type State struct {
	Session uint64 // 0: none yet
	Node    string // queue node it is connected to; empty: none
	Held    int
	Bytes   int64
}

// State reads the state of this moment.
func (d *Deliverer) State() State {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := State{Session: d.session, Held: len(d.held), Bytes: d.bytes}
	if d.conn != nil {
		s.Node = d.conn.node
	}
	return s
}

// Run keeps the session until ctx ends, and then drains. It asks for no more attempts, lets those under way end within
// Options.Drain, hands in the results, and closes the session. While the queue is away, attempts continue. Run returns
// when everything that it started has ended.
func (d *Deliverer) Run(ctx context.Context) error {
	// Attempts and the stream outlive ctx, but only for the limited time of the drain.
	life, endLife := context.WithCancel(context.WithoutCancel(ctx))
	defer endLife()
	root, endAttempts := context.WithCancelCause(life)
	defer endAttempts(nil)
	d.mu.Lock()
	d.root = root
	d.mu.Unlock()

	var stopper sync.WaitGroup
	stopper.Go(func() {
		<-ctx.Done()
		d.drain(func() { endAttempts(errStopped) })
		endLife()
	})
	for life.Err() == nil {
		err := d.connect(life)
		if life.Err() != nil {
			break
		}
		d.opts.Log.Info("stream to the queue ended", "err", err)
		if !errors.Is(err, errMoved) {
			done(life.Done(), pause)
		}
	}
	stopper.Wait()
	d.closeSession(context.WithoutCancel(ctx))
	endAttempts(errStopped)
	d.attempts.Wait()
	return nil
}

var (
	errMoved   = errors.New("another node leads")
	errStopped = errors.New("the edge was stopped")
)

// connect serves one connection until it ends.
func (d *Deliverer) connect(life context.Context) error {
	ctx, cancel := context.WithCancel(life)
	defer cancel()
	stream, node, err := d.opts.Open(ctx)
	if err != nil {
		return fmt.Errorf("connecting to the queue leader: %w", err)
	}
	c, hello := d.begin(stream, node)
	// Both ends are closed by hand. While net/http waits for more of a request's body, it does not notice that the
	// context has ended, and a Receive under way would go on waiting.
	hangUp := func() {
		_ = stream.CloseRequest()
		_ = stream.CloseResponse()
	}
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	// If a node accepts the connection and says nothing, the edge leaves it.
	slow := time.AfterFunc(welcomeWithin, cancel)
	defer slow.Stop()
	if err := stream.Send(hello); err != nil {
		return fmt.Errorf("saying hello to %s: %w", node, err)
	}
	first, err := stream.Receive()
	if err != nil {
		return fmt.Errorf("waiting for the welcome of %s: %w", node, err)
	}
	slow.Stop()
	if first.GetNotLeader() != nil {
		return errMoved
	}
	if first.GetWelcome() == nil {
		return fmt.Errorf("node %s began with %T instead of a welcome", node, first.GetDown())
	}
	d.welcome(c, first.GetWelcome())
	defer d.leave()

	var writer sync.WaitGroup
	writer.Go(func() {
		defer cancel() // a stream that accepts nothing more is over for the reader, too
		d.write(ctx, c)
	})
	defer writer.Wait()
	defer cancel()
	for {
		down, err := stream.Receive()
		if err != nil {
			return fmt.Errorf("reading from %s: %w", node, err)
		}
		if down.GetNotLeader() != nil {
			return errMoved
		}
		d.take(c, down)
	}
}

// begin makes the next connection and its hello. Payloads that were still arriving were lost with the last one.
func (d *Deliverer) begin(stream Stream, node string) (*connection, *wire.DeliverUp) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range d.held {
		if a.assembling() {
			d.setResult(a, released(a, "the stream broke while the request came"))
		}
	}
	d.unsent, d.again = nil, nil // all results are sent anew
	for _, a := range d.held {
		if a.result != nil {
			d.unsent = append(d.unsent, a)
		}
	}
	c := &connection{node: node, stream: stream, wake: notify.New(), capacity: d.capacity()}
	return c, &wire.DeliverUp{Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{
		Name: d.opts.Name, Incarnation: d.incarnation, Address: d.opts.Address,
		Capacity: &wire.Capacity{MaxHeld: c.capacity}, Held: list(d.held, d.expected),
		Slots: &wire.SlotReport{Functions: d.opts.Replicas.SlotReport(true)},
	}}}
}

// welcome takes the session's number. If it is another one than before, the queue has given up the attempts of the old
// session.
func (d *Deliverer) welcome(c *connection, w *wire.Welcome) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.session != 0 && d.session != w.GetSession() {
		d.opts.Log.Warn("session was lost, dropping what was held", "session", d.session, "held", len(d.held))
		for _, a := range d.held {
			d.drop(a)
		}
		d.loose, d.unsent, d.again = nil, nil, nil
	}
	if d.session == 0 {
		close(d.opened)
	}
	d.session, d.conn = w.GetSession(), c
	d.opts.Log.Info("session with the queue", "session", d.session, "node", c.node)
}

func (d *Deliverer) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = nil
}

// write sends heartbeats, results and capacity until ctx ends or the stream breaks. The first heartbeat lists what the
// edge holds.
func (d *Deliverer) write(ctx context.Context, c *connection) {
	tick := notify.NewTicker(wire.HeartbeatEvery)
	defer tick.Stop()
	beat, listed := true, true
	for {
		ups := d.due(c, beat, listed)
		if report := d.slots(c, beat); report != nil {
			ups = append(ups, report)
		}
		for _, up := range ups {
			if c.stream.Send(up) != nil {
				return // the reader knows the reason
			}
		}
		beat, listed = false, false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			beat = true
		case <-c.wake:
		}
	}
}

// due collects what must be sent on c now.
func (d *Deliverer) due(c *connection, beat, listed bool) []*wire.DeliverUp {
	d.mu.Lock()
	defer d.mu.Unlock()
	var ups []*wire.DeliverUp
	if want := d.capacity(); want != c.capacity {
		c.capacity = want
		ups = append(ups, &wire.DeliverUp{Up: &wire.DeliverUp_Capacity{Capacity: &wire.Capacity{MaxHeld: want}}})
	}
	if beat {
		d.unsent, d.again = append(d.unsent, d.again...), nil
	}
	for _, a := range d.unsent {
		if d.held[a.key] == a {
			ups = append(ups, &wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: a.result}})
		}
	}
	d.unsent = nil
	for _, r := range d.loose {
		ups = append(ups, &wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: r}})
	}
	d.loose = nil
	listed = listed || c.list
	if beat || listed {
		c.list = false
		ups = append(ups, &wire.DeliverUp{Up: &wire.DeliverUp_Heartbeat{Heartbeat: heartbeat(d.held, d.expected, listed)}})
	}
	return ups
}

// slots returns the report of run slots that is due, or nil.
func (d *Deliverer) slots(c *connection, whole bool) *wire.DeliverUp {
	applied := c.ordered.Load() // read first, so that the report is at least as new
	functions := d.opts.Replicas.SlotReport(whole)
	if len(functions) == 0 {
		return nil
	}
	return &wire.DeliverUp{Up: &wire.DeliverUp_Slots{Slots: &wire.SlotReport{Applied: applied, Functions: functions}}}
}

// SlotsChanged makes the edge report its run slots soon.
func (d *Deliverer) SlotsChanged() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nudge()
}

// capacity is how many attempts to ask for. The caller holds mu.
func (d *Deliverer) capacity() uint32 {
	switch {
	case d.draining:
		return 0
	case d.bytes > d.opts.MaxBytes/4*3:
		return min(d.opts.MaxHeld, uint32(len(d.held)))
	}
	return d.opts.MaxHeld
}

// nudge makes the writer look for what is due. The caller holds mu.
func (d *Deliverer) nudge() {
	if d.conn == nil {
		return
	}
	d.conn.wake.Send() // if the signal is set already, the writer will look
}

// drain ends everything that is held, as far as the time allows. cut ends the attempts that take too long.
func (d *Deliverer) drain(cut func()) {
	d.mu.Lock()
	d.draining = true
	d.emptied = make(chan struct{})
	emptied := d.emptied
	for _, a := range d.held {
		if a.assembling() {
			d.setResult(a, released(a, "the edge takes no more calls"))
		}
	}
	if len(d.held) == 0 {
		close(d.emptied)
		d.emptied = nil
	}
	d.nudge()
	d.mu.Unlock()

	idle := make(chan struct{})
	var waiter sync.WaitGroup
	waiter.Go(func() {
		d.attempts.Wait()
		close(idle)
	})
	if !done(idle, d.opts.Drain) {
		d.opts.Log.Warn("tries did not end in time, cutting them", "after", d.opts.Drain)
	}
	cut()
	waiter.Wait()
	if !done(emptied, settleWithin) {
		d.opts.Log.Warn("results were not acknowledged before the stop", "held", d.State().Held)
	}
}

// closeSession tells the queue that this edge ends in order, because an edge that only vanishes keeps functions from
// shrinking. No stream may be open or opened any more: its hello would open the session again.
func (d *Deliverer) closeSession(ctx context.Context) {
	session := d.State().Session
	if session == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	_, err := d.opts.Do(ctx, &wire.Op{Op: &wire.Op_CloseSession{CloseSession: &wire.CloseSession{Session: session, Incarnation: d.incarnation}}})
	if err != nil {
		d.opts.Log.Warn("closing the session with the queue", "session", session, "err", err)
	}
}

// done waits until a channel closes, but not longer than within.
func done(c <-chan struct{}, within time.Duration) bool {
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}
