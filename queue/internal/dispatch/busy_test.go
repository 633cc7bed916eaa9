package dispatch

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestBusyResponsesUseNoAttemptsForAnHour(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	def := function.Default()
	timeouts, statuses := function.Default(), function.Default()
	timeouts.Configuration.DefaultAsync.OwnTimeouts = true
	statuses.Configuration.DefaultAsync.HttpStatusRetries = []int{429, 500}
	for name, tc := range map[string]struct {
		spec         *function.Specification
		status       uint32
		busyDuration time.Duration
		attempts     uint32
		outcome      raftcmd.Outcome
		wait         time.Duration // upper bound; jitter may shorten a backoff by up to a quarter
	}{
		"408":                                    {&def, 408, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"423":                                    {&def, 423, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"425":                                    {&def, 425, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"429":                                    {&def, 429, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"503":                                    {&def, 503, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"503 on the last attempt":                {&def, 503, 0, 4, raftcmd.OutcomePostponed, minCallBackoff},
		"500 is not a busy status":               {&def, 500, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"backoff grows":                          {&def, 429, 7 * time.Second, 1, raftcmd.OutcomePostponed, 7 * time.Second},
		"backoff is capped at a minute":          {&def, 429, maxBusyTime - 1, 1, raftcmd.OutcomePostponed, time.Minute},
		"attempts are counted after maxBusyTime": {&def, 429, maxBusyTime, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"last attempt after maxBusyTime":         {&def, 429, maxBusyTime + time.Minute, 4, raftcmd.OutcomeDead, 0},
		"own TimeoutRetries: 503":                {&timeouts, 503, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"own TimeoutRetries: 429":                {&timeouts, 429, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"own HttpStatusRetries":                  {&statuses, 429, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"status not in own HttpStatusRetries":    {&statuses, 503, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"deleted function":                       {nil, 503, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
	} {
		a := retryPolicy{
			id: raftcmd.ID{8: byte(len(name)), 15: 1}, spec: tc.spec, attempts: tc.attempts, busyDuration: tc.busyDuration,
		}
		f := decideOutcome(now, a, attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: tc.status})
		wait := time.Duration(f.NextAttemptUnixMs-now) * time.Millisecond
		if tc.outcome == raftcmd.OutcomeDead {
			wait = 0
		}
		minWait := tc.wait
		if tc.outcome == raftcmd.OutcomePostponed {
			minWait = tc.wait * 3 / 4
		}
		if f.Outcome != tc.outcome || wait > tc.wait || wait < minWait-time.Millisecond || f.Status != tc.status ||
			f.Error == "" {
			t.Errorf("%s: %+v, after %s", name, f, wait)
		}
	}
}

func TestBusyFunctionIsRetriedUntilCallExpires(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	now, attempts := int64(1_000_000), 0
	start, expire := now, now+60_000
	for f := (raftcmd.Finish{Outcome: raftcmd.OutcomePostponed}); f.Outcome == raftcmd.OutcomePostponed; attempts++ {
		a := retryPolicy{
			spec: &spec, attempts: 1, expiresAtMs: expire, busyDuration: time.Duration(now-start) * time.Millisecond,
		}
		f = decideOutcome(now, a, attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 429})
		if f.Outcome == raftcmd.OutcomePostponed {
			now = f.NextAttemptUnixMs
		}
	}
	if now < expire-200 || now > expire || attempts > 40 {
		t.Errorf("%d attempts, the last one %d ms before the expiry", attempts, expire-now)
	}
}

// fakeReplica simulates a replica that handles a fixed number of concurrent calls, and responds with 429 to
// any more.
type fakeReplica struct {
	capacity     int
	inFlight     int
	retryAfter   time.Duration // sent with each 429
	releaseDelay time.Duration // how long a call still occupies capacity after its response
	jitter       time.Duration // maximum extra network delay in each direction
}

// A thousand calls to a function with little capacity must finish almost as fast as that capacity allows,
// with few 429 responses.
func TestThrottleConvergesToReplicaCapacity(t *testing.T) {
	t.Parallel()
	const calls, work, latency = 1000, 50 * time.Millisecond, time.Millisecond
	for name, replicas := range map[string][]fakeReplica{
		"two at once":                       {{capacity: 2}},
		"one at once":                       {{capacity: 1}},
		"seven at once":                     {{capacity: 7}},
		"with Retry-After":                  {{capacity: 2, retryAfter: time.Second}},
		"two replicas":                      {{capacity: 2}, {capacity: 3}},
		"capacity freed after the response": {{capacity: 2, releaseDelay: 500 * time.Microsecond}},
		"high network latency":              {{capacity: 2, jitter: 10 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture(t)
			var names []string
			byName := map[string]*fakeReplica{}
			totalCapacity := 0
			for i := range replicas {
				names = append(names, fmt.Sprintf("f-%d", i))
				byName[names[i]] = &replicas[i]
				totalCapacity += replicas[i].capacity
			}
			spec := function.Default()
			fx.functions["f"] = Function{Name: "f", Spec: &spec, Ready: names}
			fx.assigner.setFunction(fx.functions["f"], true, fx.now)
			e := fx.connectEdge("edge-0", 100)
			var ids []raftcmd.ID
			for range calls {
				ids = append(ids, fx.accept("f"))
			}
			type event struct {
				at time.Time
				do func()
			}
			var events []event
			after := func(d time.Duration, do func()) { events = append(events, event{fx.now.Add(d), do}) }
			random := rand.New(rand.NewPCG(1, 2))
			networkDelay := func(to *fakeReplica) time.Duration {
				return latency + time.Duration(random.Float64()*float64(to.jitter))
			}
			start, rejected, done := fx.now, 0, 0
			for done < calls {
				fx.proposeUntilIdle()
				for _, g := range fx.sendGrants(e) {
					replica := byName[g.Replica]
					after(networkDelay(replica), func() {
						if replica.inFlight == replica.capacity {
							rejected++
							after(networkDelay(replica), func() { fx.respondBusy(e, g, 429, replica.retryAfter) })
							return
						}
						replica.inFlight++
						after(work, func() {
							after(replica.releaseDelay, func() { replica.inFlight-- })
							after(networkDelay(replica), func() { fx.respond(e, g, 200); done++ })
						})
					})
				}
				next := fx.assigner.nextTickTime()
				first := -1
				for i, ev := range events {
					if ev.at.Before(next) {
						next, first = ev.at, i
					}
				}
				if next.After(fx.now) {
					fx.now = next
				}
				e.lastSeen = fx.now
				if first >= 0 {
					ev := events[first]
					events = append(events[:first], events[first+1:]...)
					ev.do()
				}
				if fx.now.Sub(start) > 10*time.Minute {
					t.Fatalf("%d of %d done after 10 minutes", done, calls)
				}
			}
			fx.proposeUntilIdle()
			took, ideal := fx.now.Sub(start), calls/time.Duration(totalCapacity)*(work+2*latency+replicas[0].jitter)
			t.Logf("took %s with %d rejections; ideal is %s", took, rejected, ideal)
			if took > ideal*115/100+replicas[0].retryAfter {
				t.Errorf("took %s, ideal is %s", took, ideal)
			}
			if rejected > calls/10 {
				t.Errorf("%d calls were rejected", rejected)
			}
			for _, id := range ids {
				if c := fx.getCall(id); c.State != fsm.Succeeded || c.Attempts != 1 {
					t.Fatalf("call %+v", c)
				}
			}
			if n := len(fx.assigner.busySince); n != 0 {
				t.Errorf("%d calls are left in busySince", n)
			}
		})
	}
}

// A function that gives only busy responses is called rarely, and its calls eventually become dead letters,
// one by one.
func TestAlwaysBusyFunctionIsCalledRarely(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	spec := function.Default()
	fx.functions["f"] = Function{Name: "f", Spec: &spec, Ready: []string{"f-0"}}
	fx.assigner.setFunction(fx.functions["f"], true, fx.now)
	e := fx.connectEdge("edge-0", 100)
	for range 50 {
		fx.accept("f")
	}
	fx.proposeUntilIdle()
	requests := 0
	for start := fx.now; fx.now.Sub(start) < maxBusyTime; {
		for _, g := range fx.sendGrants(e) {
			requests++
			fx.respondBusy(e, g, 503, 0)
		}
		fx.advanceClock(time.Second, e)
	}
	counts := fx.machine.CountersOf("f")
	if requests > 600 || counts.Dead > 0 {
		t.Errorf("%d requests in an hour, %+v", requests, counts)
	}
	d := fx.assigner.demandSnapshot(fx.now)[0]
	if d.GetAtOnce() != 1 || d.GetBusyStatus() != 503 || d.GetBusyAgoMs() > uint64(maxReplicaBackoff.Milliseconds()) {
		t.Errorf("demand %v", d)
	}
	for range 3600 {
		for _, g := range fx.sendGrants(e) {
			fx.respondBusy(e, g, 503, 0)
		}
		fx.advanceClock(time.Second, e)
	}
	if counts := fx.machine.CountersOf("f"); counts.Dead == 0 {
		t.Errorf("after two hours %+v", counts)
	}
	for range 60 { // the function recovers, and soon gets its normal concurrency again
		for _, g := range fx.sendGrants(e) {
			fx.respond(e, g, 200)
		}
		fx.advanceClock(time.Minute, e)
	}
	if counts := fx.machine.CountersOf("f"); counts.Dead+counts.Succeeded != 50 {
		t.Errorf("in the end %+v", counts)
	}
}
