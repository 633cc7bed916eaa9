package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// maxReasonBytes limits a line of output that is quoted in the reason why a replica is not ready.
const maxReasonBytes = 300

// runReplica runs one process after another for replica r of the function w, with a backoff after each crash,
// until the replica is asked to stop.
func (f *Fleet) runReplica(w *workload, r *replica) {
	defer f.removeReplica(w, r)
	crashCount := 0
	for {
		startedAt := time.Now()
		outcome := f.runProcess(w, r)
		if outcome.stopWasRequested {
			return
		}
		if outcome.conflict.port != 0 {
			if f.waitForFreePort(w, r, outcome.conflict) {
				return
			}
			continue
		}
		if f.opts.CrashHint != nil {
			if hint := f.opts.CrashHint(w.fn.Name); hint != "" {
				outcome.reason += "; " + hint
			}
		}
		var uptime time.Duration // stays zero if the process was never ready, so that the backoff is not reset
		if outcome.wasReady {
			uptime = time.Since(startedAt)
		}
		crashCount = crashloop.NextCrashCount(crashCount, uptime)
		restartDelay := crashloop.Delay(crashCount)
		detail := fmt.Sprintf("%s; crash %d, restarting in %v",
			outcome.reason, crashCount, userinput.FormatDuration(restartDelay))
		condition := function.Condition{Cause: outcome.cause, CrashCount: crashCount, Detail: detail, Failure: outcome.reason}
		if f.opts.NoRestart {
			condition = function.Condition{Cause: outcome.cause, Detail: outcome.reason + "; not restarted (--no-restart)"}
		}
		f.opts.Log.Warn("replica is down", "fn", w.fn.Name, "replica", r.name, "reason", condition.Detail)
		f.updateReplica(w, r, func(status *wire.LocalReplica) {
			*status = wire.LocalReplica{
				Name:     r.name,
				Instance: status.Instance,
				State:    wire.LocalBackoff,
			}
			status.SetCondition(condition)
		})
		timer := time.NewTimer(restartDelay)
		if f.opts.NoRestart {
			timer.Stop()
		}
		select {
		case <-r.stopCh:
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// processOutcome describes how one process of a replica ended.
type processOutcome struct {
	// reason tells the user why the process exited or could not start.
	reason           string
	cause            function.Cause
	wasReady         bool
	stopWasRequested bool
	// conflict is set, with a nonzero port, if the function needs a port that another process holds.
	conflict portConflict
}

// runProcess starts one process and monitors it until it has exited.
func (f *Fleet) runProcess(w *workload, r *replica) processOutcome {
	select {
	case <-r.stopCh:
		return processOutcome{stopWasRequested: true}
	default:
	}
	if conflict := f.conflictWithOtherReplica(w); conflict.port != 0 {
		return processOutcome{conflict: conflict}
	}
	port, err := f.opts.Ports.Allocate()
	if err != nil {
		return processOutcome{reason: err.Error(), cause: function.CauseCannotRun}
	}
	defer f.opts.Ports.Release(port)
	// listeners finds the sockets on which the process listens. It is usable even after an error.
	listeners, err := newListenerTracker()
	if err != nil {
		f.opts.Log.Warn("cannot list listening sockets; assuming the function uses PORT", "fn", w.fn.Name, "err", err)
	}
	f.updateEnvFileWarning(w)
	spec, err := f.processSpec(w.fn, r, port)
	if err != nil {
		return processOutcome{reason: err.Error(), cause: function.CauseCannotRun}
	}
	p, err := f.opts.ProcessManager.Start(spec)
	if err != nil {
		return processOutcome{reason: err.Error(), cause: function.CauseCannotRun}
	}
	listeners.process = p
	// The instance ID distinguishes successive processes of the same replica. Edges read the PID from it.
	instance := f.newInstanceID(p.PID)
	f.recordStart(r, p, wire.LocalReplica{Name: r.name, Instance: instance, PID: p.PID, State: wire.LocalStarting})
	m := f.newMonitor(w, r, p.StartedAt)
	m.listeners, m.processDone = listeners, p.Done()
	m.portSelector = portSelector{
		envPort:         port,
		annotationPort:  w.fn.Spec.Port,
		portAtLastStart: f.opts.DiscoveryCache.get(&w.fn).HardcodedPort,
		healthPort:      m.health.check.Port,
		noHTTPProbe:     m.health.check.None || (m.health.check.Path == "" && !m.health.usesDefaultPath),
	}
	switch m.run() {
	case stopRequested:
		f.waitForConnectionsToClose(m.port, r.drainTimeout)
		f.stopProcess(w.fn, r, p, m.shutdownURL())
		return processOutcome{wasReady: m.health.wasEverReady, stopWasRequested: true}
	case readyTimedOut:
		p.Stop(f.opts.ForceStopCh)
		reason := timeoutReason(m.health.check.StartupTimeout, m.health.wasEverReady, m.lastProblem)
		if m.health.wasEverReady {
			return processOutcome{reason: reason, cause: function.CauseUnhealthy, wasReady: true}
		}
		return processOutcome{reason: reason, cause: function.CauseStartTimeout}
	case portConflicted:
		p.Stop(f.opts.ForceStopCh)
		return processOutcome{conflict: m.conflict}
	}
	// The process exited by itself. If it failed or never listened, its output may name a port that is taken.
	// detectConflict's last argument is true if it never listened and yet exited with status 0.
	output := p.WaitOutputTail()
	if p.Failed() || len(listeners.ownSocketIDs) == 0 {
		if conflict := f.detectConflict(&w.fn, output, !p.Failed()); conflict.port != 0 {
			f.rememberHardcodedPort(w, conflict)
			return processOutcome{conflict: conflict}
		}
	}
	return processOutcome{
		reason:   p.ExplainExit(!m.health.wasEverReady),
		cause:    function.CauseOfExit(p.ExitCode(), false),
		wasReady: m.health.wasEverReady,
	}
}

// timeoutReason explains why SlimFaas stopped a process that was not ready for too long.
func timeoutReason(timeout time.Duration, wasReady bool, lastProbeProblem string) string {
	reason := fmt.Sprintf("start timed out: not ready for %v", userinput.FormatDuration(timeout))
	if wasReady {
		reason = fmt.Sprintf("health check failed: not ready for %v", userinput.FormatDuration(timeout))
	}
	if lastProbeProblem != "" {
		reason += ": " + lastProbeProblem
	}
	return reason + "; to allow more time, set health.startupTimeoutSeconds in the manifest"
}

// recordStart stores a newly started process and its status in the replica. It does not notify the clients
// that watch the fleet's state; they get the status with the next change of the function.
func (f *Fleet) recordStart(r *replica, p *process.Process, status wire.LocalReplica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r.status = status
	r.process = p
	r.includeInStatus = true
	if r.stopping {
		r.status.State = wire.LocalStopping
	}
}

// newMonitor returns a monitor, which probes one process and tracks its readiness. It uses the function's
// health check. If none is configured, it tries the default path, /health, or only a TCP connection if an
// earlier start showed that the path is absent.
func (f *Fleet) newMonitor(w *workload, r *replica, startedAt time.Time) *monitor {
	h := &healthState{
		check:                 w.fn.Health,
		usesDefaultPath:       w.fn.Guessed,
		skipFastStartupProbes: !w.fn.Spec.ProbeEarly,
		notReadySince:         startedAt,
	}
	if h.usesDefaultPath && w.fn.Spec.TCPOnly {
		h.check, h.usesDefaultPath = tcpCheck(h.check), false
	}
	if h.usesDefaultPath {
		switch f.opts.DiscoveryCache.get(&w.fn).HealthPathState {
		case healthPathAbsent:
			h.check, h.usesDefaultPath = tcpCheck(h.check), false
		case healthPathPresent:
			h.defaultPathWorkedBefore = true
			h.wasSlowBefore = f.opts.DiscoveryCache.get(&w.fn).IsSlow
		}
	}
	return &monitor{fleet: f, workload: w, replica: r, health: h}
}

// shutdownURL returns the URL of the shutdown hook, at the expected port if the process is not known to listen. It
// returns "" if there is no hook, or if the request would reach another program.
func (m *monitor) shutdownURL() string {
	host, port := m.host, m.port
	if port == 0 {
		host, port = loopback.String(), m.portSelector.expectedPort()
	}
	path := m.workload.fn.Shutdown.Path
	if path == "" || m.isPortTaken(port) {
		return ""
	}
	return "http://" + net.JoinHostPort(host, strconv.Itoa(port)) + path
}

// stopProcess calls the shutdown hook at hookURL, unless that is empty, and then stops the process.
func (f *Fleet) stopProcess(fn manifest.Function, r *replica, p *process.Process, hookURL string) {
	if hookURL != "" {
		// No parent context applies: the hook ends at its own timeout, or when ForceStopCh is closed.
		ctx, cancel := context.WithCancel(context.Background())
		var hook sync.WaitGroup
		hookDone := make(chan struct{})
		hook.Go(func() {
			defer close(hookDone)
			if err := postHook(ctx, hookURL, &fn); err != nil {
				f.opts.Log.Warn("shutdown hook failed", "replica", r.name, "err", err)
			}
		})
		select {
		case <-hookDone:
		case <-p.Done():
		case <-f.opts.ForceStopCh:
		}
		cancel()
		hook.Wait()
	}
	p.Stop(f.opts.ForceStopCh)
}

// monitorDebugReplica monitors the single replica of a function that runs elsewhere, at its debugUrl.
func (f *Fleet) monitorDebugReplica(w *workload, r *replica) {
	defer f.removeReplica(w, r)
	u, err := url.Parse(w.fn.DebugURL)
	if err != nil { // cannot happen: manifest validation has checked the URL
		f.opts.Log.Error("invalid debugUrl", "fn", w.fn.Name, "err", err)
		return
	}
	port, _ := strconv.Atoi(u.Port()) // manifest validation has checked the port
	f.updateReplica(w, r, func(status *wire.LocalReplica) {
		*status = wire.LocalReplica{
			Name:     r.name,
			Instance: "debug",
			Host:     u.Hostname(),
			Port:     port,
			State:    wire.LocalStarting,
		}
		if len(w.fn.HealthCommand) == 0 {
			status.ReadinessProbe = &w.fn.Health
		}
	})
	m := f.newMonitor(w, r, time.Now())
	m.host, m.port = u.Hostname(), port
	m.run()
}

// updateEnvFileWarning records whether w's env file can be read now. The replica's next state publishes it.
func (f *Fleet) updateEnvFileWarning(w *workload) {
	warning := manifest.UnreadableEnvFileWarning(w.fn.EnvironmentFile)
	f.mu.Lock()
	defer f.mu.Unlock()
	w.envFileWarning = warning
}

// processSpec returns the spec for a replica's process, with placeholders expanded and the environment
// merged. An error says why the replica must not start.
func (f *Fleet) processSpec(fn manifest.Function, r *replica, port int) (process.Spec, error) {
	if fn.Refusal != "" {
		return process.Spec{}, errors.New(fn.Refusal)
	}
	argv := make([]string, len(fn.Command))
	for i, word := range fn.Command {
		argv[i] = manifest.Expand(word, port, r.index)
	}
	portText := strconv.Itoa(port)
	inheritedEnv := f.opts.Environ
	if fn.Inherits != nil {
		inheritedEnv = fn.Inherits
	}
	edgeURL := f.edgeURLFor(fn)
	manifestEnv, warnings, err := fn.LoadEnvironment(slices.Concat(inheritedEnv, []string{
		"PORT=" + portText, "SLIMFAAS_URL=" + edgeURL,
	}))
	f.opts.ProcessManager.ReportNewWarnings(notice.FunctionOwner(fn.Name), warnings)
	env := mergeEnv(inheritedEnv,
		map[string]string{
			"ASPNETCORE_URLS": "http://" + net.JoinHostPort(loopback.String(), portText), "SLIMFAAS_URL": edgeURL,
		},
		expandPlaceholders(manifestEnv, port, r.index),
		map[string]string{
			"PORT": portText, "SLIMFAAS_PORT": portText, "SLIMFAAS_REPLICA_INDEX": strconv.Itoa(r.index),
			"SLIMFAAS_FUNCTION": fn.Name,
		},
	)
	return process.Spec{
		Name:                 r.name,
		Argv:                 argv,
		Dir:                  manifest.Expand(fn.Dir, port, r.index),
		Env:                  env,
		Owner:                notice.FunctionOwner(fn.Name),
		GracePeriod:          fn.Shutdown.Timeout,
		OpenStdin:            true,
		StopSignal:           unix.SignalNum(fn.Shutdown.Signal),
		OutputTailBytes:      process.ExplainedOutputBytes,
		Ports:                append(namedPorts(&fn), port),
		ExpectedPort:         cmp.Or(fn.Spec.Port, port),
		RestartsAfterSuccess: true,
	}, err
}

// namedPorts returns the ports of a replica that the function's configuration names, with 0 for each that is not set.
func namedPorts(fn *manifest.Function) []int {
	named := []int{fn.Spec.Port, fn.Health.Port}
	if fn.Spec.IdleCheck != nil {
		named = append(named, fn.Spec.IdleCheck.Port)
	}
	for _, p := range fn.Spec.Listen {
		named = append(named, p.ReplicaPort)
	}
	return named
}

// expandPlaceholders returns a copy of the variables in which the manifest's placeholders, such as {port},
// are replaced.
func expandPlaceholders(in map[string]string, port, replicaIndex int) map[string]string {
	out := make(map[string]string, len(in))
	for k, v := range in {
		out[k] = manifest.Expand(v, port, replicaIndex)
	}
	return out
}

// mergeEnv applies overrides to an environment. Each name appears once, because C libraries use the first
// occurrence. PYTHONUNBUFFERED defaults to 1, since Python would otherwise buffer its output and lose it when
// it is stopped.
func mergeEnv(base []string, overrides ...map[string]string) []string {
	all := map[string]string{"PYTHONUNBUFFERED": "1"}
	for _, line := range base {
		if name, value, ok := strings.Cut(line, "="); ok {
			all[name] = value
		}
	}
	for _, m := range overrides {
		maps.Copy(all, m)
	}
	return process.EnvList(all)
}
