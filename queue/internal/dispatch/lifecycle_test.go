package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// respondBusy reports that the replica responded to att with the given status and Retry-After. It then
// commits every Raft command that the assigner, which assigns calls to edges, has to propose
// (proposeUntilIdle).
func (fx *fixture) respondBusy(s *session, att *attempt, status uint32, retryAfter time.Duration) {
	fx.assigner.handleResult(s, &wire.TryResult{
		Id:           att.ID[:],
		Fence:        att.Fence,
		Outcome:      wire.TryOutcome_TRY_OUTCOME_ANSWERED,
		Status:       status,
		RetryAfterMs: uint64(retryAfter.Milliseconds()),
	}, fx.now)
	fx.proposeUntilIdle()
}

// unixMsAfter returns the simulated time d from now, in Unix milliseconds.
func (fx *fixture) unixMsAfter(d time.Duration) int64 { return fx.now.Add(d).UnixMilli() }

// In these tests, a call is granted when one of its attempts is assigned to an edge.
func TestDelayedCallIsGrantedWhenDue(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// The numbers are the concurrency limits of the function and of each replica. The ready replicas follow.
	fx.setFunction("f", 10, 10, "f-0")
	// The edge can make 10 attempts at a time.
	edge := fx.connectEdge("edge-0", 10)
	delayed := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{NotBeforeUnixMs: fx.unixMsAfter(90 * time.Second)})
	immediate := fx.acceptCall("f")
	fx.proposeUntilIdle()
	// Each check of grants sees only the attempts that were assigned to the edge since the previous one.
	fx.wantOnlyGrant(edge, immediate)
	// Passing the edge keeps its session from expiring.
	fx.advanceClock(89*time.Second, edge)
	if grants := fx.sendGrants(edge); len(grants) != 0 {
		t.Fatalf("got %d grants a second before the delayed call is due, want 0", len(grants))
	}
	if nextTickAt := fx.assigner.nextTickTime(); nextTickAt.After(fx.now.Add(time.Second)) {
		t.Fatalf("the next tick is in %s, want at most 1s", nextTickAt.Sub(fx.now))
	}
	fx.advanceClock(time.Second, edge)
	fx.wantOnlyGrant(edge, delayed)
}

func TestExpiredCallBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	options := raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(5 * time.Second)}
	running, queued := fx.acceptCallWithOptions("f", options), fx.acceptCallWithOptions("f", options)
	delayed := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{
		ExpireUnixMs:    options.ExpireUnixMs,
		NotBeforeUnixMs: fx.unixMsAfter(time.Minute),
	})
	fx.proposeUntilIdle()
	grants := fx.sendGrants(edge)
	fx.advanceClock(5*time.Second, edge)
	fx.wantState("exactly at its expiry time, the call", queued, fsm.Queued)
	if nextTickAt := fx.assigner.nextTickTime(); nextTickAt.After(fx.now.Add(2 * time.Millisecond)) {
		t.Fatalf("the next tick is in %s, want at most 2ms", nextTickAt.Sub(fx.now))
	}
	fx.advanceClock(time.Millisecond, edge)
	for _, id := range []raftcmd.ID{queued, delayed} {
		c := fx.wantState("after its expiry time, a call that never started", id, fsm.Dead)
		if want := "expired"; !strings.Contains(c.LastError, want) {
			t.Fatalf("LastError of call %s = %q, want it to contain %q", id, c.LastError, want)
		}
		fx.wantAttempts(id, 0)
	}
	// An attempt in progress may finish, but is not retried.
	fx.wantState("after its expiry time, the call in progress", running, fsm.Running)
	fx.respond(edge, grants[0], 500)
	fx.proposeUntilIdle()
	c := fx.wantState("after its failed attempt, the expired call", running, fsm.Dead)
	if want := "expired"; !strings.Contains(c.LastError, want) {
		t.Fatalf("LastError after the failed attempt = %q, want it to contain %q", c.LastError, want)
	}
	if c.LastStatus != 500 {
		t.Fatalf("LastStatus after the failed attempt = %d, want 500", c.LastStatus)
	}
	if len(fx.assigner.expiryTrackedCalls) != 0 {
		t.Fatal("the expiries of dead letters are still tracked")
	}
}

// An edge releases a call when it gives the attempt back without having sent the request.
func TestCallReleasedAfterExpiryBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Second)})
	fx.proposeUntilIdle()
	grants := fx.sendGrants(edge)
	fx.changeLeader() // the new leader finds it running
	// The edge reconnects to the new leader, "queue-1", and lists the attempt that it is making (Held).
	fx.assigner.attachStream(fx.assigner.sessions[edge.ID], &wire.Hello{
		Capacity: &wire.Capacity{MaxHeld: 1},
		Held:     []*wire.Held{{Id: id[:], Fence: grants[0].Fence}},
	}, "queue-1", fx.now)
	edge = fx.assigner.sessions[edge.ID]
	fx.advanceClock(2*time.Second, edge)
	fx.assigner.handleResult(edge, &wire.TryResult{
		Id:      id[:],
		Fence:   grants[0].Fence,
		Outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED,
	}, fx.now)
	fx.proposeUntilIdle()
	c := fx.getCall(id)
	if c.State != fsm.Dead {
		t.Fatalf("state of the released call = %v, want %v", c.State, fsm.Dead)
	}
	if !strings.Contains(c.LastError, "expired") {
		t.Fatalf("LastError = %q, want it to contain %q", c.LastError, "expired")
	}
}

func TestExpiriesOfFinishedCallsAreCompacted(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	for range 5000 {
		fx.commit(raftcmd.Cancel{
			ID: fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Hour)}),
		})
	}
	// A finished call leaves an obsolete entry in the heap of expiry times. The heap is compacted when it has
	// more than about 1024 of them.
	if n := fx.assigner.callExpiries.Len(); n > 2048 {
		t.Fatalf("%d expiries of finished calls remain, want at most 2048", n)
	}
}

// throttleReplica has the first replica of f refuse several new calls.
func (fx *fixture) throttleReplica(edge *session, status uint32, retryAfter time.Duration) (lastRefused *attempt) {
	for range 3 {
		fx.advanceClock(time.Second, edge)
		fx.acceptCall("f")
		lastRefused = fx.awaitGrants(edge, 0)[0]
		fx.respondBusy(edge, lastRefused, status, retryAfter)
	}
	fx.proposeUntilIdle()
	return lastRefused
}

func TestRetryAfterDelaysOnlyItsCallWithoutUsingAttempt(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 1, "f-0", "f-1")
	edge := fx.connectEdge("edge-0", 10)
	refused := fx.throttleReplica(edge, 429, 30*time.Second)
	resumeAt := fx.now.Add(30 * time.Second)
	c := fx.wantState("the refused call", refused.ID, fsm.Delayed)
	fx.wantAttempts(refused.ID, 0)
	if c.LastStatus != 429 {
		t.Fatalf("LastStatus of the refused call = %d, want 429", c.LastStatus)
	}
	if want := resumeAt.UnixMilli(); c.NextAttemptUnixMs != want {
		t.Fatalf("NextAttemptUnixMs of the refused call = %d, want %d", c.NextAttemptUnixMs, want)
	}
	fx.acceptCall("f")
	fx.setFunction("f", 10, 1, "f-0", "f-1") // an update that changes nothing must not end the throttle
	untried := fx.awaitGrants(edge, 0)[0]
	if untried.Replica == refused.Replica {
		t.Fatalf("the next call went to %s, which has just refused three, want the other replica", untried.Replica)
	}
	fx.respond(edge, untried, 200)
	for {
		att := fx.awaitGrants(edge, time.Minute)[0]
		if att.ID != refused.ID {
			fx.respond(edge, att, 200)
			continue
		}
		if !fx.now.Equal(resumeAt) || att.Attempts != 1 {
			t.Fatalf("attempt %d came %s after Retry-After, want attempt 1 at once", att.Attempts, fx.now.Sub(resumeAt))
		}
		return
	}
}

func TestRecreatedReplicaIsNotBlockedByEarlierRetryAfter(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	fx.throttleReplica(edge, 503, 5*time.Minute)
	nextCall := fx.acceptCall("f")
	// The replica disappears, and comes back under the same name.
	fx.setFunction("f", 10, 1)
	fx.setFunction("f", 10, 1, "f-0")
	fx.proposeUntilIdle()
	fx.wantOnlyGrant(edge, nextCall)
}

// To redrive a dead letter is to queue it again.
func TestRedrivenCallIsGrantedImmediately(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	// The call expires while delayed, so its entry is still in the heap of delayed calls, marked as
	// cancelled.
	id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{
		ExpireUnixMs:    fx.unixMsAfter(time.Second),
		NotBeforeUnixMs: fx.unixMsAfter(time.Hour),
	})
	edge := fx.connectEdge("edge-0", 10)
	fx.advanceClock(2*time.Second, edge)
	if s := fx.getCall(id).State; s != fsm.Dead {
		t.Fatalf("state of the expired call = %v, want %v", s, fsm.Dead)
	}
	fx.commit(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: id}})
	fx.proposeUntilIdle()
	grant := fx.wantOnlyGrant(edge, id)
	if grant.Attempts != 1 {
		t.Fatalf("the grant after the redrive is for attempt %d, want 1", grant.Attempts)
	}
	fx.respond(edge, grant, 200)
	fx.advanceClock(2*time.Hour, edge)
	// The counters are balanced if every accepted or redriven call is counted as finished or unfinished.
	counters := fx.machine.CountersOf("f")
	if counters.Redriven != 1 {
		t.Errorf("Redriven = %d, want 1", counters.Redriven)
	}
	if counters.Succeeded != 1 {
		t.Errorf("Succeeded = %d, want 1", counters.Succeeded)
	}
	if !counters.IsBalanced() {
		t.Errorf("counters = %+v, want them balanced", counters)
	}
}
