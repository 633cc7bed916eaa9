// Package natsserver embeds the NATS server that every queue node runs. Together the servers form the bus, a
// core NATS cluster without persistence. A client has one of three roles: edge (proxies requests), scaler
// (sets replica counts) or queue. Each role authenticates with one nkey, a NATS key pair, and may use only
// the subjects that it needs. No other package imports nats-server.
package natsserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Fixed settings of the NATS server.
const (
	pingInterval       = 5 * time.Second // detects a hung process in 10 to 15 s; see also socket.WatchAllPeers
	maxUnansweredPings = 2
	maxPendingBytes    = 8 << 20         // bytes buffered per client before it is disconnected as a slow consumer
	maxClients         = 4096            // edges and scalers, with headroom for reconnects after a fault
	maxSubscriptions   = 64              // per client: fixed subjects and one for replies
	handshakeTimeout   = 2 * time.Second // for the TLS handshake, and again for authentication
	writeTimeout       = 5 * time.Second

	// In lame duck mode, the graceful shutdown of NATS, a server asks its clients to move to another node.
	lameDuckGrace    = 100 * time.Millisecond // from the shutdown announcement to the first disconnect
	lameDuckDuration = 600 * time.Millisecond // time within which all clients are disconnected

	// accountName is the NATS account to which all roles belong.
	accountName = "slimfaas"
	// routesUser is the user name with which the nodes' servers authenticate to each other.
	routesUser = "routes"
)

// Config configures the NATS server of one node.
type Config struct {
	Node          string   // name of this node, unique in the cluster
	ClientAddress string   // host:port for clients; port 0 picks a free port
	RoutesAddress string   // host:port for routes, the connections between NATS servers; unused on a single node
	Peers         []string // the RoutesAddress of each other node
	// RoutesPassword is the shared secret with which nodes authenticate to each other.
	RoutesPassword string
	// Keys holds the public nkey of each role. All roles are required.
	Keys map[Role]string
	// ClientTLS and RoutesTLS secure the connections of clients and of other nodes. nil means no encryption.
	// The node's own in-process client needs no TLS.
	ClientTLS, RoutesTLS *tls.Config
	Log                  *slog.Logger

	handshakeTimeout time.Duration  // replaces the constant in tests
	redialCounts     map[string]int // by peer; see Redial
}

// Server is a running node of the bus.
type Server struct {
	nats   *server.Server
	config Config
}

// Start starts the server and waits up to 10 seconds until it accepts clients. Connections to peers are made
// in the background.
func Start(ctx context.Context, c Config) (*Server, error) {
	options, err := c.serverOptions()
	if err != nil {
		return nil, fmt.Errorf("configuring the bus: %w", err)
	}
	s, err := server.NewServer(options)
	if err != nil {
		return nil, fmt.Errorf("creating the bus: %w", err)
	}
	// The three flags turn off debug logging, tracing, and tracing of the system account.
	s.SetLoggerV2(slogAdapter{c.Log, &telemetry.LogLimiter{}}, false, false, false)
	s.Start() // does not block; the listeners run until Shutdown
	deadline := time.Now().Add(10 * time.Second)
	for !s.ReadyForConnections(100 * time.Millisecond) {
		if ctx.Err() != nil || time.Now().After(deadline) || !s.Running() {
			s.Shutdown()
			s.WaitForShutdown()
			return nil, fmt.Errorf("starting the bus on %s and %s: listeners did not open (is a port in use?)",
				c.ClientAddress, c.RoutesAddress)
		}
	}
	c.redialCounts = map[string]int{}
	return &Server{nats: s, config: c}, nil
}

func (c Config) serverOptions() (*server.Options, error) {
	host, port, err := splitAddress(c.ClientAddress)
	if err != nil {
		return nil, fmt.Errorf("client address: %w", err)
	}
	account := server.NewAccount(accountName)
	users := make([]*server.NkeyUser, 0, len(Roles))
	for _, r := range Roles {
		key := c.Keys[r]
		if key == "" {
			return nil, fmt.Errorf("public key of role %s is missing", r)
		}
		users = append(users, &server.NkeyUser{Nkey: key, Account: account, Permissions: permissionsFor(r)})
	}
	handshakeSeconds := cmp.Or(c.handshakeTimeout, handshakeTimeout).Seconds()
	options := &server.Options{
		ServerName: c.Node,
		Host:       host,
		Port:       port,
		NoSigs:     true, // the process handles signals, not the server
		Accounts:   []*server.Account{account},
		Nkeys:      users,
		// The server is not administered over the bus, so omit the system account as an attack surface.
		NoSystemAccount:     true,
		MaxPayload:          wire.MaxBusMessage,
		MaxPending:          maxPendingBytes,
		MaxConn:             maxClients,
		MaxSubs:             maxSubscriptions,
		PingInterval:        pingInterval,
		MaxPingsOut:         maxUnansweredPings,
		AuthTimeout:         handshakeSeconds,
		WriteDeadline:       writeTimeout,
		LameDuckGracePeriod: lameDuckGrace,
		LameDuckDuration:    lameDuckDuration,
	}
	if c.ClientTLS != nil {
		options.TLSConfig, options.TLSTimeout = c.ClientTLS.Clone(), handshakeSeconds
		options.TLSHandshakeFirst = true // do not reveal the server's version before the client has shown a certificate
	}
	if socket.IsSimulated() {
		options.DontListen = true // nats-server needs real sockets for routes, and for clients other than InProcessConn
		return options, nil
	}
	if len(c.Peers) == 0 && c.RoutesPassword == "" {
		return options, nil // single node; without a password no peer could connect
	}
	if c.RoutesPassword == "" {
		return nil, errors.New("routes password is missing")
	}
	host, port, err = splitAddress(c.RoutesAddress)
	if err != nil {
		return nil, fmt.Errorf("routes address: %w", err)
	}
	options.Cluster = server.ClusterOpts{
		Name:         "slimfaas",
		Host:         host,
		Port:         port,
		Username:     routesUser,
		Password:     c.RoutesPassword,
		AuthTimeout:  handshakeSeconds,
		NoAdvertise:  true, // clients use only the addresses that they were configured with
		PoolSize:     1,    // traffic between nodes is low
		PingInterval: pingInterval,
		MaxPingsOut:  maxUnansweredPings,
		// No ConnectBackoff: a node that returns would accept clients, but relay nothing for up to 30 s.
	}
	if c.RoutesTLS != nil {
		options.Cluster.TLSConfig, options.Cluster.TLSTimeout = c.RoutesTLS.Clone(), handshakeSeconds
	}
	for _, peer := range c.Peers {
		options.Routes = append(options.Routes, &url.URL{
			Scheme:   "nats-route",
			Host:     peer,
			User:     url.UserPassword(routesUser, c.RoutesPassword),
			Fragment: strconv.Itoa(c.redialCounts[peer]),
		})
	}
	return options, nil
}

// splitAddress splits host:port into the form that nats-server expects: an empty host becomes 0.0.0.0, and
// port 0 becomes server.RANDOM_PORT.
func splitAddress(address string) (host string, port int, err error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	if host == "" {
		host = "0.0.0.0"
	}
	port, err = strconv.Atoi(portText)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q is not a port", portText)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	return host, port, nil
}

// CheckReady returns an error if the server does not accept clients.
func (s *Server) CheckReady() error {
	// ReadyForConnections would report false, without looking, if this goroutine were paused for its whole timeout.
	isListening := s.nats.Addr() != nil || socket.IsSimulated()
	if !s.nats.Running() || !isListening {
		return errors.New("bus: not accepting clients")
	}
	return nil
}

// ConnectedPeerNames returns the sorted names of the other nodes that have an open route. A node with several
// connections is listed once.
func (s *Server) ConnectedPeerNames() []string {
	routes, err := s.nats.Routez(nil)
	if err != nil {
		return nil
	}
	names := make([]string, 0, len(routes.Routes))
	for _, r := range routes.Routes {
		names = append(names, r.RemoteName)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Redial makes the server connect to one of Config.Peers anew. It is not safe for concurrent use.
//
// nats-server abandons a route permanently once its address has led to the server itself, or to a peer that is already
// connected. It starts again only for a URL that is new, so Redial changes a part of the URL that has no meaning.
func (s *Server) Redial(peer string) error {
	s.config.redialCounts[peer]++
	options, err := s.config.serverOptions()
	if err == nil {
		err = s.nats.ReloadOptions(options)
	}
	if err != nil {
		return fmt.Errorf("redialing the bus at %s: %w", peer, err)
	}
	return nil
}

// ClientCount returns the number of open client connections.
func (s *Server) ClientCount() int { return s.nats.NumClients() }

// SlowConsumerCount returns the number of clients that were disconnected for not reading fast enough.
func (s *Server) SlowConsumerCount() int64 { return s.nats.NumSlowConsumers() }

// URL returns the URL at which a client on this machine can connect.
func (s *Server) URL() string {
	a, ok := s.nats.Addr().(*net.TCPAddr)
	if !ok {
		return ""
	}
	host := a.IP.String()
	if a.IP.IsUnspecified() {
		host = "127.0.0.1"
	}
	return "nats://" + net.JoinHostPort(host, strconv.Itoa(a.Port))
}

// ShutDownGracefully shuts the server down gracefully. It rejects new clients, asks connected ones to move to another
// node, and then disconnects those that remain. It takes less than a second.
func (s *Server) ShutDownGracefully() {
	s.nats.LameDuckShutdown()
	s.Stop() // a server without a listener ignores lame duck mode
}

// Stop shuts the server down immediately. It does nothing after ShutDownGracefully.
func (s *Server) Stop() {
	s.nats.Shutdown()
	s.nats.WaitForShutdown()
}

// InProcessConn connects the node's own client without a socket.
func (s *Server) InProcessConn() (net.Conn, error) { return s.nats.InProcessConn() }
