// Package rest is a GOMAXPROCS tuner that saves CPU time while a program is at rest.
//
// It lowers GOMAXPROCS to 1 while the program is idle, and raises it for busy event loops.
//
// With GOMAXPROCS above 1, the Go runtime wakes a second thread whenever a goroutine becomes runnable. For
// the heartbeats of an idle program, that wakeup costs more than the work itself.
//
// Setting GOMAXPROCS in the environment turns this package off. RUNTIME_TUNING=false turns off both this
// package and the raw system calls of package socket (see settings.Runtime).
//
// The program counts as idle after five seconds without work. A request or a write to the queue's disk restores
// GOMAXPROCS before that work starts, and other work restores it within a second through its CPU usage.
//
// The price is that each change briefly stops the program, and that unannounced work may run on one CPU for up to a
// second. The gain depends on details of the Go scheduler, so measure it again after a Go upgrade.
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
	// idleChecksBeforeLowering is how many consecutive checks must find no activity before GOMAXPROCS is
	// lowered.
	idleChecksBeforeLowering = 5
	// busyCPUTime is the CPU time per check above which the program counts as active, even without a call to
	// MarkActive.
	busyCPUTime = checkInterval / 20
)

// processGovernor is the only governor outside tests, because GOMAXPROCS is process-wide.
var processGovernor = governor{lowerProcs: func() { runtime.GOMAXPROCS(1) }, restoreProcs: restoreProcs}

// restoreProcs resets GOMAXPROCS to the runtime's default, or to minProcs if that is higher.
func restoreProcs(minProcs int) {
	runtime.SetDefaultGOMAXPROCS()
	if runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}

// MarkActive records that work is starting. If GOMAXPROCS was lowered, it is restored before MarkActive
// returns. In a busy program, MarkActive only reads a flag. It is safe for concurrent use.
func MarkActive() { processGovernor.markActive() }

// EnsureProcs keeps GOMAXPROCS at procs or more while the program is active, even on a machine with fewer
// CPUs. It has no effect unless Start was called. It is safe for concurrent use.
func EnsureProcs(procs int) { processGovernor.ensureProcs(procs) }

// Start manages GOMAXPROCS until stop is called. It does nothing if GOMAXPROCS is set in the environment.
func Start() (stop func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	processGovernor.reset(true)
	var monitorGoroutine sync.WaitGroup
	monitorGoroutine.Go(func() { processGovernor.monitor(ctx, processCPUTime) })
	return func() {
		cancel()
		monitorGoroutine.Wait()
		processGovernor.reset(false)
	}
}

// A governor tracks whether the program is idle, and changes GOMAXPROCS accordingly.
type governor struct {
	lowerProcs         func()             // sets GOMAXPROCS to 1
	restoreProcs       func(minProcs int) // undoes lowerProcs
	inactiveSinceCheck atomic.Bool        // set by each check, cleared by activity

	mu             sync.Mutex // guards the fields below, and serializes lowerProcs and restoreProcs
	idleCheckCount int        // consecutive checks without activity, up to idleChecksBeforeLowering
	minProcs       int        // minimum GOMAXPROCS while active
	isStarted      bool       // true between Start and its stop; otherwise ensureProcs does nothing
}

// reset records whether the governor is started, and forgets the minimum that ensureProcs has set.
func (g *governor) reset(isStarted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isStarted = isStarted
	g.minProcs = 0
}

func (g *governor) ensureProcs(procs int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isStarted || procs <= g.minProcs {
		return
	}
	g.minProcs = procs
	if g.idleCheckCount < idleChecksBeforeLowering {
		g.restoreProcs(g.minProcs)
	}
}

func (g *governor) markActive() {
	if g.inactiveSinceCheck.Load() {
		g.leaveIdle()
	}
}

// leaveIdle resets the count of idle checks, and restores GOMAXPROCS if it was lowered.
func (g *governor) leaveIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.idleCheckCount == idleChecksBeforeLowering {
		g.restoreProcs(g.minProcs)
	}
	g.idleCheckCount = 0
	g.inactiveSinceCheck.Store(false)
}

// monitor checks for activity until ctx is done. cpuTime returns the program's total CPU time so far.
func (g *governor) monitor(ctx context.Context, cpuTime func() time.Duration) {
	defer g.leaveIdle()
	tick := notify.NewTicker(checkInterval)
	defer tick.Stop()
	for previousCPUTime := cpuTime(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		currentCPUTime := cpuTime()
		if currentCPUTime-previousCPUTime > busyCPUTime {
			g.leaveIdle()
		}
		previousCPUTime = currentCPUTime
		g.checkIdle()
	}
}

// checkIdle counts an idle check if there was no activity, and lowers GOMAXPROCS when the count reaches
// idleChecksBeforeLowering.
func (g *governor) checkIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.inactiveSinceCheck.Swap(true) || g.idleCheckCount == idleChecksBeforeLowering {
		return
	}
	g.idleCheckCount++
	if g.idleCheckCount == idleChecksBeforeLowering {
		g.lowerProcs()
	}
}
