package scale_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
)

// maxSecondsToTarget is how long steady callers may take to get their replicas.
const maxSecondsToTarget = 20

// maxReplicasAllowed returns twice what the steady callers need, or a tenth of the burst's calls.
func (t trace) maxReplicasAllowed() int {
	return 2*t.steadyCallers/t.targetPerReplica() + t.burstCalls/10
}

// This is a short version of the sudden loads in `make bench-scale`.
func TestSuddenLoadGetsItsReplicasWithoutOvershoot(t *testing.T) {
	t.Parallel()
	for _, trace := range suddenTraces {
		trace.durationSeconds = 200
		got := simulate(trace, 1, 1, ourAlgorithm(trace))
		if got.maxReplicas > trace.maxReplicasAllowed() {
			t.Errorf("%s: up to %d replicas, want at most %d", trace.name, got.maxReplicas, trace.maxReplicasAllowed())
		}
		if trace.steadyCallers > 0 && (got.secondsToTarget == 0 || got.secondsToTarget > maxSecondsToTarget) {
			t.Errorf("%s: the callers got their replicas after %.1f s, want within %d s",
				trace.name, got.secondsToTarget, maxSecondsToTarget)
		}
	}
}

func TestWaitingCallsCountBehindALimitOfEachReplica(t *testing.T) {
	t.Parallel()
	const (
		target  = `{"Target":{"Concurrency":1}}`
		bounded = `{"ReplicaMax":50,"Target":{"Concurrency":1}}`
	)
	perReplica := scale.Input{MaxSyncCallsPerReplica: 1}
	for name, c := range map[string]struct {
		rules        string
		limits       scale.Input
		waiting      int
		hasNoneEnded bool
		wantReplicas int
		wantFormula  string
	}{
		"a few wait":   {target, perReplica, 3, false, 7, "7 calls (4 running and 3 waiting) ÷ 1 = 7 replicas"},
		"many wait":    {target, perReplica, 1000, false, 8, "8 calls (4 running and 1000 waiting, which at most double"},
		"none waits":   {target, perReplica, 0, false, 4, "4 calls in flight on average"},
		"has no limit": {target, scale.Input{}, 3, false, 4, "4 calls in flight on average"},

		"the function's limit has room for two": {
			target, scale.Input{MaxSyncCallsPerReplica: 1, MaxSyncCalls: 6}, 9, false, 6, "4 running and 2 waiting",
		},
		"the function's limit is reached": {
			bounded, scale.Input{MaxSyncCallsPerReplica: 1, MaxSyncCalls: 4}, 9, true, 4, "4 calls in flight",
		},
		"the calls are held back": {
			bounded, scale.Input{MaxSyncCallsPerReplica: 1, HoldsBackCalls: true}, 9, true, 4, "4 calls in flight",
		},
		"no call has ended":                  {target, perReplica, 20, true, 24, "none has finished yet"},
		"no call has ended, with ReplicaMax": {bounded, perReplica, 20, true, 24, "none has finished yet"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var history scale.History
			var d scale.Decision
			in := c.limits
			in.Rules = parseScale(t, c.rules)
			in.CurrentReplicas = 4
			in.Counts = scale.Counts{SyncCalls: scale.CallCounters{Started: 4, InProgress: 4}, WaitingForReplica: c.waiting}
			for second := range 10 {
				in.Now = noon.Add(time.Duration(second) * time.Second)
				d = history.Decide(in)
				in.Counts.SyncCalls.BusyTime += 4 * time.Second
				if !c.hasNoneEnded {
					in.Counts.SyncCalls.Started += 4
				}
			}
			formula := d.Signals[0].Formula()
			if d.Replicas != c.wantReplicas {
				t.Errorf("Replicas = %d (%s), want %d", d.Replicas, formula, c.wantReplicas)
			}
			if !strings.Contains(formula, c.wantFormula) {
				t.Errorf("Formula() = %q, want it to contain %q", formula, c.wantFormula)
			}
		})
	}
}

func TestFirstBurstGetsItsReplicasOnceACallHasRunForFiveSeconds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ runsFrom, waitFrom, wantAllAt int }{
		"the start does not count":      {30, 0, 35},
		"the leader is new":             {0, 0, 5},
		"the burst follows a long call": {0, 20, 25},
	} {
		var history scale.History
		in := scale.Input{Rules: parseScale(t, `{"Target":{"Concurrency":1}}`), MaxSyncCallsPerReplica: 1, CurrentReplicas: 1}
		for second := range c.wantAllAt + 1 {
			in.Now = noon.Add(time.Duration(second) * time.Second)
			if second >= c.waitFrom {
				in.Counts.WaitingForReplica = 99
			}
			if second >= c.runsFrom {
				in.Counts.SyncCalls = scale.CallCounters{
					Started:    1,
					InProgress: 1,
					BusyTime:   time.Duration(second-c.runsFrom) * time.Second,
				}
			}
			switch got := history.Decide(in).Replicas; {
			case second < c.wantAllAt && got > 2:
				t.Errorf("%s: %d replicas after %d s, want at most 2", name, got, second)
			case second == c.wantAllAt && got != 100:
				t.Errorf("%s: %d replicas after %d s, want 100", name, got, second)
			}
		}
	}
}

// Each replica that works off the backlog of a sudden load must not double the load again.
func TestBacklogThatIsAlmostGoneAddsNoReplicas(t *testing.T) {
	t.Parallel()
	tenfold := traces[0]
	tenfold.durationSeconds = 150
	tenfold.replicaLimit = slotsPerReplica
	const neededReplicas = 500 * 0.2 / targetConcurrency
	if got := simulate(tenfold, 1, 1, ourAlgorithm(tenfold)).maxReplicas; float64(got) > 2.5*neededReplicas {
		t.Errorf("up to %d replicas, want at most 2.5 times the %.1f that the load needs", got, neededReplicas)
	}
}
