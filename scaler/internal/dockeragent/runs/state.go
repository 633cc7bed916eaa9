package runs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runDeadline returns the deadline for all attempts of a run, counted from the creation of its container. It
// is zero if there is none.
func runDeadline(c *container.InspectResponse) time.Time {
	seconds, err := strconv.Atoi(c.Config.Labels[label.Deadline])
	if err != nil || seconds <= 0 {
		return time.Time{}
	}
	return engine.ParseTime(c.Created).Add(time.Duration(seconds) * time.Second)
}

// checkDeadline reports whether a run has passed its deadline and must be stopped, or else the time
// remaining. Both are zero if the run has no deadline or is not running.
func checkDeadline(c *container.InspectResponse) (expired bool, remaining time.Duration) {
	deadline := runDeadline(c)
	if deadline.IsZero() || (!c.State.Running && !c.State.Restarting && !c.State.Paused) {
		return false, 0
	}
	remaining = time.Until(deadline)
	return remaining <= 0, max(remaining, 0)
}

// runStateOf derives a run's state from its container. A non-zero recheckDelay means that it is unclear
// whether the run has ended, and the container should be inspected again after that time.
func runStateOf(c *container.InspectResponse, networks []string) (run wire.LocalRun, recheckDelay time.Duration) {
	state := c.State
	run = wire.LocalRun{State: wire.LocalRunPending, ExitCode: state.ExitCode}
	if state.Status == container.StateCreated && state.Error == "" {
		return run, 0
	}
	priorAttempts, _ := strconv.Atoi(c.Config.Labels[label.PriorAttempts]) // 0 without the label
	run.Attempts = priorAttempts + c.RestartCount + 1
	createdUnixMs, finishedAt := engine.ParseTime(c.Created).UnixMilli(), engine.ParseTime(state.FinishedAt)
	if state.Running && c.RestartCount == 0 && !finishedAt.IsZero() {
		run.Attempts++ // an engine restart interrupted the first attempt and reset the count
	}
	if state.Status == container.StateCreated {
		run.State = wire.LocalRunFailed
		run.Detail = "Docker could not start it: " + state.Error
		run.EndedUnixMs = createdUnixMs
		return run, 0
	}
	// The engine does not keep the start of the first attempt, but the container was created just before it.
	run.StartedUnixMs = createdUnixMs
	switch state.Status {
	case container.StateRunning, container.StatePaused, container.StateRemoving:
		run.State = wire.LocalRunRunning
		addresses, _ := engine.AddressesOnNetworks(c, networks)
		run.Host = cmp.Or(addresses...)
		run.Addresses = strings.Join(addresses, " ")
		return run, 0
	case container.StateRestarting:
		run.State = wire.LocalRunRetrying
		run.Attempts--
		run.Arriving = true // the engine starts the next attempt without notice
		run.Detail = fmt.Sprintf("%s; attempt %d, will be retried", describeExit(state), run.Attempts)
		return run, 0
	}
	deadline := runDeadline(c)
	retriesLeft := state.ExitCode != 0 && HasRetryLeft(c)
	if !deadline.IsZero() && (!finishedAt.Before(deadline) || (retriesLeft && !time.Now().Before(deadline))) {
		run.State, run.EndedUnixMs = wire.LocalRunFailed, finishedAt.UnixMilli()
		run.Detail = job.ReasonDeadlineExceeded + "; " + describeExit(state)
		return run, 0
	}
	if state.ExitCode == 0 {
		run.State, run.EndedUnixMs = wire.LocalRunSucceeded, finishedAt.UnixMilli()
		return run, 0
	}
	run.Detail = describeExit(state)
	if retriesLeft {
		// Either a user stopped it, or the engine is shutting down and will restart it when it is back.
		recheckDelay = engine.ShutdownWindow - time.Since(finishedAt)
		if recheckDelay > 0 {
			run.State = wire.LocalRunRetrying
			return run, recheckDelay
		}
	}
	run.State, run.EndedUnixMs = wire.LocalRunFailed, finishedAt.UnixMilli()
	return run, 0
}

// HasRetryLeft reports whether the run in a container is not in its last attempt.
func HasRetryLeft(c *container.InspectResponse) bool {
	policy := c.HostConfig.RestartPolicy
	return policy.IsOnFailure() && c.RestartCount < policy.MaximumRetryCount
}

// describeExit describes how an attempt ended, in the same words as SlimFaas uses for local processes.
func describeExit(state *container.State) string {
	const signalExitBase = 128
	code := state.ExitCode
	switch {
	case state.OOMKilled && code == signalExitBase+int(syscall.SIGKILL):
		return "killed for exceeding its memory limit (OOMKilled)"
	case code > signalExitBase && code < signalExitBase+32:
		return fmt.Sprintf("exit status %d (signal: %v)", code, syscall.Signal(code-signalExitBase))
	}
	return strings.TrimSuffix(fmt.Sprintf("exit status %d: %s", code, cmp.Or(state.Error, "")), ": ")
}
