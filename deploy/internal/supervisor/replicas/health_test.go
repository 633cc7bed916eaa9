package replicas

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

func defaultHealth() function.Health {
	health, _ := function.ReadHealth(nil)
	return health
}

func TestHealthStateTransitions(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	timeoutErr, refusedErr := errors.New("timeout"), fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	for _, c := range []struct {
		name         string
		results      []error // one second apart
		wantReady    bool
		wantTimedOut bool
	}{
		{"not listening yet", []error{refusedErr, refusedErr}, false, false},
		{"ready at the first success", []error{refusedErr, nil}, true, false},
		{"two timeouts are tolerated", []error{nil, timeoutErr, timeoutErr}, true, false},
		{"three timeouts make it unready", []error{nil, timeoutErr, timeoutErr, timeoutErr}, false, false},
		{"one refused connection makes it unready", []error{nil, refusedErr}, false, false},
		{"a success resets the count", []error{nil, timeoutErr, timeoutErr, nil, timeoutErr, timeoutErr}, true, false},
		{"ready again", []error{nil, refusedErr, nil}, true, false},
		{"never ready for too long", []error{
			timeoutErr, timeoutErr, timeoutErr, timeoutErr, timeoutErr, timeoutErr,
		}, false, true},
		{"not ready any more for too long", []error{
			nil, refusedErr, timeoutErr, timeoutErr, timeoutErr, timeoutErr, timeoutErr, timeoutErr,
		}, false, true},
	} {
		h := &healthState{
			check:         function.Health{Period: 3 * time.Second, StartupTimeout: 5 * time.Second},
			notReadySince: startedAt,
		}
		now := startedAt
		for _, result := range c.results {
			now = now.Add(time.Second)
			wasReady := h.ready
			if changed := h.recordResult(now, result); changed != (h.ready != wasReady) {
				t.Errorf("%s: says changed %v, ready went from %v to %v", c.name, changed, wasReady, h.ready)
			}
		}
		if h.ready != c.wantReady || h.isTimedOut(now) != c.wantTimedOut {
			t.Errorf("%s: ready %v, timed out %v", c.name, h.ready, h.isTimedOut(now))
		}
	}
}

func TestSuccessThresholdDelaysReadiness(t *testing.T) {
	t.Parallel()
	startedAt, period := time.Unix(0, 0), 2*time.Second
	h := &healthState{check: function.Health{Period: period, SuccessThreshold: 3}, notReadySince: startedAt}
	for i, result := range []error{nil, nil, errors.New("not yet"), nil, nil, nil} {
		now := startedAt.Add(time.Duration(i) * time.Second)
		if changed := h.recordResult(now, result); changed != (i == 5) || h.ready != (i == 5) {
			t.Errorf("probe %d: changed %v, ready %v", i+1, changed, h.ready)
		}
		if interval := h.probeInterval(now); (interval == period) != (result == nil) {
			t.Errorf("probe %d: next one after %v", i+1, interval)
		}
	}
	// Without the fast ("early") probes at startup, even a failed probe is followed by a full period.
	withoutFastProbes := &healthState{
		check:                 function.Health{Period: period},
		skipFastStartupProbes: true,
		notReadySince:         startedAt,
	}
	withoutFastProbes.recordResult(startedAt, errors.New("not yet"))
	if interval := withoutFastProbes.probeInterval(startedAt); interval != period {
		t.Errorf("without early probes, the interval is %v", interval)
	}
}

func TestProbeIntervalDependsOnState(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	h := &healthState{check: function.Health{Period: 3 * time.Second}, notReadySince: startedAt}
	steps := []struct {
		sinceStart time.Duration
		err        error
		want       time.Duration
	}{
		{time.Millisecond, syscall.ECONNREFUSED, earlyStartupProbeInterval},
		{3 * time.Second, syscall.ECONNREFUSED, lateStartupProbeInterval},
		{4 * time.Second, nil, 3 * time.Second},
		{7 * time.Second, errors.New("slow"), recoveryProbeInterval},
	}
	for _, s := range steps {
		h.recordResult(startedAt.Add(s.sinceStart), s.err)
		if got := h.probeInterval(startedAt.Add(s.sinceStart)); got != s.want {
			t.Errorf("after %v: %v, want %v", s.sinceStart, got, s.want)
		}
	}
}

// TestProbesOfMissingPathBackOff covers a function without a configured health check, whose default path,
// /health, worked at an earlier start but now returns 404. After tcpFallbackDelay the check falls back to
// TCP, where an open port is enough. Only a few probes may be sent until then.
func TestProbesOfMissingPathBackOff(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	h := &healthState{
		check:                   defaultHealth(),
		usesDefaultPath:         true,
		defaultPathWorkedBefore: true,
		notReadySince:           startedAt,
	}
	probes := 0
	for now := startedAt; ; now = now.Add(h.probeInterval(now)) {
		probes++
		if h.tryFallBackToTCP(now, &probe.StatusError{Code: 404}) {
			if elapsed := now.Sub(startedAt); elapsed < tcpFallbackDelay || elapsed > tcpFallbackDelay*5/4 {
				t.Errorf("its port is enough after %v", elapsed)
			}
			break
		}
	}
	if probes > 20 {
		t.Errorf("%d probes before the fallback", probes)
	}
}

func TestMissingDefaultPathFallsBackToTCP(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	for _, c := range []struct {
		name                              string
		usesDefaultPath, pathWorkedBefore bool
		status                            int
		wantProbeCount                    int // probes, 100 ms apart, until the TCP fallback; 0 if it never happens
	}{
		{"default path is missing", true, false, 404, 1},
		{"default path needs a login", true, false, 401, 1},
		{"server accepts only WebSockets", true, false, 426, 1},
		// The first probe, and 20 more during the 2 s of tcpFallbackDelay.
		{"default path worked at an earlier start", true, true, 404, 21},
		{"configured path is missing", false, false, 404, 0},
		{"server is unhealthy", true, false, 503, 0},
		{"server is overloaded", true, false, 429, 0},
	} {
		h := &healthState{
			check:                   defaultHealth(),
			usesDefaultPath:         c.usesDefaultPath,
			defaultPathWorkedBefore: c.pathWorkedBefore,
			notReadySince:           startedAt,
		}
		if h.tryFallBackToTCP(startedAt, syscall.ECONNREFUSED) {
			t.Errorf("%s: fell back before any response", c.name)
		}
		probes := 0
		for n := 1; n < 100 && probes == 0; n++ {
			if h.tryFallBackToTCP(startedAt.Add(5*time.Second+time.Duration(n)*100*time.Millisecond),
				&probe.StatusError{Code: c.status}) {
				probes = n
			}
		}
		if probes != c.wantProbeCount || (h.check.Path == "") != (c.wantProbeCount > 0) {
			t.Errorf("%s: fell back after %d probes, want %d; path is %q", c.name, probes, c.wantProbeCount, h.check.Path)
		}
	}
}

// TestListenPollIntervalGrowsWithStartupTime checks how often a starting process is polled to see whether it
// listens on a port yet.
func TestListenPollIntervalGrowsWithStartupTime(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	h := &healthState{notReadySince: startedAt}
	polls := 0
	for now := startedAt; now.Before(startedAt.Add(2 * time.Minute)); now = now.Add(h.listenPollInterval(now)) {
		polls++
		if age, interval := now.Sub(startedAt), h.listenPollInterval(now); interval > max(time.Millisecond, age/50) {
			t.Fatalf("after %v the pause is %v", age, interval)
		}
	}
	if polls > 5000 { // each poll takes about 0.1 ms
		t.Errorf("%d polls in two minutes", polls)
	}
}

func TestSlowFirstResponseIsNotTakenForAnotherProtocol(t *testing.T) {
	t.Parallel()
	h := &healthState{check: defaultHealth(), notReadySince: time.Unix(0, 0)}
	for elapsed, wantsAdvice := range map[time.Duration]bool{10 * time.Second: false, h.check.StartupTimeout / 2: true} {
		text := h.describeProblem(h.notReadySince.Add(elapsed), context.DeadlineExceeded)
		if strings.Contains(text, "tcp: true") != wantsAdvice {
			t.Errorf("after %v: %s", elapsed, text)
		}
	}
}
