package dockeragent

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// execSession is a command that runs in a function's container.
type execSession struct {
	containerID   string
	startedAt     time.Time // when the agent first saw it
	isHealthCheck bool
}

// handleExecEvent records that a command has started or ended.
func (d *Driver) handleExecEvent(ctx context.Context, e *events.Message) {
	execID := e.Actor.Attributes["execID"]
	if execID == "" { // Podman
		if engine.IsContainerEventWithLabel(e, label.Function) {
			d.refreshContainer(ctx, e.Actor.ID, false, nil)
			d.syncExecs(ctx)
		}
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.workloadByContainer[e.Actor.ID]
	command, isStart := strings.CutPrefix(string(e.Action), string(events.ActionExecStart)+":")
	session, isKnown := d.execs[execID]
	wasCounted := isKnown && !session.isHealthCheck
	if isStart {
		session = execSession{containerID: e.Actor.ID, startedAt: time.Now()}
		session.isHealthCheck = w != nil && readiness.IsHealthCheck(w.containers[e.Actor.ID].inspected.Config, command)
		d.execs[execID] = session
	} else {
		delete(d.execs, execID)
	}
	if w != nil && (wasCounted || !session.isHealthCheck) {
		d.publishWorkload(w)
	}
}

// syncExecs finds the commands that started or ended without an event, as during a restart of the agent. A health check
// among them counts until it ends. Only the goroutine that calls handleExecEvent may call it.
func (d *Driver) syncExecs(ctx context.Context) {
	sessions := map[string]execSession{}
	d.mu.Lock()
	for id, w := range d.workloadByContainer {
		for _, execID := range w.containers[id].inspected.ExecIDs {
			sessions[execID] = execSession{containerID: id, startedAt: time.Now()}
		}
	}
	listed := slices.Collect(maps.Keys(sessions))
	maps.Copy(sessions, d.execs)
	d.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, engine.RequestTimeout)
	defer cancel()
	running := maps.Clone(sessions)
	maps.DeleteFunc(running, func(execID string, _ execSession) bool {
		state, err := d.engine.API().ExecInspect(ctx, execID, client.ExecInspectOptions{})
		if err != nil && !errdefs.IsNotFound(err) { // a socket proxy may forbid the request
			return !slices.Contains(listed, execID)
		}
		return !state.Running
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.execs = running
	for _, session := range sessions {
		if w := d.workloadByContainer[session.containerID]; w != nil {
			d.publishWorkload(w)
		}
	}
}

// busyReason describes the commands that keep w awake, or returns "". It does not quote them, because they may contain
// passwords. The caller holds d.mu.
func (d *Driver) busyReason(w *workload, now time.Time) string {
	for _, session := range d.execs {
		info := w.containers[session.containerID]
		isRunning := info != nil && info.state.Status == plan.Running
		if isRunning && !session.isHealthCheck && now.Sub(session.startedAt) < compose.MaxTaskDuration {
			return "a command of docker exec is running, which keeps it awake for up to " +
				userinput.FormatDuration(compose.MaxTaskDuration)
		}
	}
	if w.planner.DesiredReplicas() == 0 { // a command wakes nothing
		return ""
	}
	for _, s := range d.services {
		isRunning := s.oneOff != nil && s.oneOff.state.Status == plan.Running
		if isRunning && now.Sub(s.oneOff.state.StartedAt) < compose.MaxTaskDuration && d.oneOffDependsOn(s.oneOff, w) {
			return "a container of docker compose run depends on it, which keeps it awake for up to " +
				userinput.FormatDuration(compose.MaxTaskDuration)
		}
	}
	return ""
}

// oneOffDependsOn reports whether a container of `docker compose run` names w in depends_on or SlimFaas/DependsOn.
// The caller holds d.mu.
func (d *Driver) oneOffDependsOn(oneOff *containerInfo, w *workload) bool {
	var spec function.Specification
	if oneOff.namespace == d.opts.Namespace {
		spec, _ = function.Parse(oneOff.functionName, oneOff.annotations())
	}
	// Compose has started what depends_on names, even if the label is empty.
	labels := map[string]string{
		compose.LabelProject:   oneOff.project,
		compose.LabelDependsOn: oneOff.labels[compose.LabelDependsOn],
	}
	dependencies := d.serviceGraph().dependenciesOfTask(labels, spec.DependsOn)
	return slices.Contains(dependencies, w.functionName) || slices.Contains(dependencies, d.names[w.service()].Alias())
}
