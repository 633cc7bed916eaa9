// Package ports listens on the ports that the scaler grants to functions (SlimFaas/Listen and Kubernetes Services).
//
// The listeners follow the function table. A connection to an HTTP port is handed to the public port's server. A
// connection to a TCP port is admitted here and then forwarded by package synccall. When a port is closed, its
// established TCP connections run to their end.
//
// A function's own port needs the same access rules, limits, cold starts and draining as its other addresses, and a
// second implementation would drift apart from the first. So a connection to an HTTP port is tagged with its function,
// and its requests are treated like those for a host name. A TCP connection is a sync call that becomes a stream as
// soon as the replica accepts it. It waits, fails over, counts as activity and drains like a WebSocket, and the scaler
// needs no rule for it.
//
// The price is that TCP connections share EDGE_MAX_UPGRADED with WebSockets, and that each needs two goroutines. A
// connection cannot move to another replica or edge, so it ends when either stops. Ports have no TLS.
package ports

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/addresswait"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// listenRetryInterval is the time between attempts to open a port that is in use.
const listenRetryInterval = time.Second

// Options configures a Manager.
type Options struct {
	Functions   *replica.Set
	AccessRules access.Rules
	// Allowed are the ports that SlimFaas/Listen may use.
	Allowed function.PortRanges
	// Calls serves the TCP ports, and HTTPServer the HTTP ports.
	Calls      *synccall.Handler
	HTTPServer *httpserver.Server
	// OnChange is called when Report has something new.
	OnChange func()
	Log      *slog.Logger
}

// Addresses tells a Manager where to listen, and which addresses belong to SlimFaas.
type Addresses struct {
	Host     string   // the host part of the public port's address
	OwnPorts []int    // the ports of the edge's other listeners
	Programs []string // host:port of the other programs that the edge connects to
}

// Manager keeps one listener for each granted port. Call Run, and then Drain. It is safe for concurrent use.
type Manager struct {
	Options
	grantsChanged notify.Signal
	closeHTTP     chan chan struct{} // carries a channel that Run closes once the HTTP ports are closed
	listeners     map[int]*listener  // used only by Run
	isTCPOnly     bool               // used only by Run
	ownAddresses  atomic.Pointer[ownAddresses]
	status        status

	tcpConnCount  atomic.Int64
	tcpConnEnded  notify.Signal
	tcpCtx        context.Context // ends when the drain times out
	abortTCP      context.CancelFunc
	addressWaiter addresswait.Waiter

	mu     sync.Mutex                   // guards owners
	owners map[string]*replica.Function // the functions that have ports, by name
}

// listener is one open port.
type listener struct {
	grant atomic.Pointer[grant]
	stop  context.CancelFunc
	done  chan struct{} // closed when the socket is closed
}

// New returns a Manager without listeners.
func New(o Options) *Manager {
	m := &Manager{
		Options:       o,
		grantsChanged: notify.NewSignal(),
		closeHTTP:     make(chan chan struct{}),
		tcpConnEnded:  notify.NewSignal(),
		listeners:     map[int]*listener{},
		owners:        map[string]*replica.Function{},
	}
	m.tcpCtx, m.abortTCP = context.WithCancel(context.Background())
	return m
}

// OnFunctionChanged must be called after a record of the named function has been applied. It does not block.
func (m *Manager) OnFunctionChanged(name string) {
	f, exists := m.Functions.Get(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case exists && len(f.Ports()) > 0:
		m.owners[name] = f
	case m.owners[name] != nil:
		delete(m.owners, name)
	default:
		return
	}
	m.grantsChanged.Send()
}

// Run opens and closes listeners until ctx is done, and then closes them all. The connections in their backlogs are
// still served, so HTTPServer must run until Run has returned.
func (m *Manager) Run(ctx context.Context, addresses Addresses) {
	defer m.closeListenersExcept(nil)
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.grantsChanged:
		case <-retry:
		case closed := <-m.closeHTTP:
			m.isTCPOnly = true
			m.reconcile(ctx, addresses)
			close(closed)
		}
		retry = nil
		if !m.reconcile(ctx, addresses) {
			retry = time.After(listenRetryInterval)
		}
	}
}

// CloseHTTPPorts makes Run serve only TCP ports, and returns when the others are closed. Run must be running.
func (m *Manager) CloseHTTPPorts() {
	closed := make(chan struct{})
	m.closeHTTP <- closed
	<-closed
}

// Drain waits up to timeout for the TCP connections to end, and closes those that remain. Call it after Run.
func (m *Manager) Drain(timeout time.Duration) {
	defer m.abortTCP()
	timer := time.AfterFunc(timeout, m.abortTCP)
	defer timer.Stop()
	for m.tcpConnCount.Load() > 0 {
		<-m.tcpConnEnded
	}
}

// reconcile makes the listeners match the grants. It returns false if a port could not be opened.
func (m *Manager) reconcile(ctx context.Context, addresses Addresses) (complete bool) {
	served, failed := planListeners(m.currentGrants(), m.Allowed, addresses.OwnPorts)
	if m.isTCPOnly {
		maps.DeleteFunc(served, func(_ int, g grant) bool { return !g.port.TCP })
	}
	m.closeListenersExcept(served)
	// This comes before any port is opened, so that the first connection cannot loop.
	m.ownAddresses.Store(newOwnAddresses(addresses, maps.Keys(served), m.ownAddresses.Load()))
	complete = true
	for number, g := range served {
		if l := m.listeners[number]; l != nil {
			l.grant.Store(&g)
			continue
		}
		if err := m.openListener(ctx, addresses.Host, g); err != nil {
			failed[number], complete = describeListenError(err), false
			delete(served, number)
		}
	}
	if m.status.update(served, failed, m.Log) {
		m.OnChange()
	}
	return complete
}

func (m *Manager) currentGrants() (grants []grant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.owners {
		for _, port := range f.Ports() {
			grants = append(grants, grant{f, port})
		}
	}
	return grants
}

// closeListenersExcept closes the listeners that are not in keep, and forgets those that have failed.
func (m *Manager) closeListenersExcept(keep map[int]grant) {
	var closing []*listener
	for number, l := range m.listeners {
		if _, ok := keep[number]; !ok || l.grant.Load() == nil {
			l.stop()
			closing = append(closing, l)
			delete(m.listeners, number)
		}
	}
	for _, l := range closing {
		<-l.done
	}
}

func (m *Manager) openListener(ctx context.Context, host string, g grant) error {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // many kernels cannot tell with it whether a peer has vanished
	socket, err := config.Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(g.port.Number)))
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	l := &listener{stop: stop, done: make(chan struct{})}
	l.grant.Store(&g)
	m.listeners[g.port.Number] = l
	go func() {
		defer close(l.done)
		err := httpserver.AcceptUntilDone(ctx, socket.(*net.TCPListener), func(c *net.TCPConn) { m.serve(c, l.grant.Load()) })
		if err != nil {
			m.Log.Warn("function port failed; reopening it", "port", g.port.Number, "err", err)
			notify.Sleep(ctx, listenRetryInterval)
			l.grant.Store(nil)
			m.grantsChanged.Send()
		}
	}()
	return nil
}

// serve passes on a new connection without waiting for it.
func (m *Manager) serve(c *net.TCPConn, g *grant) {
	if g.port.TCP {
		m.tcpConnCount.Add(1)
		go func() {
			m.serveTCP(c, g)
			m.tcpConnCount.Add(-1)
			m.tcpConnEnded.Send()
		}()
	} else {
		m.HTTPServer.Adopt(c, &httpapi.PortConn{Function: g.function.Name(), Number: g.port.Number})
	}
}

func describeListenError(err error) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return "another process is using the port, possibly one of SlimFaas; choose another port"
	case errors.Is(err, syscall.EACCES):
		return "the edge has no permission to listen on the port; choose one above 1023"
	}
	return err.Error()
}

// IsOwnAddress reports whether a replica's host and port may be a listener of this edge, or of another program of
// SlimFaas that the edge knows.
func (m *Manager) IsOwnAddress(host string, port int) bool {
	own := m.ownAddresses.Load()
	return own == nil || own.contains(host, port)
}

// peerAddr returns the IP address of the client.
func peerAddr(c *net.TCPConn) netip.Addr {
	peer, _ := c.RemoteAddr().(*net.TCPAddr)
	return peer.AddrPort().Addr().Unmap().WithZone("")
}
