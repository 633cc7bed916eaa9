package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// respondBusy reports a response with the given status and Retry-After, and commits the outcome.
func (fx *fixture) respondBusy(s *session, r *attempt, status uint32, retryAfter time.Duration) {
	fx.assigner.handleResult(s, &wire.TryResult{
		Id: r.ID[:], Fence: r.Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: status,
		RetryAfterMs: uint64(retryAfter.Milliseconds()),
	}, fx.now)
	fx.proposeUntilIdle()
}

// unixMsAfter returns the simulated time d from now, in Unix milliseconds.
func (fx *fixture) unixMsAfter(d time.Duration) int64 { return fx.now.Add(d).UnixMilli() }

func TestDelayedCallIsGrantedWhenDue(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	delayed := fx.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: fx.unixMsAfter(90 * time.Second)})
	immediate := fx.accept("f")
	fx.proposeUntilIdle()
	if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != immediate {
		t.Fatalf("granted at once: %d calls", len(g))
	}
	fx.advanceClock(89*time.Second, e)
	if g := fx.sendGrants(e); len(g) != 0 {
		t.Fatal("granted before its time")
	}
	if at := fx.assigner.nextTickTime(); at.After(fx.now.Add(time.Second)) {
		t.Fatalf("the next tick is too late, in %v", at.Sub(fx.now))
	}
	fx.advanceClock(time.Second, e)
	if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != delayed {
		t.Fatal("not granted when due")
	}
}

func TestExpiredCallBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	e := fx.connectEdge("edge-0", 10)
	options := raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(5 * time.Second)}
	running, queued := fx.acceptWith("f", options), fx.acceptWith("f", options)
	delayed := fx.acceptWith("f", raftcmd.AcceptOptions{
		ExpireUnixMs: options.ExpireUnixMs, NotBeforeUnixMs: fx.unixMsAfter(time.Minute),
	})
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	fx.advanceClock(5*time.Second, e)
	if s := fx.getCall(queued).State; s != fsm.Queued {
		t.Fatalf("exactly at its expiry time: %v", s)
	}
	if at := fx.assigner.nextTickTime(); at.After(fx.now.Add(2 * time.Millisecond)) {
		t.Fatalf("the next tick is too late, in %v", at.Sub(fx.now))
	}
	fx.advanceClock(time.Millisecond, e)
	for _, id := range []raftcmd.ID{queued, delayed} {
		if c := fx.getCall(id); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") || c.Attempts != 0 {
			t.Fatalf("after its expiry time: %+v", c)
		}
	}
	// An attempt in progress may finish, but is not retried.
	if c := fx.getCall(running); c.State != fsm.Running {
		t.Fatalf("the running one: %+v", c)
	}
	fx.respond(e, g[0], 500)
	fx.proposeUntilIdle()
	if c := fx.getCall(running); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") || c.LastStatus != 500 {
		t.Fatalf("after its attempt: %+v", c)
	}
	if len(fx.assigner.expiryTracked) != 0 {
		t.Fatal("the expiries of dead letters are still tracked")
	}
}

func TestCallReleasedAfterExpiryBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Second)})
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	fx.changeLeader() // the new leader finds it running
	fx.assigner.attachStream(fx.assigner.sessions[e.ID], &wire.Hello{
		Capacity: &wire.Capacity{MaxHeld: 1}, Held: []*wire.Held{{Id: id[:], Fence: g[0].Fence}},
	}, "queue-1", fx.now)
	e = fx.assigner.sessions[e.ID]
	fx.advanceClock(2*time.Second, e)
	fx.assigner.handleResult(e, &wire.TryResult{
		Id: id[:], Fence: g[0].Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED,
	}, fx.now)
	fx.proposeUntilIdle()
	if c := fx.getCall(id); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") {
		t.Fatalf("%+v", c)
	}
}

func TestExpiriesOfFinishedCallsAreCompacted(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	for range 5000 {
		fx.commit(raftcmd.Cancel{ID: fx.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Hour)})})
	}
	if n := fx.assigner.callExpiries.Len(); n > 2048 {
		t.Fatalf("%d expiries of finished calls remain", n)
	}
}

func TestRetryAfterBlocksReplicaWithoutUsingAttempt(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 1, "f-0", "f-1")
	e := fx.connectEdge("edge-0", 10)
	first := fx.accept("f")
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	blocked := g[0].Replica
	fx.respondBusy(e, g[0], 429, 30*time.Second)
	if c := fx.getCall(first); c.State != fsm.Waiting || c.Attempts != 0 || c.LastStatus != 429 ||
		c.NextAttemptUnixMs != fx.unixMsAfter(30*time.Second) {
		t.Fatalf("the call: %+v", c)
	}
	// Later calls go only to the other replica, one at a time.
	fx.accept("f")
	fx.accept("f")
	fx.proposeUntilIdle()
	g = fx.sendGrants(e)
	if len(g) != 1 || g[0].Replica == blocked {
		t.Fatalf("%d grants, the first for %s", len(g), g[0].Replica)
	}
	fx.respondBusy(e, g[0], 503, 40*time.Second)
	fx.advanceClock(29*time.Second, e)
	if g := fx.sendGrants(e); len(g) != 0 {
		t.Fatal("granted while all replicas are blocked by Retry-After")
	}
	fx.setFunction("f", 10, 1, "f-0", "f-1") // an unchanged table entry must not unblock the replicas
	fx.proposeUntilIdle()
	if at := fx.assigner.nextTickTime(); len(fx.sendGrants(e)) != 0 || at.After(fx.now.Add(time.Second)) {
		t.Fatalf("next tick in %v", at.Sub(fx.now))
	}
	fx.advanceClock(time.Second, e)
	if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != first || g[0].Replica != blocked || g[0].Attempts != 1 {
		t.Fatalf("after the pause: %+v", g)
	}
}

func TestRecreatedReplicaIsNotThrottled(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 1, "f-0")
	e := fx.connectEdge("edge-0", 10)
	fx.accept("f")
	fx.proposeUntilIdle()
	fx.respondBusy(e, fx.sendGrants(e)[0], 503, 5*time.Minute)
	next := fx.accept("f")
	fx.setFunction("f", 10, 1)
	fx.setFunction("f", 10, 1, "f-0")
	fx.proposeUntilIdle()
	if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != next {
		t.Fatalf("%d grants", len(g))
	}
}

func TestRedrivenCallIsGrantedImmediately(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	// The call expires while delayed, so its entry is still in the waiting heap, marked as cancelled.
	id := fx.acceptWith("f", raftcmd.AcceptOptions{
		ExpireUnixMs: fx.unixMsAfter(time.Second), NotBeforeUnixMs: fx.unixMsAfter(time.Hour),
	})
	e := fx.connectEdge("edge-0", 10)
	fx.advanceClock(2*time.Second, e)
	if s := fx.getCall(id).State; s != fsm.Dead {
		t.Fatalf("%v", s)
	}
	fx.commit(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: id}})
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	if len(g) != 1 || g[0].ID != id || g[0].Attempts != 1 {
		t.Fatalf("%d grants", len(g))
	}
	fx.respond(e, g[0], 200)
	fx.advanceClock(2*time.Hour, e)
	if n := fx.machine.CountersOf("f"); n.Redriven != 1 || n.Succeeded != 1 || !n.IsBalanced() {
		t.Fatalf("%+v", n)
	}
}
