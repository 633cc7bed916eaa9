package dockeragent

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// execSession is a command that runs in a function's container.
type execSession struct {
	containerID   string
	startedAt     time.Time // when the agent first saw it
	isHealthCheck bool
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
	if d.dependencies.isNeededByOneOff(w, now) {
		return "a container of docker compose run depends on it, which keeps it awake for up to " +
			userinput.FormatDuration(compose.MaxTaskDuration)
	}
	return ""
}
