package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/backlog"
	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/hosts"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/natsserver"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/queue/internal/schedules"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// leadershipTransferTimeout bounds the leadership transfer at shutdown. If it expires, the other nodes hold an
	// election.
	leadershipTransferTimeout = 2 * time.Second
	// apiDrainTimeout is how long open requests may continue at shutdown.
	apiDrainTimeout = 3 * time.Second
	// raftStopTimeout bounds stopping the Raft node.
	raftStopTimeout = 5 * time.Second
	// maxStreamsPerClient is how many requests and streams one client may have open on its one connection.
	maxStreamsPerClient = 1024
)

// Member holds the name of a node and the addresses (host:port) at which other nodes reach it. RoutesAddress
// is for NATS routes, the connections between the nodes' bus servers.
type Member struct {
	Name, RaftAddress, APIAddress, RoutesAddress string
}

func (m Member) toRaftMember() raftnode.Member {
	return raftnode.Member{
		Name:          m.Name,
		RaftAddress:   m.RaftAddress,
		APIAddress:    m.APIAddress,
		RoutesAddress: m.RoutesAddress,
	}
}

// Config configures a node. It combines the settings from the environment with options that the program sets.
// A listen address with port 0 picks a free port.
type Config struct {
	Node
	Listen
	Retention
	Safety

	EnableProfiling      bool          // serve pprof on the admin listener
	HousekeepingInterval time.Duration // how often retention limits are enforced; 0 selects the default
	Log                  *slog.Logger

	adjustNode func(*raftnode.Config) // lets tests change what has no setting
}

// App is one queue node. New creates it and opens its listeners, and Run serves them.
type App struct {
	config   Config
	log      *slog.Logger
	secrets  secrets
	tlsFiles *tlsconf.Files // nil if internal links are not encrypted

	busServer     *natsserver.Server
	node          *raftnode.Node
	busClient     *busclient.Bus
	functionTable *functiontable.Table
	nameResolver  *naming.Resolver        // maps function names to the names under which calls are stored
	tableFollower *functiontable.Follower // keeps functionTable equal to the leading scaler's
	clusterClient *rpc.ClusterClient      // makes RPCs to the leading scaler and the other queue nodes
	rpcServer     *rpc.Server
	dispatcher    *dispatch.Dispatcher
	streams       *streams.Service
	backlog       *backlog.Sampler
	apiServer     *httpserver.Server
	adminServer   *httpserver.Server

	// openedNode is nil until node is open, and then equals it. It is for the TLS handshakes on the bus
	// routes, which can run while New is still opening node.
	openedNode atomic.Pointer[raftnode.Node]
	// draining is set once shutdown has begun.
	draining atomic.Bool

	// homeNamespaceNeeded wakes recordHomeNamespace when the function table has a Kubernetes workload and no
	// home namespace is recorded yet. Calls to functions in the home namespace are stored under the
	// function's name alone, without the namespace.
	homeNamespaceNeeded notify.Signal
}

// secrets holds the credentials read from the secrets directory.
type secrets struct {
	busKeys        map[natsserver.Role]string // public keys of the bus clients
	tokens         map[string]string          // RPC bearer tokens by role
	routesPassword string                     // authenticates the NATS routes between queue nodes
}

// New opens the node's files and listeners. If it returns an error, nothing is left open.
func New(ctx context.Context, c Config) (_ *App, err error) {
	c, err = c.resolveMembers()
	if err != nil {
		return nil, err
	}
	c.Log = disk.LimitFullDiskLines(c.Log)
	a := &App{config: c, log: c.Log, functionTable: functiontable.New(), homeNamespaceNeeded: notify.NewSignal()}
	a.nameResolver = naming.NewResolver(a.functionTable, func() *wire.TableDigest { return a.tableFollower.Leader() })
	if err := a.readSecrets(); err != nil {
		return nil, err
	}
	if err := a.openTLS(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			a.closeAfterFailedNew()
		}
	}()

	linkTLS := a.tlsConfigs()
	if err := a.startBus(ctx, linkTLS); err != nil {
		return nil, err
	}
	if err := a.openNode(); err != nil {
		return nil, err
	}
	adapter := nodeAdapter{a.node}
	a.streams = streams.New(streams.Config{
		Node:             adapter,
		Table:            a.functionTable,
		Names:            a.nameResolver,
		MaxBytes:         c.StreamBytes,
		MaxStreams:       c.MaxStreams,
		MaxKeys:          c.MaxKeys,
		AnonymousPercent: uint32(c.SharePercent),
		AbsenceTimeout:   c.OrphanDeadAfter,
		Log:              a.log,
	})
	a.dispatcher = a.newDispatcher(adapter)
	a.backlog = backlog.NewSampler(a.node.View, a.nameResolver.PublicName)
	a.node.OnChange(a.backlog.OnApplied)
	hostService := hosts.New(adapter, a.functionTable, a.log)
	scheduleService := schedules.New(schedules.Config{
		Node:           adapter,
		Table:          a.functionTable,
		Names:          a.nameResolver,
		AbsenceTimeout: c.OrphanDeadAfter,
		Log:            a.log,
	})
	a.rpcServer = a.newRPCServer(adapter, hostService, scheduleService)
	// tablePull is the client TLS configuration for fetching the function table.
	a.initTableFollower(linkTLS.tablePull)
	admin := rpc.NewAdmin(rpc.AdminConfig{
		Name:       c.Name,
		Node:       adapter,
		Cluster:    adapter,
		PeerClient: a.clusterClient,
		NotLeader:  a.rpcServer.NotLeader,
		Version:    telemetry.Version,
		Log:        a.log,
	})
	a.registerCallbacks(hostService, scheduleService)

	if err := a.listenAPI(ctx, admin, linkTLS); err != nil {
		return nil, err
	}
	if err := a.listenAdmin(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

// resolveMembers returns c with this node as the only member if none are listed. It fails if the list omits
// this node.
func (c Config) resolveMembers() (Config, error) {
	if len(c.Members) == 0 {
		c.Members = []Member{
			{Name: c.Name, RaftAddress: c.RaftAddress, APIAddress: c.APIAddress, RoutesAddress: c.RoutesAddress},
		}
	}
	for _, m := range c.Members {
		if m.Name == c.Name {
			return c, nil
		}
	}
	return c, fmt.Errorf("node %q (QUEUE_NAME) is not listed in QUEUE_MEMBERS", c.Name)
}

// peerAddresses returns the selected address of every configured member except this node.
func (c Config) peerAddresses(addressOf func(Member) string) []string {
	var list []string
	for _, m := range c.Members {
		if m.Name != c.Name {
			list = append(list, addressOf(m))
		}
	}
	return list
}

func (c Config) raftMembers() []raftnode.Member {
	list := make([]raftnode.Member, 0, len(c.Members))
	for _, m := range c.Members {
		list = append(list, m.toRaftMember())
	}
	return list
}

// readSecrets reads the secrets that a queue node needs. The error lists all that are missing.
func (a *App) readSecrets() error {
	a.secrets = secrets{busKeys: map[natsserver.Role]string{}, tokens: map[string]string{}}
	var errs []error
	read := func(name string) string {
		value, err := secretfile.Read(a.config.SecretsDir, name)
		if err != nil && !slices.Contains(errs, err) { // without a directory, all secrets have the same error
			errs = append(errs, err)
		}
		return value
	}
	for _, r := range natsserver.Roles {
		a.secrets.busKeys[r] = read("bus-" + string(r) + ".pub")
	}
	for _, r := range []string{rpc.RoleEdge, rpc.RoleQueue, rpc.RoleScaler} {
		a.secrets.tokens[r] = read("token-" + r)
	}
	// The routes password is optional for a single node. Without it the node opens no bus routes, so it needs
	// the password before a second node can be added.
	if len(a.config.Members) > 1 {
		a.secrets.routesPassword = read("routes.password")
	} else {
		a.secrets.routesPassword, _ = secretfile.Read(a.config.SecretsDir, "routes.password")
	}
	return errors.Join(errs...)
}

// Addr returns the addresses of the API and admin listeners.
func (a *App) Addr() (apiAddress, adminAddress net.Addr) {
	return a.apiServer.Addr(), a.adminServer.Addr()
}

// Run serves until ctx is done or a component fails permanently, and then shuts down in this order: it
// reports not ready, transfers leadership, ends streams and requests, moves bus clients to other nodes, and
// stops Raft.
func (a *App) Run(ctx context.Context) error {
	var backgroundTasks, apiTasks taskGroup
	backgroundTasks.start(func(ctx context.Context) error {
		err := a.tableFollower.Run(ctx)
		if a.draining.Load() {
			return nil // a shutdown during startup closes the follower's connection
		}
		return err
	})
	backgroundTasks.start(func(ctx context.Context) error { return a.notifyTableSynced(ctx) })
	if a.config.StatsBytes > 0 {
		backgroundTasks.start(a.backlog.Run)
	}
	backgroundTasks.start(func(ctx context.Context) error { socket.WatchAllPeers(ctx, a.log); return nil })
	if len(a.config.Members) > 1 && !socket.IsSimulated() {
		backgroundTasks.start(a.redialMissingRoutes)
	}
	if a.tlsFiles != nil {
		backgroundTasks.start(a.tlsFiles.Run)
	}
	backgroundTasks.start(a.serveAdmin)
	apiTasks.start(func(ctx context.Context) error { return a.apiServer.Run(ctx, apiDrainTimeout) })

	var failure error
	select {
	case <-ctx.Done():
		a.log.Info("stopping")
	case failure = <-a.node.FatalError():
	case failure = <-backgroundTasks.firstError():
	case failure = <-apiTasks.firstError():
	}
	a.draining.Store(true)
	// Each shutdown step has its own timeout, so that the cancellation of ctx does not cut it short.
	transferCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leadershipTransferTimeout)
	if err := a.node.TransferToAnyVoter(transferCtx); err != nil {
		a.log.Warn("leadership transfer failed", "err", err)
	}
	cancel()
	// End the long-lived streams of edges and scalers, which would keep the API server from stopping.
	a.dispatcher.CloseEdgeStreams()
	a.rpcServer.BeginEndingWorkerWatches()
	servingErr := apiTasks.stop()
	if servingErr != nil {
		a.log.Warn("draining the API failed", "err", servingErr)
	}
	a.busClient.Close()
	// Ask the bus clients to reconnect to other nodes, and then stop the bus server.
	a.busServer.ShutDownGracefully()
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), raftStopTimeout)
	defer cancel()
	nodeErr := a.node.Stop(stopCtx)
	backgroundErr := backgroundTasks.stop()
	a.clusterClient.Close()
	a.log.Info("stopped")
	return errors.Join(failure, nodeErr, backgroundErr)
}

// serveAdmin serves probes and metrics. Aborting such a request at shutdown loses nothing, so it is no failure.
func (a *App) serveAdmin(ctx context.Context) error {
	err := a.adminServer.Run(ctx, time.Second)
	if err != nil && a.draining.Load() {
		a.log.Warn("draining the admin listener failed", "err", err)
		return nil
	}
	return err
}

// closeAfterFailedNew releases what a failed call to New has opened.
func (a *App) closeAfterFailedNew() {
	if a.apiServer != nil {
		a.apiServer.Close()
	}
	if a.adminServer != nil {
		a.adminServer.Close()
	}
	if a.node != nil {
		ctx, cancel := context.WithTimeout(context.Background(), raftStopTimeout) // no caller deadline applies
		defer cancel()
		_ = a.node.Stop(ctx)
	}
	if a.busClient != nil {
		a.busClient.Close()
	}
	if a.busServer != nil {
		a.busServer.Stop()
	}
}

// taskGroup runs goroutines until stop is called, and reports the first one that fails.
type taskGroup struct {
	ctx      context.Context // the group owns the lifetime of its goroutines
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	firstErr chan error
	errs     []error
	mu       sync.Mutex // guards errs
}

func (g *taskGroup) start(f func(context.Context) error) {
	if g.ctx == nil {
		g.ctx, g.cancel = context.WithCancel(context.Background()) // cancelled by stop
		g.firstErr = make(chan error, 1)
	}
	g.wg.Go(func() {
		err := f(g.ctx)
		g.mu.Lock()
		g.errs = append(g.errs, err)
		g.mu.Unlock()
		if err != nil {
			select {
			case g.firstErr <- err:
			default:
			}
		}
	})
}

// firstError returns a channel that receives the first error returned by a goroutine.
func (g *taskGroup) firstError() <-chan error { return g.firstErr }

// stop cancels all goroutines, waits for them, and returns their errors.
func (g *taskGroup) stop() error {
	g.cancel()
	g.wg.Wait()
	return errors.Join(g.errs...)
}
