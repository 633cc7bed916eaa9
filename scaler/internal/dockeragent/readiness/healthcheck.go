package readiness

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// Timing of health checks that are commands. The engine (Docker or Podman) runs the first check only after a
// full interval, so this process runs the command itself as soon as the container starts. Each check spawns a
// process, so checks become rarer over time: the delay between two is a tenth of the time elapsed so far.
// Readiness is thus noticed at most 10 % late.
const (
	minCheckInterval    = 50 * time.Millisecond
	elapsedToDelayRatio = 10
	defaultCheckTimeout = 30 * time.Second // the engine's default
	checkKillTimeout    = 5 * time.Second
	maxConcurrentChecks = 8 // across all containers
)

// healthCheckCommand is a health check that must be executed inside the container.
type healthCheckCommand struct {
	argv    []string
	timeout time.Duration
}

// healthCheckCommandOf returns a container's health check as the engine would run it. argv is empty if there is
// none.
func healthCheckCommandOf(c *container.Config) (check healthCheckCommand) {
	if c.Healthcheck == nil || len(c.Healthcheck.Test) < 2 {
		return check
	}
	check.timeout = cmp.Or(c.Healthcheck.Timeout, defaultCheckTimeout)
	switch args := c.Healthcheck.Test[1:]; c.Healthcheck.Test[0] {
	case "CMD":
		check.argv = args
	case "CMD-SHELL":
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		check.argv = slices.Concat(shell, args)
	}
	return check
}

// nextCheckDelay returns the delay before the next check of a container that has been checked for elapsed so
// far. It never exceeds the engine's own interval.
func nextCheckDelay(elapsed, engineInterval time.Duration) time.Duration {
	return min(max(elapsed/elapsedToDelayRatio, minCheckInterval), engineInterval)
}

// checkUntilReady runs a starting container's health check until it passes. ctx is canceled if the engine
// reports the container's health first.
func (r *State) checkUntilReady(ctx context.Context, target *Target) {
	for startedAt := time.Now(); ; {
		select {
		case r.monitor.healthCheckSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		lastLine, err := runHealthCheck(ctx, r.monitor.engine, target.ID, target.healthCommand)
		<-r.monitor.healthCheckSlots
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			r.markReady(ctx, target)
			return
		case target.fallbackProbe != nil && target.Address != "" && cannotRun(err):
			r.monitor.log.Info("cannot run the health check, requesting its URL instead", "container", target.Name, "err", err)
			r.probeUntilReady(ctx, target)
			return
		case errors.Is(err, errCheckUnkillable), errdefs.IsPermissionDenied(err), errdefs.IsUnauthorized(err),
			errdefs.IsNotFound(err), errdefs.IsNotImplemented(err):
			r.monitor.log.Info("cannot run the health check early, waiting for the engine to run it",
				"container", target.Name, "err", err)
			return
		case errors.Is(err, errCheckFailed) && time.Since(startedAt) > notReadyReportDelay:
			r.reportNotReady(ctx, unhealthyCondition("its health check fails: "+cmp.Or(lastLine, err.Error())))
		}
		if !notify.Sleep(ctx, nextCheckDelay(time.Since(startedAt), target.healthInterval)) {
			return
		}
	}
}

// errCheckFailed means that a check ran and failed. errCheckUnkillable means that it hangs and cannot be
// killed, in which case no further check is started.
var (
	errCheckFailed     = errors.New("the check failed")
	errCheckUnkillable = errors.New("the check hangs, and there is no /bin/sh to kill it with")
	errCheckMissing    = fmt.Errorf("%w: its program cannot be executed", errCheckFailed)
)

// cannotRun reports whether an error of runHealthCheck says nothing about the application. A conflict means that the
// container has just stopped.
func cannotRun(err error) bool {
	return errors.Is(err, errCheckMissing) || (!errors.Is(err, errCheckFailed) && !errdefs.IsConflict(err))
}

// checkMarkerEnv is the environment variable whose random value identifies the processes of one check.
const checkMarkerEnv = "SLIMFAAS_CHECK"

// runHealthCheck runs a container's health check once, as the engine does. lastLine is the last line of a
// failed check's output.
func runHealthCheck(
	ctx context.Context, e *engine.Client, id string, check healthCheckCommand,
) (lastLine string, err error) {
	ctx, cancel := context.WithTimeout(ctx, check.timeout)
	defer cancel()
	markerEnvVar := checkMarkerEnv + "=" + rand.Text()
	output, exitCode, err := e.ExecCommand(ctx, id, client.ExecCreateOptions{Cmd: check.argv, Env: []string{markerEnvVar}})
	switch {
	case ctx.Err() != nil && !killCheckProcesses(ctx, e, id, markerEnvVar):
		return "", errCheckUnkillable
	case ctx.Err() != nil:
		return "", fmt.Errorf("%w: it took longer than %v", errCheckFailed, check.timeout)
	case err != nil:
		return "", err
	case exitCode == 126, exitCode == 127: // of engines and shells
		return printable.LastLine(output, maxHealthOutputBytes), errCheckMissing
	case exitCode != 0:
		return printable.LastLine(output, maxHealthOutputBytes), fmt.Errorf("%w: exit status %d", errCheckFailed, exitCode)
	}
	return "", nil
}

// killCheckProcesses kills the processes that have markerEnvVar in their environment, and reports whether it
// succeeded. The engine has no API for this, so it runs a script of shell builtins in the container. Without
// a shell, the check runs until it exits or the container stops.
func killCheckProcesses(ctx context.Context, e *engine.Client, id, markerEnvVar string) (ok bool) {
	const script = `for p in /proc/[0-9]*; do
  while IFS= read -r line || [ -n "$line" ]; do
    case $line in *"$0"*) kill -9 "${p#/proc/}";; esac
  done <"$p/environ"
done 2>/dev/null
exit 0`
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkKillTimeout)
	defer cancel()
	_, exitCode, err := e.ExecCommand(ctx, id, client.ExecCreateOptions{
		Cmd: []string{"/bin/sh", "-c", script, markerEnvVar},
	})
	return err == nil && exitCode == 0
}

// IsHealthCheck reports whether command is the container's health check, or the script of killCheckProcesses.
func IsHealthCheck(config *container.Config, command string) bool {
	if strings.Contains(command, checkMarkerEnv+"=") {
		return true
	}
	argv := healthCheckCommandOf(config).argv
	return strings.TrimSpace(command) == strings.TrimSpace(strings.Join(argv, " "))
}
