package dockeragent

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
)

// execSession is a command that runs in a function's container.
type execSession struct {
	containerID   string
	startedAt     time.Time // when the agent first saw it
	isHealthCheck bool
}

// execTracker follows the commands that run in the containers of functions. Only one goroutine may call recordEvent and
// sync, but any may call hasCommand.
type execTracker struct {
	engine *engine.Client

	mu       sync.Mutex             // guards sessions
	sessions map[string]execSession // by exec ID
}

func newExecTracker(e *engine.Client) *execTracker {
	return &execTracker{
		engine:   e,
		sessions: map[string]execSession{},
	}
}

// recordEvent records the start or end of a command in a container of w, which is nil if the container is unknown. It
// returns false for a health check. The caller holds Driver.mu, for w.
func (t *execTracker) recordEvent(execID string, e *events.Message, w *workload) (isCounted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	command, isStart := strings.CutPrefix(string(e.Action), string(events.ActionExecStart)+":")
	session, isKnown := t.sessions[execID]
	wasCounted := isKnown && !session.isHealthCheck
	if isStart {
		session = execSession{containerID: e.Actor.ID, startedAt: time.Now()}
		session.isHealthCheck = w != nil && readiness.IsHealthCheck(w.containers[e.Actor.ID].inspected.Config, command)
		t.sessions[execID] = session
	} else {
		delete(t.sessions, execID)
	}
	return wasCounted || !session.isHealthCheck
}

// sync asks the engine which commands still run, among the known ones and those that inspections have listed. listed
// holds container IDs by exec ID. It returns the container of each command that it has asked about.
func (t *execTracker) sync(ctx context.Context, listed map[string]string) (containerIDs []string) {
	sessions := map[string]execSession{}
	for execID, id := range listed {
		sessions[execID] = execSession{
			containerID: id,
			startedAt:   time.Now(),
		}
	}
	t.mu.Lock()
	maps.Copy(sessions, t.sessions)
	t.mu.Unlock()
	for _, session := range sessions {
		containerIDs = append(containerIDs, session.containerID)
	}

	ctx, cancel := context.WithTimeout(ctx, engine.RequestTimeout)
	defer cancel()
	maps.DeleteFunc(sessions, func(execID string, _ execSession) bool {
		state, err := t.engine.API().ExecInspect(ctx, execID, client.ExecInspectOptions{})
		if err != nil && !errdefs.IsNotFound(err) { // a socket proxy may forbid the request
			return listed[execID] == ""
		}
		return !state.Running
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessions = sessions
	return containerIDs
}

// hasCommand reports whether a command keeps w awake. The caller holds Driver.mu, for w.
func (t *execTracker) hasCommand(w *workload, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, session := range t.sessions {
		info := w.containers[session.containerID]
		isRunning := info != nil && info.state.Status == plan.Running
		if isRunning && !session.isHealthCheck && now.Sub(session.startedAt) < compose.MaxTaskDuration {
			return true
		}
	}
	return false
}
