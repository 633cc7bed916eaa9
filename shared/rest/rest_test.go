package rest

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakeProgram wraps a governor, which lowers GOMAXPROCS while a program is idle. The test controls its CPU
// time, and changes of GOMAXPROCS are only recorded.
type fakeProgram struct {
	governor
	t            *testing.T
	cpuTime      atomic.Int64 // nanoseconds
	procsLowered atomic.Bool
	stop         context.CancelFunc
}

func startFakeProgram(t *testing.T) *fakeProgram {
	p := &fakeProgram{t: t}
	setLowered := func(reduced bool) func() {
		return func() {
			if p.procsLowered.Swap(reduced) == reduced {
				t.Errorf("redundant change of GOMAXPROCS: reduced was already %v", reduced)
			}
		}
	}
	p.lowerProcs, p.restoreProcs = setLowered(true), func(int) { setLowered(false)() }
	ctx, stop := context.WithCancel(t.Context())
	p.stop = stop
	go p.monitor(ctx, func() time.Duration { return time.Duration(p.cpuTime.Load()) })
	synctest.Wait()
	return p
}

// expectLoweredAfterChecks waits for the given number of idle checks, and then verifies that GOMAXPROCS is
// lowered if wantLowered is true, and not lowered otherwise.
func (p *fakeProgram) expectLoweredAfterChecks(checks time.Duration, description string, wantLowered bool) {
	p.t.Helper()
	<-time.After(checks * checkInterval)
	synctest.Wait()
	if got := p.procsLowered.Load(); got != wantLowered {
		p.t.Errorf("%s: reduced %v, want %v", description, got, wantLowered)
	}
}

func TestMarkActiveRestoresProcsImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := startFakeProgram(t)
		p.expectLoweredAfterChecks(idleChecksBeforeLowering, "startup counts as activity", false)
		p.expectLoweredAfterChecks(1, "no work", true)
		p.expectLoweredAfterChecks(100, "still no work", true)
		for range 3 {
			p.markActive()
			p.expectLoweredAfterChecks(0, "work has begun", false)
			p.expectLoweredAfterChecks(idleChecksBeforeLowering, "work comes now and then", false)
		}
		p.expectLoweredAfterChecks(1, "the work is over", true)
		p.stop()
		p.expectLoweredAfterChecks(0, "the program ends", false)
	})
}

func TestCPUUseRestoresProcsAtNextCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := startFakeProgram(t)
		p.expectLoweredAfterChecks(idleChecksBeforeLowering+1, "no work", true)
		p.cpuTime.Add(int64(busyCPUTime))
		p.expectLoweredAfterChecks(1, "little time was used", true)
		for range 2 * idleChecksBeforeLowering {
			p.cpuTime.Add(int64(busyCPUTime + 1))
			p.expectLoweredAfterChecks(1, "much time was used", false)
		}
		p.expectLoweredAfterChecks(idleChecksBeforeLowering, "the work is over", true)
	})
}

func TestIdleProgramLowersProcsUnlessGOMAXPROCSIsSet(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	defaultProcs := runtime.GOMAXPROCS(0)
	for envValue, wantIdleProcs := range map[string]int{"": 1, "7": defaultProcs} {
		t.Setenv("GOMAXPROCS", envValue)
		synctest.Test(t, func(t *testing.T) {
			defer Start()()
			for range 100 { // the CPU time is real, so some checks may find the process busy
				<-time.After(checkInterval)
				synctest.Wait()
				if runtime.GOMAXPROCS(0) == 1 {
					break
				}
			}
			if got := runtime.GOMAXPROCS(0); got != wantIdleProcs {
				t.Errorf("GOMAXPROCS=%s: %d processors without work, want %d", envValue, got, wantIdleProcs)
			}
			MarkActive()
			if got := runtime.GOMAXPROCS(0); got != defaultProcs {
				t.Errorf("GOMAXPROCS=%s: %d processors at work, want %d", envValue, got, defaultProcs)
			}
		})
	}
}

func TestEnsureProcsAppliesUnlessGOMAXPROCSIsSet(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	defer runtime.SetDefaultGOMAXPROCS()
	defaultProcs := runtime.GOMAXPROCS(0)
	for _, c := range []struct {
		envGOMAXPROCS             string
		requestedProcs, wantProcs int
	}{{"7", defaultProcs + 1, defaultProcs}, {"", 1, defaultProcs}, {"", defaultProcs + 1, defaultProcs + 1}} {
		t.Setenv("GOMAXPROCS", c.envGOMAXPROCS)
		stop := Start()
		EnsureProcs(c.requestedProcs)
		procsAtStart := runtime.GOMAXPROCS(0)
		for range idleChecksBeforeLowering + 1 {
			if c.envGOMAXPROCS == "" {
				processGovernor.checkIdle()
			}
		}
		MarkActive()
		if procsAfterIdle := runtime.GOMAXPROCS(0); procsAtStart != c.wantProcs || procsAfterIdle != c.wantProcs {
			t.Errorf("%+v: GOMAXPROCS is %d, and %d after an idle period", c, procsAtStart, procsAfterIdle)
		}
		stop()
	}
}
