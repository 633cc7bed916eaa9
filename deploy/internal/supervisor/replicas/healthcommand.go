package replicas

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// usesHealthCommand reports whether the next check runs the manifest's health.command. Starting a process is
// expensive, so a ready replica gets the command only as often as the default path, and a port check in between.
func (m *monitor) usesHealthCommand(now time.Time) bool {
	h := m.health
	return len(m.workload.fn.HealthCommand) > 0 &&
		(!h.ready || h.consecutiveFailures > 0 || now.Sub(h.lastCommandAt) >= defaultPathProbeInterval)
}

// newCommandProbe returns a function that runs health.command once for the replica that listens on port.
func (m *monitor) newCommandProbe(now time.Time, port int) func(context.Context) error {
	m.health.lastCommandAt = now
	fn := m.workload.fn
	fn.Command = fn.HealthCommand
	// A running replica is not to fail its check because the env file has gone, so the earlier values do.
	spec, _ := m.fleet.processSpec(fn, m.replica, port)
	if m.listeners != nil { // the directory is named after the port in $PORT, which the process may have ignored
		spec.Dir = manifest.Expand(fn.Dir, m.portSelector.envPort, m.replica.index)
	}
	// The process belongs to no function, so that it is not reported to the user when it is killed.
	spec.Name = "health-" + spec.Name
	spec.Checks = spec.Owner
	spec.Owner = ""
	spec.GracePeriod = 0
	spec.ExpectedPort = 0
	spec.OpenStdin = false
	spec.NoLog = true
	timeout := m.health.check.Timeout
	return func(ctx context.Context) error {
		return runHealthCommand(ctx, m.fleet.opts.ProcessManager, spec, timeout)
	}
}

// runHealthCommand runs a command until it exits or ctx is done, and returns nil if its exit status is 0.
func runHealthCommand(ctx context.Context, manager *process.Manager, spec process.Spec, timeout time.Duration) error {
	p, err := manager.Start(spec)
	if err != nil {
		return fmt.Errorf("health.command cannot run: %w", err)
	}
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.Stop(ctx.Done())
		return fmt.Errorf("health.command did not finish within %s (health.timeoutSeconds)",
			userinput.FormatDuration(timeout))
	}
	if !p.Failed() {
		return nil
	}
	if line := printable.LastLine(string(p.WaitOutputTail()), maxReasonBytes); line != "" {
		return fmt.Errorf("health.command failed (%s): %s", p.ExitDescription(), line)
	}
	return fmt.Errorf("health.command failed (%s)", p.ExitDescription())
}
