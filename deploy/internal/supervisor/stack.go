package supervisor

import (
	"context"
	"errors"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/projects"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/restarter"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/shutdown"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// stack connects the parts of one call of Run.
type stack struct {
	opts          Options
	state         stackdir.Dir
	components    *components.Set
	starter       restarter.Starter
	portAllocator *ports.Allocator
	fleet         *replicas.Fleet // the replicas of all functions
	jobRunner     *jobs.Runner
	helpers       *helpers.Set // the long-running processes of the manifest and of clients
	waker         *projects.Waker
	stopper       *shutdown.Stopper
	projects      *projects.Manager // nil unless Options.AcceptClients is set
}

func newStack(o Options, state stackdir.Dir, programs *components.Set, processManager *process.Manager) *stack {
	m := o.Manifest
	url := programs.Edges().StackURL()
	s := &stack{opts: o, state: state, components: programs, portAllocator: ports.NewAllocator(m.Ports.From, m.Ports.To)}
	functions := m.Functions
	if o.DockerDriverDir == "" {
		functions = make([]manifest.Function, len(m.Functions))
		for i, f := range m.Functions {
			// WithHost adds NAME.localhost to the function's host names.
			functions[i] = f.WithHost()
		}
	}
	s.fleet = replicas.New(replicas.Options{
		CrashHint:      s.describeUnappliedEdit,
		Namespace:      m.Name,
		ProcessManager: processManager,
		Ports:          s.portAllocator,
		Environ:        o.Environ,
		URL:            url,
		PublicURL:      programs.Edges().URL(),
		NoRestart:      o.NoRestart,
		ForceStopCh:    o.ForceStopCh,
		Log:            o.Log,
		DiscoveryCache: replicas.LoadDiscoveryCache(state.Path(stackdir.DiscoveryCacheFile), o.Log),
		IsPaused:       state.IsPaused,
	}, functions)
	s.jobRunner = jobs.New(jobs.Options{
		Namespace:        m.Name,
		ProcessManager:   processManager,
		ResultsDir:       state.Path("runs"),
		Environ:          o.Environ,
		URL:              url,
		AllowUnknownJobs: o.AcceptClients,
		ForceStopCh:      o.ForceStopCh,
		Log:              o.Log,
	}, m.Jobs)
	s.starter = restarter.Starter{
		ProcessManager: processManager,
		PublishStatus:  s.fleet.PublishComponent,
		ForceStopCh:    o.ForceStopCh,
		NoRestart:      o.NoRestart,
		Log:            o.Log,
	}
	s.helpers = helpers.NewSet(helpers.Options{Starter: s.starter, Ports: s.portAllocator, Environ: o.Environ, URL: url})
	s.waker = &projects.Waker{Edges: programs.Edges(), Fleet: s.fleet, StateDir: state, Log: o.Log}
	s.stopper = &shutdown.Stopper{
		Components:  programs,
		Fleet:       s.fleet,
		Jobs:        s.jobRunner,
		Helpers:     s.helpers,
		ForceStopCh: o.ForceStopCh,
	}
	return s
}

// serve opens the agent API, which requires token from its callers, and runs the stack until ctx is done. cancel ends
// ctx. notes are for each client.
func (s *stack) serve(ctx context.Context, cancel context.CancelCauseFunc, token string, notes []string) error {
	options := agentapi.Options{
		// Runs serves job runs, and Consumers lists the processes whose memory and CPU usage is measured.
		Backend:   s.fleet,
		Runs:      s.jobRunner,
		Consumers: s.fleet.UsageSources,
		Restart:   s.handleRestart,
		Token:     token,
		Name:      s.opts.Manifest.Name,
		URL:       s.components.Edges().URL(),
		Log:       s.opts.Log,

		InternalGroups: s.internalGroups,
	}
	if s.opts.AcceptClients {
		var err error
		s.projects, err = projects.NewManager(ctx, cancel, projects.Options{
			StateDir:       s.state,
			Environ:        s.opts.Environ,
			Components:     s.components,
			Fleet:          s.fleet,
			Jobs:           s.jobRunner,
			Helpers:        s.helpers,
			Stopper:        s.stopper,
			Waker:          s.waker,
			Ports:          s.portAllocator,
			ProcessManager: s.starter.ProcessManager,
			Notes:          notes,
			Log:            s.opts.Log,
		})
		if err != nil {
			return err
		}
		// Joins handles the clients' requests to add a project.
		options.Joins = s.projects
		options.Reload = s.projects.Reload
		options.Sessions = s.projects.Sessions
	}
	listener, err := agentapi.Listen(s.state.Root, 0o600)
	if err != nil {
		return err
	}
	server := agentapi.New(options)
	err = s.run(ctx, cancel, func(ctx context.Context) error { return server.Run(ctx, listener) })
	if errors.Is(err, projects.ErrNoClients) {
		return nil
	}
	return err
}

// internalGroups returns the process groups that are internal callers on every port. Those of the manifest's processes
// are not, because a process may be a proxy or a tunnel.
func (s *stack) internalGroups() (groups []int) {
	for group, owner := range s.starter.ProcessManager.GroupOwners() {
		name, isFunction := owner.Function()
		if owner.IsJob() || (isFunction && !s.fleet.IsUntrusted(name)) {
			groups = append(groups, group)
		}
	}
	return groups
}

// run starts all processes, waits for ctx, and stops them in order.
func (s *stack) run(ctx context.Context, cancel context.CancelCauseFunc, serveAPI func(context.Context) error) error {
	// The API outlives ctx, because the scalers use it until they have stopped.
	apiCtx, stopAPI := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAPI()
	var wg sync.WaitGroup
	s.components.Start(s.starter, cancel)
	wg.Go(func() {
		if err := serveAPI(apiCtx); err != nil {
			cancel(err)
		}
	})
	s.fleet.Start()
	if err := s.startProcesses(); err != nil {
		cancel(err)
	}
	wg.Go(func() {
		s.components.AwaitReady(ctx, s.opts.OnReady)
		s.waker.Wake(ctx, projects.AlwaysOnFunctions(s.opts.Manifest.Functions), s.opts.Environ)
	})
	if s.projects != nil {
		wg.Go(func() { s.projects.StopIfUnused(ctx) })
	}
	<-ctx.Done()
	s.opts.Log.Info("stopping")
	s.stopper.StopAllButQueues(stopAPI)
	wg.Wait()
	s.components.StopQueues()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// startProcesses starts the long-running processes of the stack's own manifest.
func (s *stack) startProcesses() error {
	processes := s.opts.Manifest.Processes
	chosenPorts, err := s.helpers.ChoosePorts(processes)
	if err != nil {
		return err
	}
	_, err = s.helpers.Start(processes, chosenPorts, nil, func() string { return "" })
	return err
}

// handleRestart serves the API request to restart a function's replicas or one of the manifest's processes.
func (s *stack) handleRestart(request wire.LocalRestart) error {
	if request.Process == "" {
		// The fleet runs the replicas of all functions.
		return s.fleet.Restart(request.Function)
	}
	return s.helpers.Restart(request.Process, request.EvenIfExited)
}

// describeUnappliedEdit returns the advice for a crashed function of a client, or "".
func (s *stack) describeUnappliedEdit(function string) string {
	if s.projects == nil {
		return ""
	}
	return s.projects.DescribeUnappliedEdit(function)
}
