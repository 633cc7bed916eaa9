package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// respondBusy reports a response with the given status and Retry-After, and commits the outcome.
func (w *fixture) respondBusy(s *session, r *attempt, status uint32, retryAfter time.Duration) {
	w.assigner.handleResult(s, &wire.TryResult{
		Id: r.ID[:], Fence: r.Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: status, RetryAfterMs: uint64(retryAfter.Milliseconds()),
	}, w.now)
	w.proposeUntilIdle()
}

// unixMsAfter returns the simulated time d from now, in Unix milliseconds.
func (w *fixture) unixMsAfter(d time.Duration) int64 { return w.now.Add(d).UnixMilli() }

func TestDelayedCallIsGrantedWhenDue(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	delayed := w.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: w.unixMsAfter(90 * time.Second)})
	immediate := w.accept("f")
	w.proposeUntilIdle()
	if g := w.sendGrants(e); len(g) != 1 || g[0].ID != immediate {
		t.Fatalf("granted at once: %d calls", len(g))
	}
	w.advanceClock(89*time.Second, e)
	if g := w.sendGrants(e); len(g) != 0 {
		t.Fatal("granted before its time")
	}
	if at := w.assigner.nextTickTime(); at.After(w.now.Add(time.Second)) {
		t.Fatalf("the next tick is too late, in %v", at.Sub(w.now))
	}
	w.advanceClock(time.Second, e)
	if g := w.sendGrants(e); len(g) != 1 || g[0].ID != delayed {
		t.Fatal("not granted when due")
	}
}

func TestExpiredCallBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	e := w.connectEdge("edge-0", 10)
	options := raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(5 * time.Second)}
	running, queued := w.acceptWith("f", options), w.acceptWith("f", options)
	delayed := w.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: options.ExpireUnixMs, NotBeforeUnixMs: w.unixMsAfter(time.Minute)})
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	w.advanceClock(5*time.Second, e)
	if s := w.getCall(queued).State; s != fsm.Queued {
		t.Fatalf("exactly at its expiry time: %v", s)
	}
	if at := w.assigner.nextTickTime(); at.After(w.now.Add(2 * time.Millisecond)) {
		t.Fatalf("the next tick is too late, in %v", at.Sub(w.now))
	}
	w.advanceClock(time.Millisecond, e)
	for _, id := range []raftcmd.ID{queued, delayed} {
		if c := w.getCall(id); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") || c.Attempts != 0 {
			t.Fatalf("after its expiry time: %+v", c)
		}
	}
	// An attempt in progress may finish, but is not retried.
	if c := w.getCall(running); c.State != fsm.Running {
		t.Fatalf("the running one: %+v", c)
	}
	w.respond(e, g[0], 500)
	w.proposeUntilIdle()
	if c := w.getCall(running); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") || c.LastStatus != 500 {
		t.Fatalf("after its attempt: %+v", c)
	}
	if len(w.assigner.expiryTracked) != 0 {
		t.Fatal("the expiries of dead letters are still tracked")
	}
}

func TestCallReleasedAfterExpiryBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(time.Second)})
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	w.changeLeader() // the new leader finds it running
	w.assigner.attachStream(w.assigner.sessions[e.ID], &wire.Hello{
		Capacity: &wire.Capacity{MaxHeld: 1}, Held: []*wire.Held{{Id: id[:], Fence: g[0].Fence}},
	}, "queue-1", w.now)
	e = w.assigner.sessions[e.ID]
	w.advanceClock(2*time.Second, e)
	w.assigner.handleResult(e, &wire.TryResult{Id: id[:], Fence: g[0].Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED}, w.now)
	w.proposeUntilIdle()
	if c := w.getCall(id); c.State != fsm.Dead || !strings.Contains(c.LastError, "expired") {
		t.Fatalf("%+v", c)
	}
}

func TestExpiriesOfFinishedCallsAreCompacted(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	for range 5000 {
		w.commit(raftcmd.Cancel{ID: w.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(time.Hour)})})
	}
	if n := w.assigner.callExpiries.Len(); n > 2048 {
		t.Fatalf("%d expiries of finished calls remain", n)
	}
}

func TestRetryAfterBlocksReplicaWithoutUsingAttempt(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 1, "f-0", "f-1")
	e := w.connectEdge("edge-0", 10)
	first := w.accept("f")
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	blocked := g[0].Replica
	w.respondBusy(e, g[0], 429, 30*time.Second)
	if c := w.getCall(first); c.State != fsm.Waiting || c.Attempts != 0 || c.LastStatus != 429 || c.NextAttemptUnixMs != w.unixMsAfter(30*time.Second) {
		t.Fatalf("the call: %+v", c)
	}
	// Later calls go only to the other replica, one at a time.
	w.accept("f")
	w.accept("f")
	w.proposeUntilIdle()
	g = w.sendGrants(e)
	if len(g) != 1 || g[0].Replica == blocked {
		t.Fatalf("%d grants, the first for %s", len(g), g[0].Replica)
	}
	w.respondBusy(e, g[0], 503, 40*time.Second)
	w.advanceClock(29*time.Second, e)
	if g := w.sendGrants(e); len(g) != 0 {
		t.Fatal("granted while all replicas are blocked by Retry-After")
	}
	w.setFunction("f", 10, 1, "f-0", "f-1") // an unchanged table entry must not unblock the replicas
	w.proposeUntilIdle()
	if at := w.assigner.nextTickTime(); len(w.sendGrants(e)) != 0 || at.After(w.now.Add(time.Second)) {
		t.Fatalf("next tick in %v", at.Sub(w.now))
	}
	w.advanceClock(time.Second, e)
	if g := w.sendGrants(e); len(g) != 1 || g[0].ID != first || g[0].Replica != blocked || g[0].Attempts != 1 {
		t.Fatalf("after the pause: %+v", g)
	}
}

func TestRecreatedReplicaIsNotThrottled(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 1, "f-0")
	e := w.connectEdge("edge-0", 10)
	w.accept("f")
	w.proposeUntilIdle()
	w.respondBusy(e, w.sendGrants(e)[0], 503, 5*time.Minute)
	next := w.accept("f")
	w.setFunction("f", 10, 1)
	w.setFunction("f", 10, 1, "f-0")
	w.proposeUntilIdle()
	if g := w.sendGrants(e); len(g) != 1 || g[0].ID != next {
		t.Fatalf("%d grants", len(g))
	}
}

func TestRedrivenCallIsGrantedImmediately(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	// The call expires while delayed, so its entry is still in the waiting heap, marked as cancelled.
	id := w.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(time.Second), NotBeforeUnixMs: w.unixMsAfter(time.Hour)})
	e := w.connectEdge("edge-0", 10)
	w.advanceClock(2*time.Second, e)
	if s := w.getCall(id).State; s != fsm.Dead {
		t.Fatalf("%v", s)
	}
	w.commit(raftcmd.Redrive{DeadCalls: raftcmd.DeadCalls{Function: "f", ID: id}})
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	if len(g) != 1 || g[0].ID != id || g[0].Attempts != 1 {
		t.Fatalf("%d grants", len(g))
	}
	w.respond(e, g[0], 200)
	w.advanceClock(2*time.Hour, e)
	if n := w.machine.CountersOf("f"); n.Redriven != 1 || n.Succeeded != 1 || !n.Conserved() {
		t.Fatalf("%+v", n)
	}
}
