package supervisor

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A process that exits is restarted after a delay that doubles from minRestartDelay to maxRestartDelay. The
// delay is reset if the process ran for backoffResetUptime.
const (
	minRestartDelay    = 50 * time.Millisecond
	maxRestartDelay    = 800 * time.Millisecond
	backoffResetUptime = 10 * time.Second
	// maxErrorLineBytes limits the last line of output that is quoted when a process fails.
	maxErrorLineBytes = 2_000
	// maxRecoveryUptime is the longest that a helper process must run until its last crash is no longer reported.
	maxRecoveryUptime = 5 * time.Minute
)

// restarter keeps one process running: one of SlimFaas' own programs (edge, queue or scaler), or an entry
// under "processes" in the user's manifest.
type restarter struct {
	name             string
	buildSpec        func() process.Spec // called for each start
	policy           manifest.RestartPolicy
	restartRequested notify.Signal // restarts the process now, unless it has exited and the policy forbids a restart
	startRequested   notify.Signal // like restartRequested, whatever the policy
	drainRequested   notify.Signal // sends SIGUSR1 to the process, which must be an edge

	processManager *process.Manager
	// publishStatus is called after each start and each exit, to report whether the process is alive.
	publishStatus func(wire.LocalComponent)
	forceStopCh   <-chan struct{} // closed to kill a stopping process without waiting for its grace period
	log           *slog.Logger

	// onFailure is called when the process exits by itself with an error status, with its last line of
	// output. It may be nil.
	onFailure func(process, exitDescription, lastLine string)

	// onExit is called when the process has exited by itself, with the number of exits in quick succession and
	// whether it will be started again. It may be nil.
	onExit func(reason string, exitCount int, willRestart bool)

	// A helper is one of the user's processes. Its failure, the reason for its last crash, is published until it has
	// run for recoveryUptime. Only run uses those two.
	isHelper       bool
	failure        string
	recoveryUptime time.Duration

	envFile string // of a helper; empty if it has none
	warning string // why envFile could not be read at the last start; only run uses it

	port          int // the port of a helper's manifest entry; 0 if none
	allocatedPort int // allocated from the port range, and released afterwards; 0 if none

	running atomic.Pointer[process.Process] // nil between two runs

	stopCh chan struct{}  // closed by shutdown
	runWG  sync.WaitGroup // waits for run
}

// shutdown stops the process permanently and waits for it.
func (r *restarter) shutdown() {
	close(r.stopCh)
	r.runWG.Wait()
}

func (r *restarter) run() {
	defer r.publishStatus(wire.LocalComponent{Name: r.name, Removed: r.isHelper})
	delay, exitCount := minRestartDelay, 0
	for {
		startedAt := time.Now()
		reason, failed, stopped := r.runOnce(exitCount)
		if stopped || time.Since(startedAt) > backoffResetUptime {
			delay = minRestartDelay
			exitCount = 0
		}
		if !stopped {
			exitCount++
			willRestart := r.policy == manifest.RestartAlways || (r.policy == manifest.RestartOnFailure && failed)
			r.log.Warn("process exited", "process", r.name, "reason", reason, "again", willRestart)
			r.failure = ""
			if r.isHelper && (failed || exitCount >= maxReportedExits) {
				r.failure = reason
				r.recoveryUptime = min(max(2*time.Since(startedAt), backoffResetUptime), maxRecoveryUptime)
			}
			r.publishStatus(wire.LocalComponent{Name: r.name, Failure: r.failure, Warning: r.warning})
			if r.onExit != nil {
				r.onExit(reason, exitCount, willRestart)
			}
			if r.awaitNextStart(willRestart, delay) {
				exitCount = 0
			}
			delay = min(2*delay, maxRestartDelay)
		}
		select {
		case <-r.stopCh:
			return
		default:
		}
	}
}

// awaitNextStart waits after an exit until the process is to start again, or until shutdown. It reports whether the
// start was requested.
func (r *restarter) awaitNextStart(willRestart bool, delay time.Duration) bool {
	var restartRequested notify.Signal
	var delayEnded <-chan time.Time
	if willRestart {
		restartRequested = r.restartRequested
		delayEnded = time.After(delay)
	}
	select {
	case <-r.stopCh:
		return false
	case <-delayEnded:
		return false
	case <-restartRequested:
	case <-r.startRequested:
	}
	return true
}

// runOnce runs the process until it exits, or until it is stopped by shutdown or for a restart, which sets
// stopped. Otherwise reason describes the exit, and failed is set if the process could not start or did not
// exit with status 0. exitCount is the number of exits in quick succession so far.
func (r *restarter) runOnce(exitCount int) (reason string, failed, stopped bool) {
	select {
	case <-r.restartRequested: // discard a pending restart request, which this start satisfies
	default:
	}
	r.warning = manifest.UnreadableEnvFileWarning(r.envFile)
	p, err := r.processManager.Start(r.buildSpec())
	if err != nil {
		return err.Error(), true, false
	}
	r.running.Store(p)
	defer r.running.Store(nil)
	if !r.awaitExit(p) {
		p.Stop(r.forceStopCh)
		r.failure = ""
		r.publishStatus(wire.LocalComponent{Name: r.name})
		return "", false, true
	}
	// An exit code of 128 or more means that a signal killed the process.
	if r.onFailure != nil && p.Failed() && p.ExitCode() < 128 {
		r.onFailure(r.name, p.ExitDescription(), printable.LastLine(string(p.WaitOutputTail()), maxErrorLineBytes))
	}
	keepsExiting := r.policy == manifest.RestartAlways && exitCount+1 >= maxReportedExits
	if r.isHelper && (p.Failed() || p.LeftDescendants() || keepsExiting) {
		return p.ExplainExit(keepsExiting), p.Failed(), false
	}
	return p.ExitDescription(), p.Failed(), false
}

// awaitExit publishes that p is alive, and waits until it exits. It returns false if p is to be stopped.
func (r *restarter) awaitExit(p *process.Process) bool {
	var recovered <-chan time.Time
	if r.failure != "" {
		recovered = time.After(r.recoveryUptime)
	}
	for {
		r.publishStatus(wire.LocalComponent{Name: r.name, PID: p.PID, Alive: true, Failure: r.failure, Warning: r.warning})
		select {
		case <-recovered:
			r.failure = ""
		case <-r.drainRequested:
			p.Signal(syscall.SIGUSR1)
		case <-p.Done():
			return true
		case <-r.stopCh:
			return false
		case <-r.restartRequested:
			return false
		case <-r.startRequested:
			return false
		}
	}
}

// shutdownAll shuts down the restarters concurrently.
func shutdownAll(restarters []*restarter) {
	var wg sync.WaitGroup
	for _, r := range restarters {
		wg.Go(r.shutdown)
	}
	wg.Wait()
}
