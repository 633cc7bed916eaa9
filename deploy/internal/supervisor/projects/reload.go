package projects

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// project is the part of a join that a reload reads and replaces.
type project struct {
	request   wire.LocalJoin
	upArgs    []string // see manifest.Parts
	session   *clientSession
	processes []*helpers.Helper
	portURL   atomic.Value              // a string, once the project has a port
	appliedAt atomic.Pointer[time.Time] // when the project last sent its definitions

	mu        sync.Mutex          // held during a reload; guards the fields below
	functions []manifest.Function // as they run: with their assigned names, host names and ports
	names     map[string]string   // the assigned name of each declared function
	jobs      []manifest.Job
	jobNames  map[string]string // like names
	ports     edgePorts
	hasEnded  bool
	// appliedParts is the encoded manifest.Parts from which functions was built.
	appliedParts json.RawMessage
}

// url returns the URL of the project's port, or "" if it has none.
func (p *project) url() string {
	url, _ := p.portURL.Load().(string)
	return url
}

// uses reports whether the project runs with a declared name. Its processes stay until it ends.
func (p *project) uses(entry nameEntry) bool {
	switch entry.Kind {
	case functionKind:
		return p.names[entry.DeclaredName] != ""
	case jobKind:
		return p.jobNames[entry.DeclaredName] != ""
	}
	return true
}

// allowReloads returns the ID with which the client can reload p.
func (m *Manager) allowReloads(p *project) (sessionID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sessionID = rand.Text()
	m.projects[sessionID] = p
	m.sessions = append(m.sessions, sessionID)
	return sessionID
}

// endReloads undoes allowReloads, waits for a reload in progress, and returns the project's final functions and jobs.
func (m *Manager) endReloads(sessionID string) manifest.Parts {
	m.mu.Lock()
	p := m.projects[sessionID]
	delete(m.projects, sessionID)
	m.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasEnded = true
	return manifest.Parts{Functions: p.functions, Jobs: p.jobs}
}

// Reload makes a project's functions and jobs match the request. Those that are unchanged keep running.
func (m *Manager) Reload(ctx context.Context, request wire.LocalReload) (wire.LocalJoined, error) {
	m.mu.Lock()
	p := m.projects[request.Session]
	m.mu.Unlock()
	if p == nil {
		return wire.LocalJoined{}, fmt.Errorf("%w: the project is not running", agentapi.ErrInvalid)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasEnded {
		return wire.LocalJoined{}, agentapi.ErrStopping
	}
	parts, err := manifest.DecodeParts(request.Parts, slices.Concat([]string{}, p.request.Environ))
	if err != nil {
		return wire.LocalJoined{}, fmt.Errorf("%w: %w", agentapi.ErrInvalid, err)
	}
	parts.Processes = nil
	outgoing := p.outgoingFunctions(parts.Functions)
	freedPorts := m.declaredPortsHeldBy(outgoing, parts.Functions)
	if err := m.portTable.awaitDeclaredPorts(ctx, p, parts.Functions, freedPorts); err != nil {
		return wire.LocalJoined{}, fmt.Errorf("nothing was changed: %w", err)
	}
	if len(freedPorts) > 0 { // the edge can reserve those ports only after the replicas have exited
		m.opts.Fleet.Halt(outgoing)
		defer m.opts.Fleet.Resume(outgoing) // those that are still halted after an error
	}
	p.appliedAt.Store(new(time.Now()))
	defer m.releaseRemovedNames(ctx, p)
	result, err := m.assignNamesAndPorts(ctx, p, parts)
	if err != nil {
		return result, err
	}
	var streamNotes []string
	result.Changes, streamNotes, err = m.replaceFunctions(ctx, p, parts.Functions)
	if err != nil {
		return result, err
	}
	p.functions = parts.Functions
	p.appliedParts = request.Parts
	p.names = result.Names
	if err := m.replaceJobs(ctx, p, parts.Jobs, result.Changes); err != nil {
		return result, err
	}
	p.jobs = parts.Jobs
	p.jobNames = result.Jobs
	m.claims.removeInheritedRuns(ctx, p)
	result.PortURLs, result.Notes = m.portTable.awaitEdgePorts(ctx, p.functions, p.ports)
	hostHolders, hostNotes := m.findHostHolders(ctx, p.functions, p.request.Environ)
	result.HostHolders = hostHolders
	result.Notes = slices.Concat(result.Notes, hostNotes, streamNotes, m.pausedFunctionMessages(p.functions))
	return result, nil
}

// outgoingFunctions returns the assigned names of the functions that a reload to the declared ones replaces or removes.
func (p *project) outgoingFunctions(declared []manifest.Function) (names []string) {
	applied, _ := manifest.DecodeParts(p.appliedParts, slices.Concat([]string{}, p.request.Environ)) // it was valid
	_, changed, removed := diffFunctions(applied.Functions, declared)
	for _, f := range slices.Concat(changed, removed) {
		names = append(names, p.names[f.Name])
	}
	return names
}

// declaredPortsHeldBy returns the ports in the functions' SlimFaas/Listen on which a replica of the holders listens.
func (m *Manager) declaredPortsHeldBy(holders []string, functions []manifest.Function) (held []int) {
	for _, f := range functions {
		for _, listen := range f.Spec.Listen {
			if m.opts.Fleet.HoldsPort(holders, listen.Port) {
				held = append(held, listen.Port)
			}
		}
	}
	return held
}

// DescribeUnappliedEdit returns the advice for a crashed function whose project's files have changed since they were
// applied, as after a change of branch. It returns "" if they have not.
func (m *Manager) DescribeUnappliedEdit(function string) string {
	m.mu.Lock()
	projects := slices.Collect(maps.Values(m.projects))
	m.mu.Unlock()
	for _, p := range projects {
		if p.request.Folder != statedir.ProjectDirOf(m.clients.registeredNames(), function) {
			continue
		}
		for _, path := range p.request.DefinitionFiles {
			if info, err := os.Stat(path); err == nil && info.ModTime().After(*p.appliedAt.Load()) {
				return filepath.Base(path) + " has changed: to apply it, run `slimfaas up --reload` in its directory"
			}
		}
	}
	return ""
}

// releaseRemovedNames ends the use of the names that a project no longer declares.
func (m *Manager) releaseRemovedNames(ctx context.Context, p *project) {
	m.clients.releaseNames(p.session, func(entry nameEntry) bool { return !p.uses(entry) })
	if err := m.portTable.publishNames(ctx, p, p.functions); err != nil {
		m.opts.Log.Warn("removed names are still translated", "directory", p.request.Folder, "err", err)
	}
}

// assignNamesAndPorts completes the parts in place, as Join does. Those that are running keep what they have.
func (m *Manager) assignNamesAndPorts(
	ctx context.Context, p *project, parts manifest.Parts,
) (result wire.LocalJoined, err error) {
	functions := parts.Functions
	added := slices.DeleteFunc(declaredNames(p.request.Folder, parts), p.uses)
	conflictReasons := m.claims.reclaimNames(ctx, p.request, added)
	assignedNames, err := m.clients.acquireNames(ctx, p.session, p.request.Folder, &parts)
	if err != nil {
		return result, err
	}
	result.RemovedLogs = m.claims.removeInheritedLogs(p.session)
	if err := m.portTable.publishNames(ctx, p, parts.Functions); err != nil {
		return result, err
	}
	result.ProjectURL = p.url()
	parts.SetProjectURLs(result.ProjectURL, m.portTable.untrustedURL(p))
	result.Names = assignedNames[functionKind]
	result.Jobs = assignedNames[jobKind]
	result.Renamed = m.clients.explainRenames(assignedNames, conflictReasons, p.upArgs)
	err = m.portTable.reserveEdgePorts(ctx, p, functions)
	for i, f := range functions {
		functions[i] = f.WithHost()
	}
	return result, err
}

// replaceFunctions applies the differences between p.functions and wanted. It returns wire.LocalJoined.Changes, and
// notes about the stream subscriptions that have ended.
func (m *Manager) replaceFunctions(
	ctx context.Context, p *project, wanted []manifest.Function,
) (changes map[string]string, notes []string, err error) {
	added, changed, removed := diffFunctions(p.functions, wanted)
	m.opts.Fleet.Halt(manifest.FunctionNames(slices.Concat(changed, removed)))
	m.opts.Stopper.StopProject(manifest.Parts{Functions: removed}, nil)
	undeclared := m.findUndeclaredSubscriptions(ctx, p, slices.Concat(added, changed))
	if err := m.startFunctions(added); err != nil { // the stack is stopping
		return nil, nil, err
	}
	changes = map[string]string{}
	for _, f := range removed {
		changes[f.Name] = "removed"
	}
	for _, f := range added {
		changes[f.Name] = "added"
	}
	toWake := added
	for _, f := range changed {
		changes[f.Name] = "updated"
		if wasAwake := m.opts.Fleet.Replace(f, startsThroughScaler(f)); wasAwake {
			changes[f.Name] = "restarted"
			toWake = append(toWake, f)
		}
	}
	if m.edges.AwaitFunctions(ctx, wanted) {
		m.opts.Waker.Wake(ctx, withoutGroupRivals(toWake, m.opts.StateDir.IsPaused), p.request.Environ)
	}
	return changes, m.describeEndedSubscriptions(ctx, p, undeclared, p.functions), nil
}

// diffFunctions compares functions by name. changed holds the new definitions.
func diffFunctions(running, wanted []manifest.Function) (added, changed, removed []manifest.Function) {
	removed = slices.Clone(running)
	for _, f := range wanted {
		i := slices.IndexFunc(removed, func(old manifest.Function) bool { return old.Name == f.Name })
		if i < 0 {
			added = append(added, f)
			continue
		}
		old := removed[i]
		old.Spec = f.Spec // it follows from the annotations, and caches a time zone
		if !reflect.DeepEqual(old, f) {
			changed = append(changed, f)
		}
		removed = slices.Delete(removed, i, i+1)
	}
	return added, changed, removed
}
