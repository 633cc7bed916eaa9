package replicas

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

func TestHealthStateTransitions(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	slow, refused := errors.New("timeout"), fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	for _, c := range []struct {
		name     string
		results  []error // one second apart
		ready    bool
		timedOut bool
	}{
		{"not yet", []error{refused, refused}, false, false},
		{"ready at the first success", []error{refused, nil}, true, false},
		{"two timeouts are tolerated", []error{nil, slow, slow}, true, false},
		{"three timeouts make it unready", []error{nil, slow, slow, slow}, false, false},
		{"a refused connection counts at once", []error{nil, refused}, false, false},
		{"a success resets the count", []error{nil, slow, slow, nil, slow, slow}, true, false},
		{"ready again", []error{nil, refused, nil}, true, false},
		{"never ready for too long", []error{slow, slow, slow, slow, slow, slow}, false, true},
		{"not ready any more for too long", []error{nil, refused, slow, slow, slow, slow, slow, slow}, false, true},
	} {
		h := &healthState{conf: function.Health{Period: 3 * time.Second, StartupTimeout: 5 * time.Second}, since: begin}
		now := begin
		for _, result := range c.results {
			now = now.Add(time.Second)
			was := h.ready
			if changed := h.recordResult(now, result); changed != (h.ready != was) {
				t.Errorf("%s: says changed %v, ready went from %v to %v", c.name, changed, was, h.ready)
			}
		}
		if h.ready != c.ready || h.isTimedOut(now) != c.timedOut {
			t.Errorf("%s: ready %v, timed out %v", c.name, h.ready, h.isTimedOut(now))
		}
	}
}

func TestSuccessThresholdDelaysReadiness(t *testing.T) {
	t.Parallel()
	begin, period := time.Unix(0, 0), 2*time.Second
	h := &healthState{conf: function.Health{Period: period, SuccessThreshold: 3}, since: begin}
	for i, result := range []error{nil, nil, errors.New("not yet"), nil, nil, nil} {
		now := begin.Add(time.Duration(i) * time.Second)
		if changed := h.recordResult(now, result); changed != (i == 5) || h.ready != (i == 5) {
			t.Errorf("probe %d: changed %v, ready %v", i+1, changed, h.ready)
		}
		if pause := h.probeInterval(now); (pause == period) != (result == nil) {
			t.Errorf("probe %d: next one after %v", i+1, pause)
		}
	}
	periodic := &healthState{conf: function.Health{Period: period}, periodicOnly: true, since: begin}
	periodic.recordResult(begin, errors.New("not yet"))
	if pause := periodic.probeInterval(begin); pause != period {
		t.Errorf("without early probes, the interval is %v", pause)
	}
}

func TestProbeIntervalDependsOnState(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &healthState{conf: function.Health{Period: 3 * time.Second}, since: begin}
	steps := []struct {
		at   time.Duration
		err  error
		want time.Duration
	}{
		{time.Millisecond, syscall.ECONNREFUSED, fastProbeInterval},
		{3 * time.Second, syscall.ECONNREFUSED, startupProbeInterval},
		{4 * time.Second, nil, 3 * time.Second},
		{7 * time.Second, errors.New("slow"), recoveryProbeInterval},
	}
	for _, s := range steps {
		h.recordResult(begin.Add(s.at), s.err)
		if got := h.probeInterval(begin.Add(s.at)); got != s.want {
			t.Errorf("after %v: %v, want %v", s.at, got, s.want)
		}
	}
}

func TestProbesOfMissingPathBackOff(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &healthState{conf: function.DefaultHealth(), guessed: true, confirmed: true, since: begin}
	probes := 0
	for now := begin; ; now = now.Add(h.probeInterval(now)) {
		probes++
		if h.fallBackToTCP(now, &probe.StatusError{Code: 404}) {
			if took := now.Sub(begin); took < missingPathTimeout || took > missingPathTimeout*5/4 {
				t.Errorf("its port is enough after %v", took)
			}
			break
		}
	}
	if probes > 20 {
		t.Errorf("%d probes before the fallback", probes)
	}
}

func TestMissingGuessedPathFallsBackToTCP(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	for _, c := range []struct {
		name               string
		guessed, confirmed bool
		status             int
		probes             int // at 100 ms intervals until the fallback; 0 means never
	}{
		{"guessed path is missing", true, false, 404, 1},
		{"guessed path needs a login", true, false, 401, 1},
		{"the server takes WebSockets alone", true, false, 426, 1},
		{"an earlier start had it", true, true, 404, 21},
		{"configured path is missing", false, false, 404, 0},
		{"server is unhealthy", true, false, 503, 0},
		{"server is overloaded", true, false, 429, 0},
	} {
		h := &healthState{conf: function.DefaultHealth(), guessed: c.guessed, confirmed: c.confirmed, since: begin}
		if h.fallBackToTCP(begin, syscall.ECONNREFUSED) {
			t.Errorf("%s: fell back before any response", c.name)
		}
		probes := 0
		for n := 1; n < 100 && probes == 0; n++ {
			if h.fallBackToTCP(begin.Add(5*time.Second+time.Duration(n)*100*time.Millisecond),
				&probe.StatusError{Code: c.status}) {
				probes = n
			}
		}
		if probes != c.probes || (h.conf.Path == "") != (c.probes > 0) {
			t.Errorf("%s: fell back after %d probes, want %d; path is %q", c.name, probes, c.probes, h.conf.Path)
		}
	}
}

func TestListenPollIntervalGrowsWithStartupTime(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &healthState{since: begin}
	polls := 0
	for now := begin; now.Before(begin.Add(2 * time.Minute)); now = now.Add(h.listenPollInterval(now)) {
		polls++
		if age, pause := now.Sub(begin), h.listenPollInterval(now); pause > max(time.Millisecond, age/50) {
			t.Fatalf("after %v the pause is %v", age, pause)
		}
	}
	if polls > 5000 { // each takes about 0.1 ms
		t.Errorf("%d polls in two minutes", polls)
	}
}
