package eventloop

import (
	"cmp"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// Options holds the components that the loops share with the goroutine path.
type Options struct {
	API   *httpapi.API
	Calls *synccall.Handler
	Pool  *upstream.Pool // the transport that Calls uses
	Log   *slog.Logger
	// BusyThreshold is the fraction of working time above which a loop moves connections to another. Zero
	// means 0.6.
	BusyThreshold float64
}

// Loops is the set of event loops of one listener. It begins with one loop, and starts more when
// all are busy. It is safe for concurrent use.
type Loops struct {
	Options
	unrecalledLoops  sync.WaitGroup // loops that have not yet given their connections back
	startedLoopCount atomic.Int32

	mu       sync.Mutex // guards the fields below
	loops    []*loop
	isClosed bool // no more connections are accepted
}

// New returns an empty set of loops, or nil if the platform does not support them.
func New(o Options) *Loops {
	if !supported {
		return nil
	}
	o.BusyThreshold = cmp.Or(o.BusyThreshold, 0.6)
	return &Loops{Options: o}
}

// Park takes over an idle connection from the HTTP server, and serves its next requests on a loop. The names
// Park and Recall are those of the interface through which package httpserver uses the loops.
func (lo *Loops) Park(detached *httpserver.DetachedConn) { lo.assignConn(newCallerConn(detached), nil) }

// ParkUpload is Park for a connection from which the HTTP server has read the start of an upload.
func (lo *Loops) ParkUpload(detached *httpserver.DetachedConn, readAhead []byte) {
	c := newCallerConn(detached)
	c.readAhead = readAhead
	lo.assignConn(c, nil)
}

// assignConn assigns a connection to targetLoop, or if that is nil, to one chosen by pickLoop.
func (lo *Loops) assignConn(c *callerConn, targetLoop *loop) {
	lo.mu.Lock()
	defer lo.mu.Unlock()
	if targetLoop == nil {
		targetLoop = lo.pickLoop(time.Now())
	}
	if lo.isClosed || targetLoop == nil {
		c.Return(c.readAhead) // gives the connection back to the HTTP server
		return
	}
	targetLoop.incomingConns = append(targetLoop.incomingConns, c)
	if len(targetLoop.incomingConns) == 1 {
		targetLoop.poller.wake()
	}
}

// pickLoop returns the first loop that is not busy, or else the last one. It returns nil if no loop can run.
// lo.mu must be held.
func (lo *Loops) pickLoop(now time.Time) *loop {
	if len(lo.loops) == 0 {
		return lo.startLoop()
	}
	for _, l := range lo.loops {
		if l.usage.busyFraction(now) <= lo.BusyThreshold {
			return l
		}
	}
	return lo.loops[len(lo.loops)-1]
}

// pickSpareLoop returns a loop that can take half of the overloaded loop's work, starting one if needed. It
// returns nil if there is none.
func (lo *Loops) pickSpareLoop(overloaded *loop, now time.Time) *loop {
	lo.mu.Lock()
	defer lo.mu.Unlock()
	for _, l := range lo.loops {
		if l != overloaded && l.usage.busyFraction(now) < lo.BusyThreshold/2 {
			return l
		}
	}
	if len(lo.loops) >= maxLoops(runtime.GOMAXPROCS(0)) {
		return nil
	}
	return lo.startLoop()
}

// maxLoops returns the limit on loops. With more than two CPUs it leaves a quarter to the rest of the
// program.
func maxLoops(procs int) int { return max(min(procs, 2), procs*3/4) }

// startLoop starts another loop, or returns nil if it cannot. lo.mu must be held.
func (lo *Loops) startLoop() *loop {
	if lo.isClosed {
		return nil
	}
	p, err := newPoller()
	if err != nil {
		lo.Log.Warn("event loop not started; serving its calls on goroutines", "err", err)
		lo.isClosed = len(lo.loops) == 0
		return nil
	}
	l := newLoop(lo, p)
	lo.loops = append(lo.loops, l)
	if started := lo.startedLoopCount.Add(1); started > 1 {
		raiseProcs(int(started) + 1) // each busy loop occupies a scheduler P
	}
	lo.unrecalledLoops.Add(1)
	go l.run()
	return l
}

// raiseProcs raises GOMAXPROCS to procs, even on a machine with fewer CPUs, unless the user has set the variable.
func raiseProcs(procs int) {
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < procs {
		runtime.GOMAXPROCS(procs)
	}
}

// takeIncoming returns the connections and the listener newly assigned to l, and whether l must shut down.
func (lo *Loops) takeIncoming(l *loop) (conns []*callerConn, newListener *listener, closed bool) {
	lo.mu.Lock()
	defer lo.mu.Unlock()
	conns, l.incomingConns = l.incomingConns, nil
	newListener, l.incomingListener = l.incomingListener, nil
	return conns, newListener, lo.isClosed
}

// Recall returns all connections to the HTTP server, and waits for that. A connection on which a response is
// being relayed follows when that response ends, and each loop exits after its last one.
func (lo *Loops) Recall() {
	lo.mu.Lock()
	lo.isClosed = true
	for _, l := range lo.loops {
		l.poller.wake()
	}
	lo.mu.Unlock()
	lo.unrecalledLoops.Wait()
}

// StartedCount returns the number of loops that have been started.
func (lo *Loops) StartedCount() int { return int(lo.startedLoopCount.Load()) }

// CompletedCalls returns the number of calls that the loops served without a handoff. It returns 0 if lo is
// nil.
func (lo *Loops) CompletedCalls() (calls uint64) {
	if lo == nil {
		return 0
	}
	lo.mu.Lock()
	defer lo.mu.Unlock()
	for _, l := range lo.loops {
		calls += l.completedCalls.Load()
	}
	return calls
}
