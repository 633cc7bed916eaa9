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

func (g *governor) setEnabled(enabled bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.enabled, g.minProcs = enabled, 0
}

func (g *governor) ensureProcs(procs int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.enabled || procs <= g.minProcs {
		return
	}
	g.minProcs = procs
	if g.idleStreak < idleChecks {
		g.restoreProcs(g.minProcs)
	}
}

func (g *governor) markActive() {
	if g.idle.Load() {
		g.leaveIdle()
	}
}

// leaveIdle resets the idle streak, and restores GOMAXPROCS if it was lowered.
func (g *governor) leaveIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.idleStreak == idleChecks {
		g.restoreProcs(g.minProcs)
	}
	g.idleStreak = 0
	g.idle.Store(false)
}

// monitor checks for activity until ctx is done. cpuTime returns the program's total CPU time so far.
func (g *governor) monitor(ctx context.Context, cpuTime func() time.Duration) {
	defer g.leaveIdle()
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
			g.leaveIdle()
		}
		before = now
		g.checkIdle()
	}
}

// checkIdle extends the idle streak if there was no activity, and lowers GOMAXPROCS when it reaches
// idleChecks.
func (g *governor) checkIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.idle.Swap(true) || g.idleStreak == idleChecks {
		return
	}
	g.idleStreak++
	if g.idleStreak == idleChecks {
		g.reduceProcs()
	}
}
