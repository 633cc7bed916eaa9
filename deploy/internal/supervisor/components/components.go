// Package components runs SlimFaas' own three programs for a local stack: the edge (the proxy), the queue (which stores
// async calls) and the scaler (which decides on replica counts). It assigns their ports, builds their environments,
// waits until they are ready, and stops them.
package components

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/restarter"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// tlsEnvVar, true or false, overrides the manifest's cluster.tls.
const tlsEnvVar = "SLIMFAAS_LOCAL_TLS"

// Options configure a Set.
type Options struct {
	Manifest *manifest.Manifest
	StateDir stackdir.Dir
	Programs map[string]string // the result of FindPrograms
	Environ  []string          // NAME=value lines
	// AcceptClients and DockerDriverDir are those of supervisor.Options.
	AcceptClients   bool
	DockerDriverDir string
	Log             *slog.Logger
}

// Set is the components of one stack.
type Set struct {
	opts  Options
	plan  launchPlan // builds the process spec of each component
	edges *Edges

	// Start sets these.
	starter                                           restarter.Starter
	startupMonitor                                    *startupMonitor
	queueRestarters, edgeRestarters, scalerRestarters []*restarter.Restarter

	settingNamesMu sync.Mutex
	settingNames   map[string][]string // by program
}

// New prepares the components for the ports from AssignPorts. lifetimeCtx must be done when the stack begins to stop.
func New(lifetimeCtx context.Context, o Options, assignedPorts ports.Assignments) (*Set, error) {
	environ := map[string]string{}
	for _, line := range o.Environ {
		if name, value, ok := strings.Cut(line, "="); ok {
			environ[name] = value
		}
	}
	cluster := o.Manifest.Cluster
	if useTLS, err := strconv.ParseBool(environ[tlsEnvVar]); err == nil {
		cluster.TLS = useTLS
	}
	plan := launchPlan{
		cluster:         cluster,
		ports:           assignedPorts,
		stateDir:        o.StateDir,
		programs:        o.Programs,
		environ:         environ,
		dockerDriverDir: o.DockerDriverDir,
		acceptsClients:  o.AcceptClients,
	}
	if cluster.TLS {
		if err := plan.issueCertificates(); err != nil {
			return nil, err
		}
	}
	token, err := secretfile.Read(o.StateDir.Path("secrets"), "token-edge")
	if err != nil {
		return nil, err
	}
	edges := &Edges{plan: plan, token: token, lifetimeCtx: lifetimeCtx, ready: make(chan struct{}), log: o.Log}
	return &Set{opts: o, plan: plan, edges: edges, settingNames: map[string][]string{}}, nil
}

// Edges returns the client of the stack's edges.
func (s *Set) Edges() *Edges { return s.edges }

// ReportAddresses returns the notes about the components' addresses that each `slimfaas up` prints.
func (s *Set) ReportAddresses() []string {
	notes := s.plan.describeNetworkAccess()
	if s.opts.DockerDriverDir == "" {
		notes = append(notes, s.reportDashboardPortFallback()...)
	}
	return notes
}

// Start starts all components and keeps them running. It calls abortStart if one keeps failing before the stack is
// ready.
func (s *Set) Start(starter restarter.Starter, abortStart func(error)) {
	c := s.plan.cluster
	s.starter = starter
	s.startupMonitor = newStartupMonitor(map[string]int{"queue": c.Nodes, "scaler": c.Scalers, "edge": c.Edges},
		s.plan.stateDir.Path("logs"), abortStart)
	for i := range c.Nodes {
		s.queueRestarters = append(s.queueRestarters, s.startComponent(s.plan.queueSpec(i), queueGracePeriod))
	}
	for i := range c.Scalers {
		scaler := s.startComponent(s.plan.scalerSpec(i), scalerGracePeriod, s.plan.firstScalerEnv()...)
		s.scalerRestarters = append(s.scalerRestarters, scaler)
	}
	for i := range c.Edges {
		s.edgeRestarters = append(s.edgeRestarters, s.startComponent(s.plan.edgeSpec(i), s.plan.edgeGracePeriod()))
	}
	s.edges.listeners.follow(s.runningEdgePIDs)
}

func (s *Set) runningEdgePIDs() (pids []int) {
	for _, edge := range s.edgeRestarters {
		if running := edge.Running(); running != nil {
			pids = append(pids, running.PID)
		}
	}
	return pids
}

// startComponent starts a component and keeps it running. Restarts do not get the NAME=value lines of firstStartEnv.
func (s *Set) startComponent(
	spec process.Spec, gracePeriod time.Duration, firstStartEnv ...string,
) *restarter.Restarter {
	spec.GracePeriod = gracePeriod
	config := restarter.Config{
		Name: spec.Name,
		BuildSpec: func() (process.Spec, error) {
			next := spec
			next.Env = slices.Concat(spec.Env, firstStartEnv)
			firstStartEnv = nil
			return next, nil
		},
		Policy: manifest.RestartAlways,
	}
	if s.opts.DockerDriverDir == "" {
		config.OnFailure = s.startupMonitor.recordFailure
	}
	return s.starter.Start(config)
}

// StopEdgesAndScalers stops the edges first, because their last requests may need a scaler.
func (s *Set) StopEdgesAndScalers() {
	restarter.ShutdownAll(s.edgeRestarters)
	restarter.ShutdownAll(s.scalerRestarters)
}

// StopQueues stops the queue. It goes last, because edges and scalers close their sessions with it.
func (s *Set) StopQueues() { restarter.ShutdownAll(s.queueRestarters) }
