// Package supervisor runs a local stack: the components of SlimFaas and the user's functions, jobs and
// processes, all on one machine. The components are the edge (the proxy), the queue (which stores async
// calls) and the scaler (which decides on replica counts). The supervisor locks the state directory, kills
// what an earlier run left behind, starts and restarts every process, and stops them in order. It also serves
// the agent API, through which the scalers start replicas and job runs.
//
// A stack either runs one manifest, or accepts clients. A client is a `slimfaas up` command that adds a
// project directory to the stack for as long as it stays connected.
package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/secret"
)

// tlsEnvVar, true or false, overrides the manifest's cluster.tls.
const tlsEnvVar = "SLIMFAAS_LOCAL_TLS"

// Options configure Run.
type Options struct {
	Manifest    *manifest.Manifest
	StateDir    string           // absolute path
	BinDir      string           // holds edge, queue and scaler; if empty, this executable acts as each of them
	Environ     []string         // NAME=value lines: the environment that the stack's processes inherit
	NoRestart   bool             // do not restart any process that exits, including replicas
	Clean       bool             // delete all state before starting
	ForceStopCh <-chan struct{}  // closing it kills all stopping processes at once
	OnReady     func(url string) // called once the stack can serve calls
	Log         *slog.Logger

	// AcceptClients lets clients add projects while the stack runs (wire.LocalPathJoin). The stack then stops
	// when its last client leaves, and uses the next free port if the manifest's entry port (the public port
	// of the first edge) is taken.
	AcceptClients bool

	// DockerDriverDir is the directory with the socket of `scaler docker-driver`. Setting it selects the mode
	// of the all-in-one container: functions are containers, callers are on other machines, the ports are
	// fixed, and the components' output goes to Output.
	DockerDriverDir string
	Output          io.Writer
}

// Run runs the stack until ctx is done, and returns when all of its processes have exited.
func Run(ctx context.Context, o Options) (err error) {
	defer func() { err = statedir.ExplainFullDisk(o.StateDir, err) }()
	executables, err := findPrograms(o.BinDir)
	if err != nil {
		return err
	}
	lockWaitTimeout := time.Duration(0)
	if o.AcceptClients { // the previous supervisor may still be shutting down
		lockWaitTimeout = lockTimeout
	}
	state, err := lockStateDir(ctx, o.StateDir, lockWaitTimeout)
	if err != nil {
		return err
	}
	defer state.unlock()
	leftovers, sparedNote, err := process.KillLeftovers(state.dir, state.path("pids"))
	if len(leftovers) > 0 {
		o.Log.Warn("killed processes left by an earlier run", "processes", strings.Join(leftovers, ", "))
	}
	if err != nil {
		return err
	}
	if err := prepareStateDir(state, o); err != nil {
		return err
	}
	// A block is a range of ports for the components that no other running stack holds.
	portBlock, err := ports.ReserveBlock(state.dir)
	if err != nil {
		return err
	}
	defer portBlock.Release() //nolint:errcheck // the lock file holds no data
	assignedPorts, portNotes, err := choosePortsWithFallback(state, o, portBlock)
	if err != nil {
		return err
	}
	if err := state.writePrometheusTargets(assignedPorts); err != nil {
		return err
	}
	token, err := secret.Read(state.path("secrets"), keys.AgentTokenFile)
	if err != nil {
		return err
	}
	processManager, err := process.NewManager(process.Options{
		StateDir:      state.dir,
		PidDir:        state.path("pids"),
		LogDir:        state.path("logs"),
		Output:        o.Output,
		Log:           o.Log,
		SpareDetached: o.AcceptClients,
	})
	if err != nil {
		return err
	}
	st := newStack(o, state, assignedPorts, processManager, executables)
	st.clientMessages = append(portNotes, st.plan.describeNetworkAccess()...)
	if sparedNote != "" {
		st.clientMessages = append(st.clientMessages, "after a crash of SlimFaas, "+sparedNote)
	}
	if o.DockerDriverDir == "" {
		st.reportDashboardPortFallback()
	}
	if st.plan.cluster.TLS {
		if err := st.plan.issueCertificates(); err != nil {
			return errors.Join(err, processManager.Close())
		}
	}
	err = st.serve(ctx, token)
	if closeErr := processManager.Close(); err == nil {
		err = closeErr
	}
	o.Log.Info("stopped")
	if o.Manifest.State.Ephemeral && err == nil {
		err = state.deleteData()
	}
	return err
}

// serve opens the agent API, which requires token from its callers, and runs the stack until ctx is done.
func (s *stack) serve(ctx context.Context, token string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.lifetimeCtx = ctx
	options := localapi.Options{
		// Runs serves job runs, and Consumers lists the processes whose memory and CPU usage is measured.
		Backend:   s.fleet,
		Runs:      s.jobRunner,
		Consumers: s.fleet.UsageSources,
		Restart:   s.handleRestart,
		Token:     token,
		Name:      s.opts.Manifest.Name,
		URL:       s.url,
		Log:       s.opts.Log,
	}
	if s.opts.AcceptClients {
		var err error
		s.clients, err = newClientSet(s.plan.stateDir, cancel)
		if err != nil {
			return err
		}
		if _, err := s.writeProjects(); err != nil {
			return err
		}
		// Joins handles the clients' requests to add a project.
		options.Joins = s
		options.Reload = s.reload
	}
	listener, err := localapi.Listen(s.plan.stateDir.dir, 0o600)
	if err != nil {
		return err
	}
	server := localapi.New(options)
	err = s.run(ctx, cancel, func(ctx context.Context) error { return server.Run(ctx, listener) })
	if errors.Is(err, errNoClients) {
		return nil
	}
	return err
}

// prepareStateDir deletes old data if the options ask for that, and creates the subdirectories and secrets.
func prepareStateDir(state stateDir, o Options) error {
	var err error
	switch {
	case o.Clean:
		err = state.deleteAll()
	case o.Manifest.State.Ephemeral:
		err = state.deleteData()
	}
	if err != nil {
		return err
	}
	// Nodes is the number of queue processes.
	if err := state.checkNodeCount(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	if err := state.createDirs(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	return keys.EnsureSecrets(state.path("secrets"))
}

// choosePortsWithFallback assigns all ports. If the stack accepts clients and the entry port is taken, it
// moves to the next one and returns a note about that.
func choosePortsWithFallback(state stateDir, o Options, block *ports.Block) (ports.Assignments, []string, error) {
	c := &o.Manifest.Cluster
	var firstBusy, busy *ports.BusyError
	for retries := 0; ; retries++ {
		var assignedPorts ports.Assignments
		var err error
		if o.AcceptClients {
			err = block.Claim(c.EntrypointPort, c.Edges, "the entry point")
		}
		if err == nil {
			assignedPorts, err = choosePorts(state, o.Manifest, block, o.DockerDriverDir != "")
		}
		switch {
		case err == nil && firstBusy != nil:
			return assignedPorts, []string{
				fmt.Sprintf("port %d is in use by %s, so SlimFaas uses port %d",
					firstBusy.Port, cmp.Or(firstBusy.Holder, "a process of another user"), c.EntrypointPort),
			}, nil
		case !o.AcceptClients || !errors.As(err, &busy) || busy.Port < c.EntrypointPort ||
			busy.Port >= c.EntrypointPort+c.Edges || retries == maxEntryPortRetries:
			return assignedPorts, nil, err
		case firstBusy == nil:
			firstBusy = busy
		}
		c.EntrypointPort = busy.Port + 1
	}
}

// maxEntryPortRetries limits how many busy entry ports are skipped.
const maxEntryPortRetries = 50

// choosePorts assigns the components' ports, avoiding every port that the manifest mentions.
func choosePorts(
	state stateDir, m *manifest.Manifest, block *ports.Block, inContainer bool,
) (ports.Assignments, error) {
	reserved := map[int]bool{}
	for _, p := range m.Processes {
		reserved[p.Port] = true
		if p.Port > 0 {
			if holder := ports.DescribeListener(p.Port); holder != "" {
				return nil, &ports.BusyError{Port: p.Port, NeededBy: "process " + p.Name, Holder: holder}
			}
		}
	}
	for _, f := range m.Functions {
		reserved[f.Spec.Port] = true
		for _, p := range f.Spec.Listen {
			reserved[p.Port] = true
			reserved[p.ReplicaPort] = true
		}
		if _, port, err := net.SplitHostPort(strings.TrimPrefix(f.DebugURL, "http://")); err == nil {
			number, _ := strconv.Atoi(port) // manifest validation has checked the port
			reserved[number] = true
		}
	}
	requests := portRequests(m.Cluster)
	if inContainer {
		requests = containerPorts(m.Cluster.EntrypointPort)
	}
	return block.AssignPorts(state.path("ports.json"), requests, func(port int) bool {
		return m.Ports.Contains(port) || reserved[port]
	})
}

// stack is the state of one call of Run.
type stack struct {
	opts Options
	url  string // the public URL of the first edge
	// plan builds the process spec of each component. A restarter keeps one process running.
	plan           launchPlan
	processManager *process.Manager
	fleet          *replicas.Fleet // the replicas of all functions
	jobRunner      *jobs.Runner
	portAllocator  *ports.Allocator
	queues         []*restarter
	edges          []*restarter
	scalers        []*restarter
	processes      []*restarter // the long-running processes of the manifest and of clients

	startupMonitor *startupMonitor
	lifetimeCtx    context.Context // done when the stack begins to stop
	ready          chan struct{}   // closed once the stack can serve calls
	clientMessages []string        // printed by each `slimfaas up` that adds a project
	clients        *clientSet      // nil unless Options.AcceptClients is set

	edgePortsMu  sync.Mutex       // serializes reserveEdgePorts and reserveProjectPort
	portUsers    map[int]portUser // guarded by edgePortsMu
	projectPorts projectPorts

	settingNamesMu sync.Mutex
	settingNames   map[string][]string // by program

	mu       sync.Mutex // guards stopping and projects, and guards processes while the stack runs
	stopping bool
	projects map[string]*project // those that can be reloaded, by session ID
}

func newStack(
	o Options, state stateDir, assignedPorts ports.Assignments, processManager *process.Manager,
	programs map[string]string,
) *stack {
	m := o.Manifest
	environ := map[string]string{}
	for _, line := range o.Environ {
		if name, value, ok := strings.Cut(line, "="); ok {
			environ[name] = value
		}
	}
	cluster := m.Cluster
	if useTLS, err := strconv.ParseBool(environ[tlsEnvVar]); err == nil {
		cluster.TLS = useTLS
	}
	st := &stack{
		opts:           o,
		processManager: processManager,
		url:            entryURL(m.Cluster.EntrypointPort, environ[tlsCertFileEnvVar]),
		plan: launchPlan{
			cluster:         cluster,
			ports:           assignedPorts,
			stateDir:        state,
			programs:        programs,
			environ:         environ,
			dockerDriverDir: o.DockerDriverDir,
			acceptsClients:  o.AcceptClients,
		},
		portAllocator: ports.NewAllocator(m.Ports.From, m.Ports.To),
		ready:         make(chan struct{}),
		projects:      map[string]*project{},
		projectPorts:  projectPorts{byDir: map[string]int{}},
		portUsers:     map[int]portUser{},
		settingNames:  map[string][]string{},
	}
	functions := m.Functions
	if o.DockerDriverDir == "" {
		functions = make([]manifest.Function, len(m.Functions))
		for i, f := range m.Functions {
			// WithHost adds NAME.localhost to the function's host names.
			functions[i] = f.WithHost()
		}
	}
	st.fleet = replicas.New(replicas.Options{
		CrashHint:      st.describeUnappliedEdit,
		Namespace:      m.Name,
		ProcessManager: processManager,
		Ports:          st.portAllocator,
		Environ:        o.Environ,
		URL:            st.url,
		NoRestart:      o.NoRestart,
		ForceStopCh:    o.ForceStopCh,
		Log:            o.Log,
		DiscoveryCache: replicas.LoadDiscoveryCache(state.path(discoveryCacheFile), o.Log),
		IsPaused:       state.isPaused,
	}, functions)
	st.jobRunner = jobs.New(jobs.Options{
		Namespace:        m.Name,
		ProcessManager:   processManager,
		ResultsDir:       state.path("runs"),
		Environ:          o.Environ,
		URL:              st.url,
		AllowUnknownJobs: o.AcceptClients,
		ForceStopCh:      o.ForceStopCh,
		Log:              o.Log,
	}, m.Jobs)
	return st
}

// run starts all processes, waits for ctx, and stops them in order. The queue goes last, because edges and scalers
// close their sessions with it.
func (s *stack) run(ctx context.Context, cancel context.CancelCauseFunc, serveAPI func(context.Context) error) error {
	// The API outlives ctx, because the scalers use it until they have stopped.
	apiCtx, stopAPI := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAPI()
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := serveAPI(apiCtx); err != nil {
			cancel(err)
		}
	})
	if s.opts.DockerDriverDir == "" {
		if forwarder, err := listenIPv6Loopback(s.plan.publicAddress(0)); err != nil {
			s.opts.Log.Warn("localhost reaches the edge only over IPv4", "err", err)
		} else if forwarder != nil {
			wg.Go(func() { forwarder.run(ctx, s.opts.Log) })
		}
		// Users still have the internal ports of an earlier release in bookmarks and scripts.
		s.forwardLegacyPorts(ctx, &wg)
	}
	c := s.plan.cluster
	// The monitor aborts the start, through cancel, if a component keeps failing.
	s.startupMonitor = newStartupMonitor(map[string]int{"queue": c.Nodes, "scaler": c.Scalers, "edge": c.Edges},
		s.plan.stateDir.path("logs"), cancel)
	if err := s.startAll(); err != nil {
		cancel(err)
	}
	wg.Go(func() {
		s.awaitReady(ctx)
		s.wakeThroughScaler(ctx, alwaysOnFunctions(s.opts.Manifest.Functions), s.opts.Environ)
	})
	if s.clients != nil {
		wg.Go(func() { s.clients.stopIfUnused(ctx) })
	}
	<-ctx.Done()
	s.opts.Log.Info("stopping")
	// The edges go first, so that no new call arrives and the running ones finish.
	s.stopBehindOpenTCPPorts()
	shutdownAll(s.edges)
	shutdownAll(s.scalers)
	stopAPI()
	processes := s.takeProcesses()
	wg.Go(func() { shutdownAll(processes) })
	wg.Go(s.jobRunner.Stop)
	s.fleet.Stop()
	wg.Wait()
	shutdownAll(s.queues)
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// takeProcesses returns the long-running processes, which the caller must stop. No project can add one afterwards.
func (s *stack) takeProcesses() []*restarter {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	processes := s.processes
	s.processes = nil
	return processes
}

// startComponent starts a component and keeps it running.
func (s *stack) startComponent(spec process.Spec, gracePeriod time.Duration) *restarter {
	spec.GracePeriod = gracePeriod
	r := s.newRestarter(spec.Name, manifest.RestartAlways, func() process.Spec { return spec })
	if s.opts.DockerDriverDir == "" {
		r.onFailure = s.startupMonitor.recordFailure
	}
	r.runWG.Go(r.run)
	return r
}

func (s *stack) newRestarter(name string, policy manifest.RestartPolicy, spec func() process.Spec) *restarter {
	if s.opts.NoRestart {
		policy = manifest.RestartNever
	}
	return &restarter{
		name:             name,
		buildSpec:        spec,
		policy:           policy,
		restartRequested: notify.NewSignal(),
		startRequested:   notify.NewSignal(),
		drainRequested:   notify.NewSignal(),
		processManager:   s.processManager,
		publishStatus:    s.fleet.PublishComponent,
		forceStopCh:      s.opts.ForceStopCh,
		log:              s.opts.Log,
		stopCh:           make(chan struct{}),
	}
}

func (s *stack) startAll() error {
	c := s.plan.cluster
	for i := range c.Nodes {
		s.queues = append(s.queues, s.startComponent(s.plan.queueSpec(i), queueGracePeriod))
	}
	for i := range c.Scalers {
		s.scalers = append(s.scalers, s.startComponent(s.plan.scalerSpec(i), scalerGracePeriod))
	}
	for i := range c.Edges {
		s.edges = append(s.edges, s.startComponent(s.plan.edgeSpec(i), s.plan.edgeGracePeriod()))
	}
	s.fleet.Start()
	for _, p := range s.opts.Manifest.Processes {
		port := p.Port
		if p.AutoPort {
			var err error
			port, err = s.portAllocator.Allocate()
			if err != nil {
				return fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
		s.mu.Lock()
		s.processes = append(s.processes, s.startProcess(p, port, func() string { return s.url }))
		s.mu.Unlock()
	}
	return nil
}
