// Package projects adds projects to a running stack, reloads them and removes them. A project is a directory whose
// `slimfaas up` is connected as a client. The package gives each project the names, host names and ports with which it
// can run beside the others.
//
// A project keeps its names between runs, and a host name stays with the running function that had it first. A name
// that the user chooses is taken over from a stopped project without stored work, whose logs and finished job runs
// under that name are deleted.
package projects

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/shutdown"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
)

// Options configure a Manager.
type Options struct {
	StateDir       stackdir.Dir
	Environ        []string // the supervisor's own
	Components     *components.Set
	Fleet          *replicas.Fleet
	Jobs           *jobs.Runner
	Helpers        *helpers.Set
	Stopper        *shutdown.Stopper
	Waker          *Waker
	Ports          *ports.Allocator
	ProcessManager *process.Manager
	Notes          []string // printed by each `slimfaas up` that adds a project
	Log            *slog.Logger
}

// Manager runs the projects of a stack that accepts clients.
type Manager struct {
	opts        Options
	edges       *components.Edges
	clients     *clientSet
	claims      *nameClaims
	portTable   *portTable
	lifetimeCtx context.Context // done when the stack begins to stop

	mu       sync.Mutex          // guards the fields below
	projects map[string]*project // those that can be reloaded, by session ID
	sessions []string            // see Sessions
}

// NewManager reads the stack's names, and writes the file from which its edge learns of projects. stopStack must end
// lifetimeCtx. It is called with ErrNoClients when the last client has left.
func NewManager(lifetimeCtx context.Context, stopStack func(error), o Options) (*Manager, error) {
	clients, err := newClientSet(o.StateDir, stopStack)
	if err != nil {
		return nil, err
	}
	edges := o.Components.Edges()
	claims := &nameClaims{opts: o, edges: edges, clients: clients}
	table := &portTable{
		opts:         o,
		edges:        edges,
		clients:      clients,
		claims:       claims,
		lifetimeCtx:  lifetimeCtx,
		portUsers:    map[int]portUser{},
		projectPorts: projectPorts{numbers: map[projectPort]int{}},
	}
	if _, err := table.writeProjects(); err != nil {
		return nil, err
	}
	return &Manager{
		opts:        o,
		edges:       edges,
		clients:     clients,
		claims:      claims,
		portTable:   table,
		lifetimeCtx: lifetimeCtx,
		projects:    map[string]*project{},
	}, nil
}

// StopIfUnused stops the stack if it has no client a few seconds after its start.
func (m *Manager) StopIfUnused(ctx context.Context) { m.clients.stopIfUnused(ctx) }

// Sessions returns the session IDs of the projects that run, or have yet to finish their stop.
func (m *Manager) Sessions() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.sessions)
}

func (m *Manager) removeSession(sessionID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sessions = slices.DeleteFunc(m.sessions, func(other string) bool { return other == sessionID })
}
