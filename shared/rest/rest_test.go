package rest

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakeProgram is a governor whose CPU time the test controls, and which only records changes of GOMAXPROCS.
type fakeProgram struct {
	governor
	t       *testing.T
	cpuTime atomic.Int64
	reduced atomic.Bool
	stop    context.CancelFunc
}

func startFakeProgram(t *testing.T) *fakeProgram {
	w := &fakeProgram{t: t}
	setReduced := func(to bool) func() {
		return func() {
			if w.reduced.Swap(to) == to {
				t.Errorf("redundant change of GOMAXPROCS: reduced was already %v", to)
			}
		}
	}
	w.reduceProcs, w.restoreProcs = setReduced(true), func(int) { setReduced(false)() }
	ctx, end := context.WithCancel(t.Context())
	w.stop = end
	go w.monitor(ctx, func() time.Duration { return time.Duration(w.cpuTime.Load()) })
	synctest.Wait()
	return w
}

// expectAfter waits for the given number of checks, and then verifies whether GOMAXPROCS is reduced.
func (p *fakeProgram) expectAfter(checks time.Duration, description string, wantReduced bool) {
	p.t.Helper()
	<-time.After(checks * checkInterval)
	synctest.Wait()
	if got := p.reduced.Load(); got != wantReduced {
		p.t.Errorf("%s: reduced %v, want %v", description, got, wantReduced)
	}
}

func TestMarkActiveRestoresProcsImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := startFakeProgram(t)
		w.expectAfter(idleChecksToReduce, "startup counts as activity", false)
		w.expectAfter(1, "no work", true)
		w.expectAfter(100, "still no work", true)
		for range 3 {
			w.markActive()
			w.expectAfter(0, "work has begun", false)
			w.expectAfter(idleChecksToReduce, "work comes now and then", false)
		}
		w.expectAfter(1, "the work is over", true)
		w.stop()
		w.expectAfter(0, "the program ends", false)
	})
}

func TestCPUUseRestoresProcsAtNextCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := startFakeProgram(t)
		w.expectAfter(idleChecksToReduce+1, "no work", true)
		w.cpuTime.Add(int64(busyCPUTime))
		w.expectAfter(1, "little time was used", true)
		for range 2 * idleChecksToReduce {
			w.cpuTime.Add(int64(busyCPUTime + 1))
			w.expectAfter(1, "much time was used", false)
		}
		w.expectAfter(idleChecksToReduce, "the work is over", true)
	})
}

func TestIdleProgramLowersProcsUnlessGOMAXPROCSIsSet(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	for setting, idle := range map[string]int{"": 1, "7": all} {
		t.Setenv("GOMAXPROCS", setting)
		synctest.Test(t, func(t *testing.T) {
			defer Start()()
			for range 100 { // the CPU time is real, so some checks may find the process busy
				<-time.After(checkInterval)
				synctest.Wait()
				if runtime.GOMAXPROCS(0) == 1 {
					break
				}
			}
			if got := runtime.GOMAXPROCS(0); got != idle {
				t.Errorf("GOMAXPROCS=%s: %d processors without work, want %d", setting, got, idle)
			}
			MarkActive()
			if got := runtime.GOMAXPROCS(0); got != all {
				t.Errorf("GOMAXPROCS=%s: %d processors at work, want %d", setting, got, all)
			}
		})
	}
}

func TestEnsureProcsAppliesUnlessGOMAXPROCSIsSet(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	defer runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	for _, c := range []struct {
		setting    string
		need, want int
	}{{"7", all + 1, all}, {"", 1, all}, {"", all + 1, all + 1}} {
		t.Setenv("GOMAXPROCS", c.setting)
		end := Start()
		EnsureProcs(c.need)
		first := runtime.GOMAXPROCS(0)
		for range idleChecksToReduce + 1 {
			if c.setting == "" {
				processGovernor.checkIdle()
			}
		}
		MarkActive()
		if again := runtime.GOMAXPROCS(0); first != c.want || again != c.want {
			t.Errorf("%+v: GOMAXPROCS is %d, and %d after an idle period", c, first, again)
		}
		end()
	}
}
