package projects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Join implements agentapi.Joins. It adds the project of one `slimfaas up` command to the stack, runs it
// until ctx is done or the stack stops, and reports its progress through send.
func (m *Manager) Join(ctx context.Context, request wire.LocalJoin, send func(wire.LocalJoined)) error {
	// Concat keeps the environment non-nil, because nil would mean "inherit the supervisor's environment".
	projectParts, err := manifest.DecodeParts(request.Parts, slices.Concat([]string{}, request.Environ))
	if err != nil {
		return fmt.Errorf("%w: %w", agentapi.ErrInvalid, err)
	}
	if m.lifetimeCtx.Err() != nil || !m.clients.addClient() {
		return agentapi.ErrStopping
	}
	session := &clientSession{}
	joined := &project{request: request, session: session, appliedParts: request.Parts, upArgs: projectParts.UpArgs}
	joined.appliedAt.Store(new(time.Now()))
	// The check comes before any name changes hands. If the project is running already, acquireNames says so.
	err = m.portTable.awaitDeclaredPorts(ctx, joined, projectParts.Functions, nil)
	if err != nil && !m.clients.isRunning(request.Folder) {
		m.clients.removeClient(nil)
		return err
	}
	declared := declaredNames(request.Folder, projectParts)
	adoptionNotes := m.claims.adoptNames(ctx, request, declared)
	conflictReasons := m.claims.reclaimNames(ctx, request, declared)
	assignedNames, err := m.clients.acquireNames(ctx, session, request.Folder, &projectParts)
	if err != nil {
		m.clients.removeClient(nil)
		return err
	}
	defer m.portTable.closeUnusedProjectPorts()
	defer m.clients.releaseNames(session, func(nameEntry) bool { return true })
	m.opts.Log.Info("client attached", "directory", request.Folder)
	hasNewGuessedName := !request.ExactNames && len(session.newNames) > 0
	adoptionNotes = append(adoptionNotes, m.claims.adviseAdoption(ctx, joined, declared, hasNewGuessedName)...)
	removedLogs := m.claims.removeInheritedLogs(session)
	joined.functions = projectParts.Functions
	joined.names = assignedNames[functionKind]
	joined.jobs = projectParts.Jobs
	joined.jobNames = assignedNames[jobKind]
	err = m.portTable.reserveEdgePorts(ctx, joined, projectParts.Functions)
	defer m.portTable.releaseEdgePorts(joined)
	reservedPorts := joined.ports
	if err == nil {
		err = m.portTable.publishNames(ctx, joined, projectParts.Functions)
	}
	if err != nil {
		m.clients.removeClient(session)
		return err
	}
	projectParts.SetProjectURLs(joined.url(), m.portTable.untrustedURL(joined))
	undeclared := m.findUndeclaredSubscriptions(ctx, joined, projectParts.Functions)
	joined.processes, err = m.startProject(projectParts, assignedNames[processKind], joined.url)
	var sessionID string
	if err == nil {
		sessionID = m.allowReloads(joined)
		send(wire.LocalJoined{
			Type:        wire.LocalJoinEventAccepted,
			Version:     telemetry.Version,
			Names:       assignedNames[functionKind],
			Processes:   assignedNames[processKind],
			Jobs:        assignedNames[jobKind],
			Renamed:     m.clients.explainRenames(assignedNames, conflictReasons, joined.upArgs),
			URL:         m.edges.URL(),
			Dashboard:   m.edges.InternalURL(),
			Session:     sessionID,
			ProjectURL:  joined.url(),
			RemovedLogs: removedLogs,
			ReloadsJobs: true,
			Notes:       slices.Concat(adoptionNotes, m.opts.Notes, m.pausedFunctionMessages(projectParts.Functions)),
		})
		if m.edges.AwaitFunctions(ctx, projectParts.Functions) {
			m.opts.Waker.Wake(ctx, withoutGroupRivals(projectParts.Functions, m.opts.StateDir.IsPaused), request.Environ)
			m.awaitJobs(ctx, projectParts.Jobs, nil, request.Environ)
			m.claims.removeInheritedRuns(ctx, joined)
			portURLs, notes := m.portTable.awaitEdgePorts(ctx, projectParts.Functions, reservedPorts)
			hostHolders, hostNotes := m.findHostHolders(ctx, projectParts.Functions, request.Environ)
			notes = slices.Concat(notes, hostNotes, m.describeEndedSubscriptions(ctx, joined, undeclared, nil),
				m.opts.Components.WarningsFor(ctx, request.Environ))
			send(wire.LocalJoined{Type: wire.LocalJoinEventReady, PortURLs: portURLs, HostHolders: hostHolders, Notes: notes})
		}
		select {
		case <-ctx.Done():
		case <-m.lifetimeCtx.Done():
			err = context.Cause(m.lifetimeCtx)
			if errors.Is(err, context.Canceled) {
				err = errors.New("it was asked to stop")
			}
			err = fmt.Errorf("the stack is stopping: %w", err)
		}
		projectParts = m.endReloads(sessionID)
	}
	m.opts.Log.Info("client detached", "directory", request.Folder)
	if m.clients.removeClient(session) && m.lifetimeCtx.Err() == nil {
		m.opts.Stopper.StopProject(projectParts, joined.processes)
		m.removeSession(sessionID) // otherwise it stops with the stack
	}
	return err
}

// pausedFunctionMessages returns a note for the client about each of its functions that the user has paused,
// and that therefore does not start.
func (m *Manager) pausedFunctionMessages(functions []manifest.Function) (notes []string) {
	for i := range functions {
		if name := functions[i].Name; m.opts.StateDir.IsPaused(name) {
			resume := m.claims.suggester().Command("resume", name)
			notes = append(notes, name+" is paused, and does not start until you run "+resume)
		}
	}
	return notes
}

// startProject starts a project's functions, jobs and processes, either all of them or none. It returns the
// processes.
func (m *Manager) startProject(
	projectParts manifest.Parts, processNames map[string]string, projectURL func() string,
) ([]*helpers.Helper, error) {
	for i, f := range projectParts.Functions {
		// Make the function reachable at NAME.localhost.
		projectParts.Functions[i] = f.WithHost()
	}
	for _, p := range projectParts.Processes {
		if holder := ports.DescribeListener(p.Port); p.Port > 0 && holder != "" {
			return nil, &ports.BusyError{Port: p.Port, NeededBy: "process " + p.Name, Holder: holder}
		}
	}
	processPorts, err := m.opts.Helpers.ChoosePorts(projectParts.Processes)
	if err != nil {
		return nil, err
	}
	if err := m.startFunctions(projectParts.Functions); err != nil {
		return nil, err
	}
	if err := m.opts.Jobs.Add(projectParts.Jobs); err != nil {
		m.opts.Stopper.StopProject(manifest.Parts{Functions: projectParts.Functions}, nil)
		return nil, err
	}
	return m.opts.Helpers.Start(projectParts.Processes, processPorts, processNames, projectURL)
}

// startFunctions adds functions to the fleet, and starts those that do not need the scaler for that.
func (m *Manager) startFunctions(functions []manifest.Function) error {
	// The fleet runs the replicas of all functions, except that the user runs those with a DebugURL.
	if err := m.opts.Fleet.Add(functions); err != nil {
		return err
	}
	for _, f := range functions { // start them now: the user wants to see the application run
		if f.DebugURL == "" && !startsThroughScaler(f) && !m.opts.StateDir.IsPaused(f.Name) {
			// The caller wakes the others later.
			_, _ = m.opts.Fleet.Wake(wire.LocalWake{Function: f.Name}) // cannot fail: it was just added
		}
	}
	return nil
}
