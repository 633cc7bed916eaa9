package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// WorkerSettings holds the settings for workers, which are processes that connect to an edge by WebSocket to receive
// a function's calls. The settings control who may connect, and how other edges reach the workers of this
// edge.
type WorkerSettings struct {
	AllowedNames  []string `env:"WORKERS" doc:"Function names that workers may register with each API key, as comma-separated key-name=function pairs, such as partner=billing,partner=reports-*."`
	AllowAnyone   bool     `env:"WORKERS_OPEN" envDefault:"false" doc:"Let anyone register a worker under any unused function name, and receive that name's calls and public events."`
	OnPublicPort  bool     `env:"WORKERS_ON_PUBLIC" envDefault:"false" doc:"Also serve the WebSocket worker endpoint /ws on the public port."`
	MaxWorkers    int      `env:"MAX_WORKERS" envDefault:"10000" doc:"Maximum WebSocket workers connected to this edge. Further workers get 503."`
	WebSocketPort string   `env:"WEBSOCKET_PORT" alias:"SlimFaas__WebSocketPort" doc:"Overrides the port of EDGE_WEBSOCKET_ADDRESS. 0 disables the worker listener."`
	PeerAddress   string   `env:"PEER_ADDRESS" envDefault:":5004" doc:"Address at which other edges reach the workers connected to this edge. With a single edge, you can set it to none."`
}

// Validate implements settings.Validator.
func (w *WorkerSettings) Validate() error {
	errs := []error{requirePositive(map[string]int64{"MAX_WORKERS": int64(w.MaxWorkers)})}
	if _, err := worker.ParseNameAllowlist(w.AllowedNames); err != nil {
		errs = append(errs, fmt.Errorf("EDGE_WORKERS: %w", err))
	}
	if _, err := strconv.ParseUint(w.WebSocketPort, 10, 16); w.WebSocketPort != "" && err != nil {
		errs = append(errs, fmt.Errorf("EDGE_WEBSOCKET_PORT=%s: expected a port, or 0", w.WebSocketPort))
	}
	return errors.Join(errs...)
}

// webSocketAddress returns the address of the workers' listener, or "" if it is disabled.
func (options *Options) webSocketAddress() string {
	host, _, err := net.SplitHostPort(options.Listen.WebSocketAddress)
	switch {
	case options.Listen.WebSocketAddress == "none" || options.Workers.WebSocketPort == "0":
		return ""
	case options.Workers.WebSocketPort != "" && err == nil:
		return net.JoinHostPort(host, options.Workers.WebSocketPort)
	}
	return options.Listen.WebSocketAddress
}

// maxPeerHeaderBytes limits the size of the request header when one edge forwards a call to another. It is
// large enough for the largest header that a caller may send, plus the caller's URL in escaped form.
const maxPeerHeaderBytes = 256 << 10

// setUpWorkers creates the hub that holds the workers' connections, and the server that accepts calls for
// these workers from other edges (peers). Edges authenticate to each other with peerToken. It returns the
// transport that reaches both workers and ordinary replicas.
func (a *App) setUpWorkers(peerToken string) (*worker.Transport, error) {
	options := a.options
	allowedNames, err := worker.ParseNameAllowlist(options.Workers.AllowedNames)
	if err != nil {
		return nil, fmt.Errorf("reading EDGE_WORKERS: %w", err)
	}
	if options.Workers.AllowAnyone {
		a.log.Warn("EDGE_WORKERS_OPEN is set: anyone may register as a worker and receive the calls of an unused name")
	}
	a.workerHub = worker.NewHub(worker.Options{
		Queue:        a.queueClient,
		PeerAddress:  a.advertisedPeerAddress,
		AllowedNames: allowedNames,
		DrainTimeout: options.Drain.Timeout,
		Log:          a.log,
		ConnLimit:    quota.NewPool("workers", int64(options.Workers.MaxWorkers), a.callerQuotaRule()),
		Session:      func() (uint64, bool) { s := a.asyncDeliverer.State(); return s.Session, s.QueueNode != "" },
	})
	serverOptions := httpserver.Options{
		Name:           "peers",
		Handler:        a.workerHub.PeerHandler(peerToken),
		Log:            a.log,
		HTTP1Only:      true,
		BodyDeadline:   options.Sync.bodyDeadline(),
		MaxHeaderBytes: maxPeerHeaderBytes,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			socket.WatchPeer(c)
			return ctx
		},
	}
	poolOptions := upstream.Options{
		MaxIdlePerAddress:    512,
		IdleTimeout:          httpserver.IdleTimeout / 2,
		MaxHeaderBytes:       maxPeerHeaderBytes,
		DiscardsUnreadBodies: true,
		OnDial:               socket.WatchPeer,
	}
	if a.files.tls != nil {
		serverOptions.TLS = a.files.tls.Server(tlsconf.Names("edge"))
		poolOptions.TLS = a.files.tls.Client(tlsconf.Names("edge"))
	}
	a.servers.peer, a.peerPool = httpserver.New(serverOptions), upstream.NewPool(poolOptions)
	return &worker.Transport{Hub: a.workerHub, Replicas: a.replicaPool, Peers: a.peerPool, Token: peerToken}, nil
}

// listenForPeers opens the listener for other edges. Without TLS it binds to loopback, unless EDGE_INSECURE
// is set. If the port is in use, it picks a free one: two edges on one machine may both have the default port.
func (a *App) listenForPeers(ctx context.Context) error {
	address := a.options.Workers.PeerAddress
	if address == "" || address == "none" {
		return nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("reading EDGE_PEER_ADDRESS: %w", err)
	}
	if a.files.tls == nil && !a.options.Links.Insecure && !httpserver.IsLoopbackAddr(address) {
		host = "127.0.0.1" // checkQueueURLs allows only a local queue in this case, so all edges are local too
	}
	err = a.servers.peer.Listen(ctx, net.JoinHostPort(host, port))
	if errors.Is(err, syscall.EADDRINUSE) {
		a.log.Warn("the port of EDGE_PEER_ADDRESS is in use; listening on a free port instead", "address", address)
		return a.servers.peer.Listen(ctx, net.JoinHostPort(host, "0"))
	}
	return err
}

// advertisedPeerAddress returns the address at which other edges reach this edge. If the listener is bound to all
// interfaces, that is the local address from which this edge reaches the queue.
func (a *App) advertisedPeerAddress(ctx context.Context) (string, error) {
	if cached := a.advertisedAddr.Load(); cached != nil {
		return *cached, nil
	}
	if a.servers.peer.Addr() == nil {
		return "", nil
	}
	addrPort, err := netip.ParseAddrPort(a.servers.peer.Addr().String())
	if err == nil && addrPort.Addr().IsUnspecified() {
		var localAddr netip.Addr
		localAddr, err = localAddressTowards(ctx, a.options.Links.QueueAPIURLs)
		addrPort = netip.AddrPortFrom(localAddr, addrPort.Port())
	}
	if err != nil {
		return "", fmt.Errorf("cannot detect this edge's address; set EDGE_PEER_ADDRESS: %w", err)
	}
	address := addrPort.String()
	a.advertisedAddr.Store(&address)
	return address, nil
}

// localAddressTowards returns the source address that the kernel would use to reach one of the URLs. It sends
// no packets.
func localAddressTowards(ctx context.Context, urls []string) (netip.Addr, error) {
	var errs []error
	for _, raw := range urls {
		u, err := url.Parse(strings.TrimSpace(raw))
		if err != nil {
			continue // checkQueueURLs has already rejected it
		}
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), "1"))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		localAddr := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		_ = conn.Close()
		return localAddr, nil
	}
	return netip.Addr{}, errors.Join(errs...)
}
