package rest

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// watched is a program whose processor time the test sets.
type watched struct {
	state
	t       *testing.T
	used    atomic.Int64
	resting atomic.Bool
	end     context.CancelFunc
}

func newWatched(t *testing.T) *watched {
	w := &watched{t: t}
	turn := func(to bool) func() {
		return func() {
			if w.resting.Swap(to) == to {
				t.Errorf("the program was stopped for nothing: resting was %v already", to)
			}
		}
	}
	w.narrow, w.widen = turn(true), func(int) { turn(false)() }
	ctx, end := context.WithCancel(t.Context())
	w.end = end
	go w.watch(ctx, func() time.Duration { return time.Duration(w.used.Load()) })
	synctest.Wait()
	return w
}

// after lets some looks pass, and checks whether the program rests then.
func (w *watched) after(looks time.Duration, what string, resting bool) {
	w.t.Helper()
	<-time.After(looks * lookEvery)
	synctest.Wait()
	if got := w.resting.Load(); got != resting {
		w.t.Errorf("%s: resting %v, want %v", what, got, resting)
	}
}

func TestWorkEndsTheRestAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.after(calmLooks, "the start was work", false)
		w.after(1, "no work", true)
		w.after(100, "still no work", true)
		for range 3 {
			w.work()
			w.after(0, "work has begun", false)
			w.after(calmLooks, "work comes now and then", false)
		}
		w.after(1, "the work is over", true)
		w.end()
		w.after(0, "the program ends", false)
	})
}

func TestProcessorTimeEndsTheRestAtTheNextLook(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.after(calmLooks+1, "no work", true)
		w.used.Add(int64(mostUsed))
		w.after(1, "little time was used", true)
		for range 2 * calmLooks {
			w.used.Add(int64(mostUsed + 1))
			w.after(1, "much time was used", false)
		}
		w.after(calmLooks, "the work is over", true)
	})
}

func TestOnlyAProgramWithoutGOMAXPROCSGivesUpProcessors(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	for setting, idle := range map[string]int{"": 1, "7": all} {
		t.Setenv("GOMAXPROCS", setting)
		synctest.Test(t, func(t *testing.T) {
			defer Allow()()
			for range 100 { // the processor time is real, so one look may find too much
				<-time.After(lookEvery)
				synctest.Wait()
				if runtime.GOMAXPROCS(0) == 1 {
					break
				}
			}
			if got := runtime.GOMAXPROCS(0); got != idle {
				t.Errorf("GOMAXPROCS=%s: %d processors without work, want %d", setting, got, idle)
			}
			Work()
			if got := runtime.GOMAXPROCS(0); got != all {
				t.Errorf("GOMAXPROCS=%s: %d processors at work, want %d", setting, got, all)
			}
		})
	}
}

func TestOnlyAProgramWithoutGOMAXPROCSGetsTheProcessorsItNeeds(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	defer runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	for _, c := range []struct {
		setting    string
		need, want int
	}{{"7", all + 1, all}, {"", 1, all}, {"", all + 1, all + 1}} {
		t.Setenv("GOMAXPROCS", c.setting)
		end := Allow()
		Need(c.need)
		first := runtime.GOMAXPROCS(0)
		for range calmLooks + 1 {
			if c.setting == "" {
				process.look()
			}
		}
		Work()
		if again := runtime.GOMAXPROCS(0); first != c.want || again != c.want {
			t.Errorf("%+v: %d processors, and %d after a rest", c, first, again)
		}
		end()
	}
}
