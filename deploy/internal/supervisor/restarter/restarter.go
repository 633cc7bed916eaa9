// Package restarter keeps a process running: one of SlimFaas' own programs, or one of the user's helper processes.
package restarter

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A process that exits is restarted after a delay that doubles from minRestartDelay to maxRestartDelay. The
// delay is reset if the process ran for backoffResetUptime.
const (
	minRestartDelay    = 50 * time.Millisecond
	maxRestartDelay    = 800 * time.Millisecond
	backoffResetUptime = 10 * time.Second
	// MaxErrorLineBytes limits the last line of output that is quoted when a process fails.
	MaxErrorLineBytes = 2_000
	// maxRecoveryUptime is the longest that a helper process must run until its last crash is no longer reported.
	maxRecoveryUptime = 5 * time.Minute
)

// MaxReportedExits is the number of exits in quick succession after which further ones are no longer reported.
const MaxReportedExits = 3

// Starter holds what all processes of a stack share.
type Starter struct {
	ProcessManager *process.Manager
	// PublishStatus is called after each start and each exit, to report whether the process is alive.
	PublishStatus func(wire.LocalComponent)
	ForceStopCh   <-chan struct{} // closed to kill a stopping process without waiting for its grace period
	NoRestart     bool            // overrides Config.Policy
	Log           *slog.Logger
}

// Config describes one process: one of SlimFaas' own programs (edge, queue or scaler), or an entry under "processes"
// in the user's manifest.
type Config struct {
	Name      string
	BuildSpec func() (process.Spec, error) // called for each start, which an error fails
	Policy    manifest.RestartPolicy

	// OnFailure is called when the process exits by itself with an error status, with its last line of
	// output. It may be nil.
	OnFailure func(process, exitDescription, lastLine string)

	// OnExit is called when the process has exited by itself, or could not start. It may be nil.
	OnExit func(Exit)

	IsHelper bool // it is one of the user's processes
}

// Exit describes how one run of a process has ended.
type Exit struct {
	Reason      string
	Count       int  // the number of exits in quick succession
	WillRestart bool // whether it is started again
	// IsClean is set if it has exited with status 0, and nothing that it had started was stopped with it.
	IsClean bool

	failed bool // it could not start, or did not exit with status 0
}

// Restarter keeps one process running.
type Restarter struct {
	starter          Starter
	config           Config
	restartRequested notify.Signal
	startRequested   notify.Signal

	// A helper's failure, the reason for its last crash, is published until it has run for recoveryUptime. Only run
	// uses these two.
	failure        string
	recoveryUptime time.Duration

	running atomic.Pointer[process.Process] // nil between two runs

	stopCh chan struct{}  // closed by Shutdown
	runWG  sync.WaitGroup // waits for run
}

// Start starts a process, and keeps it running until Shutdown.
func (s Starter) Start(config Config) *Restarter {
	if s.NoRestart {
		config.Policy = manifest.RestartNever
	}
	r := &Restarter{
		starter:          s,
		config:           config,
		restartRequested: notify.NewSignal(),
		startRequested:   notify.NewSignal(),
		stopCh:           make(chan struct{}),
	}
	r.runWG.Go(r.run)
	return r
}

// Name returns Config.Name.
func (r *Restarter) Name() string { return r.config.Name }

// Running returns the current process, or nil between two runs.
func (r *Restarter) Running() *process.Process { return r.running.Load() }

// RequestRestart restarts the process now, unless it has exited and the policy forbids a restart.
func (r *Restarter) RequestRestart() { r.restartRequested.Send() }

// RequestStart is like RequestRestart, whatever the policy.
func (r *Restarter) RequestStart() { r.startRequested.Send() }

// Shutdown stops the process permanently and waits for it.
func (r *Restarter) Shutdown() {
	close(r.stopCh)
	r.runWG.Wait()
}

func (r *Restarter) run() {
	defer r.publish(wire.LocalComponent{Removed: r.config.IsHelper})
	exitCount := 0
	backoffStep := 0 // like exitCount, but awaitNextStart does not reset it
	for {
		startedAt := time.Now()
		exit, stopped := r.runOnce(exitCount)
		if stopped || time.Since(startedAt) > backoffResetUptime {
			backoffStep = 0
			exitCount = 0
		}
		if !stopped {
			exitCount++
			exit.Count = exitCount
			exit.WillRestart = r.config.Policy == manifest.RestartAlways ||
				(r.config.Policy == manifest.RestartOnFailure && exit.failed)
			r.starter.Log.Warn("process exited", "process", r.config.Name, "reason", exit.Reason, "again", exit.WillRestart)
			r.failure = ""
			isProblem := !exit.IsClean
			if exit.WillRestart {
				isProblem = exit.failed || exitCount >= MaxReportedExits
			}
			if r.config.IsHelper && isProblem {
				r.failure = exit.Reason
				r.recoveryUptime = min(max(2*time.Since(startedAt), backoffResetUptime), maxRecoveryUptime)
			}
			r.publish(wire.LocalComponent{Failure: r.failure})
			if r.config.OnExit != nil {
				r.config.OnExit(exit)
			}
			backoffStep++
			if r.awaitNextStart(exit.WillRestart, backoff.Delay(backoffStep, minRestartDelay, maxRestartDelay)) {
				exitCount = 0
			}
		}
		select {
		case <-r.stopCh:
			return
		default:
		}
	}
}

func (r *Restarter) publish(status wire.LocalComponent) {
	status.Name = r.config.Name
	r.starter.PublishStatus(status)
}

// awaitNextStart waits after an exit until the process is to start again, or until Shutdown. It reports whether the
// start was requested.
func (r *Restarter) awaitNextStart(willRestart bool, delay time.Duration) bool {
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

// runOnce runs the process until it exits, or until it is stopped by Shutdown or for a restart, which sets
// stopped. exitCount is the number of exits in quick succession so far.
func (r *Restarter) runOnce(exitCount int) (exit Exit, stopped bool) {
	select {
	case <-r.restartRequested: // discard a pending restart request, which this start satisfies
	default:
	}
	p, err := r.start()
	if err != nil {
		return Exit{
			Reason: err.Error(),
			failed: true,
		}, false
	}
	r.running.Store(p)
	defer r.running.Store(nil)
	if !r.awaitExit(p) {
		p.Stop(r.starter.ForceStopCh)
		r.failure = ""
		r.publish(wire.LocalComponent{})
		return Exit{}, true
	}
	// An exit code of 128 or more means that a signal killed the process.
	if r.config.OnFailure != nil && p.Failed() && p.ExitCode() < 128 {
		lastLine := printable.LastLine(string(p.WaitOutputTail()), MaxErrorLineBytes)
		r.config.OnFailure(r.config.Name, p.ExitDescription(), lastLine)
	}
	keepsExiting := r.config.Policy == manifest.RestartAlways && exitCount+1 >= MaxReportedExits
	exit = Exit{
		Reason:  p.ExitDescription(),
		IsClean: !p.Failed() && !p.LeftDescendants(),
		failed:  p.Failed(),
	}
	if r.config.IsHelper && (!exit.IsClean || keepsExiting) {
		exit.Reason = p.ExplainExit(keepsExiting)
	}
	return exit, false
}

func (r *Restarter) start() (*process.Process, error) {
	spec, err := r.config.BuildSpec()
	if err != nil {
		return nil, err
	}
	return r.starter.ProcessManager.Start(spec)
}

// awaitExit publishes that p is alive, and waits until it exits. It returns false if p is to be stopped.
func (r *Restarter) awaitExit(p *process.Process) bool {
	var recovered <-chan time.Time
	if r.failure != "" {
		recovered = time.After(r.recoveryUptime)
	}
	for {
		r.publish(wire.LocalComponent{PID: p.PID, Alive: true, Failure: r.failure})
		select {
		case <-recovered:
			r.failure = ""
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

// ShutdownAll shuts down the restarters concurrently.
func ShutdownAll(restarters []*Restarter) {
	var wg sync.WaitGroup
	for _, r := range restarters {
		wg.Go(r.Shutdown)
	}
	wg.Wait()
}
