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

// With a busy response (such as 429 or 503), a function asks to be called again later. The call is then
// postponed: it is retried without using up an attempt, until it has been getting busy responses for
// maxBusyDuration (an hour).
func TestBusyResponsesUseNoAttemptsForAnHour(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	defaultSpec := function.Default()
	customDelaysSpec, customStatusesSpec := function.Default(), function.Default()
	// Mark the delays between retries (the TimeoutRetries setting) as set by the user. A 503 is then an
	// ordinary failure that is retried after those delays, and not a busy response.
	customDelaysSpec.Configuration.DefaultAsync.OwnTimeouts = true
	customStatusesSpec.Configuration.DefaultAsync.HttpStatusRetries = []int{429, 500}
	for name, tc := range map[string]struct {
		spec   *function.Specification
		status uint32
		// busyDuration is how long the call has been getting busy responses.
		busyDuration time.Duration
		// attempts counts the attempts, including the current one; the default specification allows 4.
		attempts uint32
		outcome  raftcmd.Outcome
		// retryDelay is the expected time until the next attempt. If the call is postponed, jitter may
		// shorten it by up to a quarter.
		retryDelay time.Duration
	}{
		"408":                           {&defaultSpec, 408, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"423":                           {&defaultSpec, 423, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"425":                           {&defaultSpec, 425, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"429":                           {&defaultSpec, 429, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"503":                           {&defaultSpec, 503, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
		"503 on the last attempt":       {&defaultSpec, 503, 0, 4, raftcmd.OutcomePostponed, minCallBackoff},
		"500 is not a busy status":      {&defaultSpec, 500, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"backoff grows":                 {&defaultSpec, 429, 7 * time.Second, 1, raftcmd.OutcomePostponed, 7 * time.Second},
		"backoff is capped at a minute": {&defaultSpec, 429, maxBusyDuration - 1, 1, raftcmd.OutcomePostponed, time.Minute},
		"attempts are counted after maxBusyDuration": {&defaultSpec, 429, maxBusyDuration, 1, raftcmd.OutcomeRetry,
			2 * time.Second},
		"last attempt after maxBusyDuration": {&defaultSpec, 429, maxBusyDuration + time.Minute, 4,
			raftcmd.OutcomeDead, 0},
		"own TimeoutRetries: 503": {&customDelaysSpec, 503, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"own TimeoutRetries: 429": {&customDelaysSpec, 429, 0, 1, raftcmd.OutcomePostponed,
			minCallBackoff},
		"own HttpStatusRetries": {&customStatusesSpec, 429, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"status not in own HttpStatusRetries": {&customStatusesSpec, 503, 0, 1, raftcmd.OutcomePostponed,
			minCallBackoff},
		"deleted function": {nil, 503, 0, 1, raftcmd.OutcomePostponed, minCallBackoff},
	} {
		// The call ID only varies the jitter.
		policy := retryPolicy{
			callID:       raftcmd.ID{8: byte(len(name)), 15: 1},
			spec:         tc.spec,
			attemptCount: tc.attempts,
			busyDuration: tc.busyDuration,
		}
		f := decideOutcome(now, policy, attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: tc.status})
		gotDelay := time.Duration(f.NextAttemptUnixMs-now) * time.Millisecond
		if tc.outcome == raftcmd.OutcomeDead {
			gotDelay = 0
		}
		minDelay := tc.retryDelay
		if tc.outcome == raftcmd.OutcomePostponed {
			minDelay = tc.retryDelay * 3 / 4
		}
		if f.Outcome != tc.outcome {
			t.Errorf("%s: Outcome = %v, want %v", name, f.Outcome, tc.outcome)
		}
		if gotDelay > tc.retryDelay || gotDelay < minDelay-time.Millisecond {
			t.Errorf("%s: the next attempt is in %s, want %s to %s", name, gotDelay, minDelay, tc.retryDelay)
		}
		if f.Status != tc.status {
			t.Errorf("%s: Status = %d, want %d", name, f.Status, tc.status)
		}
		if f.Error == "" {
			t.Errorf("%s: Error is empty, want the reason for the failure", name)
		}
	}
}

func TestBusyFunctionIsRetriedUntilCallExpires(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	now, attempts := int64(1_000_000), 0
	start, expiresAtMs := now, now+60_000
	for f := (raftcmd.Finish{Outcome: raftcmd.OutcomePostponed}); f.Outcome == raftcmd.OutcomePostponed; attempts++ {
		policy := retryPolicy{
			spec:         &spec,
			attemptCount: 1,
			expiresAtMs:  expiresAtMs,
			busyDuration: time.Duration(now-start) * time.Millisecond,
		}
		f = decideOutcome(now, policy, attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 429})
		if f.Outcome == raftcmd.OutcomePostponed {
			now = f.NextAttemptUnixMs
		}
	}
	if now < expiresAtMs-200 || now > expiresAtMs {
		t.Errorf("the last attempt is %d ms before the expiry, want 0 to 200", expiresAtMs-now)
	}
	if attempts > 40 {
		t.Errorf("%d attempts until the expiry, want at most 40", attempts)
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

// After busy responses, the assigner throttles a function by lowering its concurrency limit. A thousand calls
// to a function with little capacity must still finish almost as fast as that capacity allows, with few 429
// responses.
func TestThrottleConvergesToReplicaCapacity(t *testing.T) {
	t.Parallel()
	const calls, workDuration, latency = 1000, 50 * time.Millisecond, time.Millisecond
	for name, replicas := range map[string][]fakeReplica{
		"capacity of two":                   {{capacity: 2}},
		"capacity of one":                   {{capacity: 1}},
		"capacity of seven":                 {{capacity: 7}},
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
			fx.functions["f"] = Function{Name: "f", Spec: &spec, ReadyReplicas: names}
			// Add f to the function table (true means present), and connect an edge that can make 100
			// attempts at a time.
			fx.assigner.setFunction(fx.functions["f"], true, fx.now)
			edge := fx.connectEdge("edge-0", 100)
			var ids []raftcmd.ID
			for range calls {
				ids = append(ids, fx.acceptCall("f"))
			}
			type event struct {
				at time.Time
				do func()
			}
			var events []event
			schedule := func(d time.Duration, do func()) { events = append(events, event{fx.now.Add(d), do}) }
			random := rand.New(rand.NewPCG(1, 2))
			networkDelay := func(replica *fakeReplica) time.Duration {
				return latency + time.Duration(random.Float64()*float64(replica.jitter))
			}
			start, rejectedCount, doneCount := fx.now, 0, 0
			for doneCount < calls {
				fx.proposeUntilIdle()
				// Each grant permits the edge to make one attempt on one replica.
				for _, grant := range fx.sendGrants(edge) {
					replica := byName[grant.Replica]
					schedule(networkDelay(replica), func() {
						if replica.inFlight == replica.capacity {
							rejectedCount++
							schedule(networkDelay(replica), func() { fx.respondBusy(edge, grant, 429, replica.retryAfter) })
							return
						}
						replica.inFlight++
						schedule(workDuration, func() {
							schedule(replica.releaseDelay, func() { replica.inFlight-- })
							schedule(networkDelay(replica), func() { fx.respond(edge, grant, 200); doneCount++ })
						})
					})
				}
				nextEventAt := fx.assigner.nextTickTime()
				earliestEvent := -1
				for i, ev := range events {
					if ev.at.Before(nextEventAt) {
						nextEventAt = ev.at
						earliestEvent = i
					}
				}
				if nextEventAt.After(fx.now) {
					fx.now = nextEventAt
				}
				edge.lastSeenAt = fx.now
				if earliestEvent >= 0 {
					ev := events[earliestEvent]
					events = append(events[:earliestEvent], events[earliestEvent+1:]...)
					ev.do()
				}
				if fx.now.Sub(start) > 10*time.Minute {
					t.Fatalf("%d calls are done after 10 minutes, want all %d", doneCount, calls)
				}
			}
			fx.proposeUntilIdle()
			elapsed, ideal := fx.now.Sub(start), calls/time.Duration(totalCapacity)*(workDuration+2*latency+replicas[0].jitter)
			t.Logf("took %s with %d rejections; ideal is %s", elapsed, rejectedCount, ideal)
			if limit := ideal*115/100 + replicas[0].retryAfter; elapsed > limit {
				t.Errorf("the calls took %s, want at most %s", elapsed, limit)
			}
			if rejectedCount > calls/10 {
				t.Errorf("%d calls were rejected, want at most %d", rejectedCount, calls/10)
			}
			for _, id := range ids {
				fx.wantState("in the end, a call", id, fsm.Succeeded)
				fx.wantAttempts(id, 1)
			}
			if n := len(fx.assigner.firstBusyResponseAt); n != 0 {
				t.Errorf("%d calls are left in firstBusyResponseAt, want 0", n)
			}
		})
	}
}

// A function that gives only busy responses is called rarely, and its calls eventually fail permanently (are
// counted as Dead), one by one.
func TestAlwaysBusyFunctionIsCalledRarely(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	spec := function.Default()
	fx.functions["f"] = Function{Name: "f", Spec: &spec, ReadyReplicas: []string{"f-0"}}
	fx.assigner.setFunction(fx.functions["f"], true, fx.now)
	edge := fx.connectEdge("edge-0", 100)
	for range 50 {
		fx.acceptCall("f")
	}
	fx.proposeUntilIdle()
	requests := 0
	for start := fx.now; fx.now.Sub(start) < maxBusyDuration; {
		for _, grant := range fx.sendGrants(edge) {
			requests++
			// The 0 means no Retry-After.
			fx.respondBusy(edge, grant, 503, 0)
		}
		// Passing the edge keeps its session from expiring.
		fx.advanceClock(time.Second, edge)
	}
	counts := fx.machine.CountersOf("f")
	if requests > 600 {
		t.Errorf("%d requests in an hour, want at most 600", requests)
	}
	if counts.Dead > 0 {
		t.Errorf("%d dead letters after an hour, want 0", counts.Dead)
	}
	// The demand is what the queue reports to the scaler about a function's calls.
	demand := fx.assigner.demandSnapshot(fx.now)[0]
	if got := demand.GetThrottledLimit(); got != 1 {
		t.Errorf("AtOnce = %d, want 1", got)
	}
	if got := demand.GetBusyStatus(); got != 503 {
		t.Errorf("BusyStatus = %d, want 503", got)
	}
	if got, limit := demand.GetBusyAgoMs(), uint64(maxReplicaBackoff.Milliseconds()); got > limit {
		t.Errorf("BusyAgoMs = %d, want at most %d", got, limit)
	}
	for range 3600 {
		for _, grant := range fx.sendGrants(edge) {
			fx.respondBusy(edge, grant, 503, 0)
		}
		fx.advanceClock(time.Second, edge)
	}
	if counts := fx.machine.CountersOf("f"); counts.Dead == 0 {
		t.Errorf("counters after two hours = %+v, want some dead letters", counts)
	}
	for range 60 { // the function recovers, and soon gets its normal concurrency again
		for _, grant := range fx.sendGrants(edge) {
			fx.respond(edge, grant, 200)
		}
		fx.advanceClock(time.Minute, edge)
	}
	if counts := fx.machine.CountersOf("f"); counts.Dead+counts.Succeeded != 50 {
		t.Errorf("counters after the recovery = %+v, want all 50 calls dead or succeeded", counts)
	}
}
