package shed

import (
	"runtime"
	"slices"
	"testing"
	"testing/fstest"
	"time"
)

func TestSheddingHasHysteresis(t *testing.T) {
	t.Parallel()
	var transitions []float64
	s := New(Rule{
		HighPercent:   80,
		LowPercent:    60,
		Interval:      time.Second,
		RetryAfter:    5 * time.Second,
		ExcludedPaths: []string{"/health"},
	},
		func(_ bool, percent float64) { transitions = append(transitions, percent) })
	for _, step := range []struct {
		percent      float64
		wantRejected bool
	}{{79.9, false}, {80, true}, {70, true}, {60.1, true}, {60, false}, {70, false}, {100, true}, {0, false}} {
		s.recordSample(step.percent)
		retryAfter, rejected := s.RejectIfShedding("/function/f")
		if rejected != step.wantRejected {
			t.Errorf("RejectIfShedding() at %v %% CPU = %t, want %t", step.percent, rejected, step.wantRejected)
		}
		if rejected && retryAfter != 5*time.Second {
			t.Errorf("retry delay of RejectIfShedding() at %v %% CPU = %v, want 5s", step.percent, retryAfter)
		}
		if _, rejected := s.RejectIfShedding("/HEALTH"); rejected {
			t.Errorf("at %v %% an excluded path is refused", step.percent)
		}
	}
	if want := []float64{80, 60, 100, 0}; !slices.Equal(transitions, want) {
		t.Errorf("state changed at %v, want %v", transitions, want)
	}
	if s.RejectedCount() != 4 {
		t.Errorf("%d requests rejected, want 4", s.RejectedCount())
	}
	var nilShedder *Shedder
	if _, rejected := nilShedder.RejectIfShedding("/"); rejected || nilShedder.RejectedCount() != 0 {
		t.Error("a nil Shedder rejected a request")
	}
}

func TestValidateRejectsInvalidRules(t *testing.T) {
	t.Parallel()
	validRule := Rule{HighPercent: 80, LowPercent: 60, Interval: time.Second}
	if err := validRule.Validate(); err != nil {
		t.Error(err)
	}
	for name, invalidate := range map[string]func(*Rule){
		"low over high":       func(r *Rule) { r.LowPercent = 90 },
		"low equals high":     func(r *Rule) { r.LowPercent = 80 },
		"negative low":        func(r *Rule) { r.LowPercent = -1 },
		"high over 100":       func(r *Rule) { r.HighPercent = 101 },
		"interval too short":  func(r *Rule) { r.Interval = 99 * time.Millisecond },
		"negative RetryAfter": func(r *Rule) { r.RetryAfter = -1 },
	} {
		invalidRule := validRule
		invalidate(&invalidRule)
		if invalidRule.Validate() == nil {
			t.Errorf("%s: Validate() = nil, want an error", name)
		}
	}
}

func TestCPUPercentIsRelativeToAllCPUs(t *testing.T) {
	t.Parallel()
	if got := cpuPercent(time.Second, time.Second, 2); got != 50 {
		t.Errorf("cpuPercent(1s, 1s, 2) = %v, want 50", got)
	}
	if got := cpuPercent(time.Second, 0, 2); got != 0 {
		t.Errorf("cpuPercent(1s, 0, 2) = %v, want 0", got)
	}
	if processCPUTime() <= 0 {
		t.Error("process CPU time is not positive")
	}
}

func TestAvailableCPUsIgnoresExcessGOMAXPROCS(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 1))
	s := &Shedder{rootFS: fstest.MapFS{}}
	if got := s.availableCPUs(); got != float64(runtime.NumCPU()) {
		t.Errorf("%v CPUs on a machine with %d", got, runtime.NumCPU())
	}
}
