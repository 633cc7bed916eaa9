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
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// Workers says who may dial in, and how other edges reach the workers of this edge.
type Workers struct {
	Names    []string `env:"WORKERS" doc:"Names that workers with a key may register, comma list of holder=name: partner=billing,partner=reports-*."`
	Open     bool     `env:"WORKERS_OPEN" envDefault:"false" doc:"Let everybody register any free name, and get its calls and public events."`
	OnPublic bool     `env:"WORKERS_ON_PUBLIC" envDefault:"false" doc:"Answer /ws on the public listener, too."`
	Most     int      `env:"MAX_WORKERS" envDefault:"10000" doc:"Workers that may be connected; more is 503."`
	Port     string   `env:"WEBSOCKET_PORT" alias:"SlimFaas__WebSocketPort" doc:"Replaces the port of EDGE_WEBSOCKET_ADDRESS. 0: nothing listens."`
	Peer     string   `env:"PEER_ADDRESS" envDefault:":5004" doc:"Address at which other edges reach this edge's workers. A single edge needs none: write none."`
}

// Validate implements settings.Validator.
func (c *Workers) Validate() error {
	errs := []error{positive(map[string]int64{"MAX_WORKERS": int64(c.Most)})}
	if _, err := worker.ParseNames(c.Names); err != nil {
		errs = append(errs, fmt.Errorf("EDGE_WORKERS: %w", err))
	}
	if _, err := strconv.ParseUint(c.Port, 10, 16); c.Port != "" && err != nil {
		errs = append(errs, fmt.Errorf("EDGE_WEBSOCKET_PORT=%s: expected a port, or 0", c.Port))
	}
	return errors.Join(errs...)
}

// webSocket is where workers dial in; empty: nowhere.
func (o *Options) webSocket() string {
	host, _, err := net.SplitHostPort(o.Listen.WebSocket)
	switch {
	case o.Listen.WebSocket == "none" || o.Workers.Port == "0":
		return ""
	case o.Workers.Port != "" && err == nil:
		return net.JoinHostPort(host, o.Workers.Port)
	}
	return o.Listen.WebSocket
}

// peerHead bounds the head of a call between edges, in bytes: a caller's largest head, with its target escaped.
const peerHead = 256 << 10

// makeWorkers makes the hub, the listener for other edges, and the carrier to all replicas.
func (a *App) makeWorkers(token string) (*worker.Carrier, error) {
	o := a.options
	names, err := worker.ParseNames(o.Workers.Names)
	if err != nil {
		return nil, fmt.Errorf("reading EDGE_WORKERS: %w", err)
	}
	if o.Workers.Open {
		a.log.Warn("everybody may register as a worker, and get a free name's calls: EDGE_WORKERS_OPEN allows it")
	}
	a.workers = worker.NewHub(worker.Options{
		Queue: a.client, Address: a.peerAddress, Names: names, Drain: o.Drain.Limit, Log: a.log,
		Places:  quota.NewPool("workers", int64(o.Workers.Most), a.rule()),
		Session: func() (uint64, bool) { s := a.deliverer.State(); return s.Session, s.Node != "" },
	})
	listening := serve.Options{
		Name: "peers", Handler: a.workers.PeerHandler(token), Log: a.log, HTTP1Only: true, MaxHeaderBytes: peerHead,
	}
	dialling := upstream.Options{MaxIdle: 512, IdleTimeout: serve.IdleTimeout / 2, MaxHeader: peerHead}
	if a.tls != nil {
		listening.TLS, dialling.TLS = a.tls.Server(tlsconf.Names("edge")), a.tls.Client(tlsconf.Names("edge"))
	}
	a.peers, a.toPeers = serve.New(listening), upstream.NewPool(dialling)
	return &worker.Carrier{Hub: a.workers, Listening: a.upstream, Peers: a.toPeers, Token: token}, nil
}

// listenForPeers opens the listener for other edges. Without TLS the listener stays on loopback, unless EDGE_INSECURE
// allows more. A taken port is no error, because an earlier release had none, and two edges may share a machine.
func (a *App) listenForPeers(ctx context.Context) error {
	address := a.options.Workers.Peer
	if address == "" || address == "none" {
		return nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("reading EDGE_PEER_ADDRESS: %w", err)
	}
	if a.tls == nil && !a.options.Neighbor.Insecure && !serve.Loopback(address) {
		host = "127.0.0.1" // the queue is on this machine, so all edges are
	}
	if err = a.peers.Listen(ctx, net.JoinHostPort(host, port)); errors.Is(err, syscall.EADDRINUSE) {
		a.log.Warn("the port of EDGE_PEER_ADDRESS is taken, so this edge uses a free one", "address", address)
		return a.peers.Listen(ctx, net.JoinHostPort(host, "0"))
	}
	return err
}

// peerAddress is where other edges reach this edge. A listener on every address is reached at the address by which
// this edge reaches the queue.
func (a *App) peerAddress(ctx context.Context) (string, error) {
	if known := a.reachedAt.Load(); known != nil {
		return *known, nil
	}
	if a.peers.Addr() == nil {
		return "", nil
	}
	at, err := netip.ParseAddrPort(a.peers.Addr().String())
	if err == nil && at.Addr().IsUnspecified() {
		var own netip.Addr
		own, err = addressTowards(ctx, a.options.Neighbor.QueueAPI)
		at = netip.AddrPortFrom(own, at.Port())
	}
	if err != nil {
		return "", fmt.Errorf("finding this edge's address; write it into EDGE_PEER_ADDRESS: %w", err)
	}
	address := at.String()
	a.reachedAt.Store(&address)
	return address, nil
}

// addressTowards asks the system from which address it would reach one of these URLs. Nothing is sent there.
func addressTowards(ctx context.Context, urls []string) (netip.Addr, error) {
	var errs []error
	for _, raw := range urls {
		u, err := url.Parse(strings.TrimSpace(raw))
		if err != nil {
			continue // checkLinks has refused it
		}
		route, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), "1"))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		own := route.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		_ = route.Close()
		return own, nil
	}
	return netip.Addr{}, errors.Join(errs...)
}
