// Package rest lowers GOMAXPROCS to 1 while a program is idle, and raises it for busy event loops.
//
// With GOMAXPROCS above 1, the Go runtime wakes a second thread whenever a goroutine becomes runnable. For
// the heartbeats of an idle program, that wakeup costs more than the work itself.
//
// Setting GOMAXPROCS in the environment turns this package off. RUNTIME_TUNING=false turns off both this
// package and package socket (see settings.Runtime).
package rest

import (
	"context"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// checkInterval is how often the program's CPU time is read.
	checkInterval = time.Second
	// idleChecks is how many consecutive checks must find no activity before GOMAXPROCS is lowered.
	idleChecks = 5
	// busyCPUTime is the CPU time per check above which the program counts as active, even without a call to
	// MarkActive.
	busyCPUTime = checkInterval / 20
)

// process is the only governor outside tests, because GOMAXPROCS is process-wide.
var process = governor{reduceProcs: func() { runtime.GOMAXPROCS(1) }, restoreProcs: restoreProcs}

// restoreProcs resets GOMAXPROCS to the runtime's default, or to minProcs if that is higher.
func restoreProcs(minProcs int) {
	runtime.SetDefaultGOMAXPROCS()
	if runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}

// MarkActive records that work is starting. If GOMAXPROCS was lowered, it is restored before MarkActive
// returns. In a busy program, MarkActive only reads a flag. It is safe for concurrent use.
func MarkActive() { process.markActive() }

// EnsureProcs keeps GOMAXPROCS at procs or more while the program is active, even on a machine with fewer
// CPUs. It has no effect unless Start was called. It is safe for concurrent use.
func EnsureProcs(procs int) { process.ensureProcs(procs) }

// Start manages GOMAXPROCS until stop is called. It does nothing if GOMAXPROCS is set in the environment.
func Start() (stop func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	process.setEnabled(true)
	var monitoring sync.WaitGroup
	monitoring.Go(func() { process.monitor(ctx, processCPUTime) })
	return func() {
		cancel()
		monitoring.Wait()
		process.setEnabled(false)
	}
}

// A governor tracks whether the program is idle, and changes GOMAXPROCS accordingly.
type governor struct {
	reduceProcs  func()             // sets GOMAXPROCS to 1
	restoreProcs func(minProcs int) // undoes reduceProcs
	idle         atomic.Bool        // no activity since the last check

	mu         sync.Mutex // guards the fields below, and serializes reduceProcs and restoreProcs
	idleStreak int        // consecutive checks without activity; at idleChecks, GOMAXPROCS is 1
	minProcs   int        // minimum GOMAXPROCS while active
	enabled    bool       // GOMAXPROCS may be changed
}

func (s *governor) setEnabled(enabled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enabled, s.minProcs = enabled, 0
}

func (s *governor) ensureProcs(procs int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.enabled || procs <= s.minProcs {
		return
	}
	s.minProcs = procs
	if s.idleStreak < idleChecks {
		s.restoreProcs(s.minProcs)
	}
}

func (s *governor) markActive() {
	if s.idle.Load() {
		s.leaveIdle()
	}
}

// leaveIdle resets the idle streak, and restores GOMAXPROCS if it was lowered.
func (s *governor) leaveIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idleStreak == idleChecks {
		s.restoreProcs(s.minProcs)
	}
	s.idleStreak = 0
	s.idle.Store(false)
}

// monitor checks for activity until ctx is done. cpuTime returns the program's total CPU time so far.
func (s *governor) monitor(ctx context.Context, cpuTime func() time.Duration) {
	defer s.leaveIdle()
	tick := notify.NewTicker(checkInterval)
	defer tick.Stop()
	for before := cpuTime(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now := cpuTime()
		if now-before > busyCPUTime {
			s.leaveIdle()
		}
		before = now
		s.checkIdle()
	}
}

// checkIdle extends the idle streak if there was no activity, and lowers GOMAXPROCS when it reaches
// idleChecks.
func (s *governor) checkIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.idle.Swap(true) || s.idleStreak == idleChecks {
		return
	}
	s.idleStreak++
	if s.idleStreak == idleChecks {
		s.reduceProcs()
	}
}
