package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// acceptWithDirectGrant submits a call to the named function through the edge with session s, which offers to make the
// first attempt itself. A grant tells an edge to make an attempt. It normally goes out on the edge's stream, but a
// direct grant is returned in the response to the submission.
//
// If the call can start at once, a concurrency slot is reserved for it, and a Grant command is committed in
// the same log entry as its Accept. reserved is then that reservation, and grantResult the command's result.
// Otherwise both are nil.
func (fx *fixture) acceptWithDirectGrant(
	name string, s *session,
) (id raftcmd.ID, reserved *pendingGrant, grantResult *fsm.Result) {
	fx.lastCallID++
	binary.BigEndian.PutUint64(id[8:], fx.lastCallID)
	commands := []raftcmd.Command{raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")}}
	reserved = fx.assigner.tryReserveDirectGrant(id, name, s.ID, fx.now)
	if reserved != nil {
		commands = append(commands, (&Reservation{fx.assigner, reserved}).GrantCommand())
	}
	if results := fx.commit(commands...); reserved != nil {
		grantResult = &results[1]
	}
	return id, reserved, grantResult
}

// completeReservation does what Dispatcher.CompleteReservation does: it returns the grant for the edge, or
// frees the reserved slot if the Grant command did not succeed.
func (fx *fixture) completeReservation(reservation *pendingGrant, grantResult *fsm.Result) *wire.Grant {
	if grantResult == nil || grantResult.Code != fsm.OK {
		// The second argument puts the call back in its queue. That is needed only if its Accept was applied,
		// which gives it a sequence number.
		fx.assigner.rollBackGrant(reservation, reservation.seq != 0)
		return nil
	}
	return fx.assigner.issueDirectGrant(reservation.id, grantResult.IssuedID, fx.now)
}

// proposalFault selects how the proposal of an Accept and its Grant goes wrong.
type proposalFault int

const (
	commitAfterRollback  proposalFault = iota // committed only after the reservation was rolled back
	commitUnacknowledged                      // committed, but the proposer never learns of it
	commitAcceptOnly                          // only the Accept is committed
	noFault
)

// acceptWithDirectGrantAndFault is like acceptWithDirectGrant, but injects a fault and completes the reservation.
// It returns the attempt that is sent to the edge, or nil.
func (fx *fixture) acceptWithDirectGrantAndFault(name string, s *session, fault proposalFault) *attempt {
	fx.lastCallID++
	id := raftcmd.ID{15: byte(fx.lastCallID), 14: byte(fx.lastCallID >> 8)}
	reservation := fx.assigner.tryReserveDirectGrant(id, name, s.ID, fx.now)
	commands := []raftcmd.Command{
		raftcmd.Accept{ID: id, Function: name, Payload: []byte("x"), OrderingKey: fx.orderingKey},
	}
	if reservation == nil {
		fx.commit(commands...)
		return nil
	}
	grant := (&Reservation{fx.assigner, reservation}).GrantCommand()
	switch fault {
	case commitAfterRollback:
		fx.completeReservation(reservation, nil)
		fx.commit(commands[0], grant)
	case commitUnacknowledged:
		fx.commit(commands[0], grant)
		fx.completeReservation(reservation, nil)
	case commitAcceptOnly:
		fx.commit(commands...)
		fx.completeReservation(reservation, nil)
	case noFault:
		if results := fx.commit(commands[0], grant); fx.completeReservation(reservation, &results[1]) != nil {
			return fx.assigner.attempts[id]
		}
	}
	return nil
}

func TestCallIsGrantedWithItsAcceptWhenSlotIsFree(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// The function allows two concurrent attempts, in total and per replica, and has one ready replica. The
	// edge has capacity for ten.
	fx.setFunction("f", 2, 2, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id, reservation, grantResult := fx.acceptWithDirectGrant("f", edge)
	if reservation == nil {
		t.Fatal("no slot was reserved")
	}
	g := fx.completeReservation(reservation, grantResult)
	// The fencing token is the grant's log index. The fixture's functions allow three attempts.
	if g.GetFence() != fx.lastLogIndex {
		t.Fatalf("Fence of the grant = %d, want %d", g.GetFence(), fx.lastLogIndex)
	}
	if g.GetReplica() != "f-0" {
		t.Fatalf("Replica of the grant = %q, want f-0", g.GetReplica())
	}
	if g.GetTryNumber() != 1 {
		t.Fatalf("TryNumber of the grant = %d, want 1", g.GetTryNumber())
	}
	if g.GetMaxTries() != 3 {
		t.Fatalf("MaxTries of the grant = %d, want 3", g.GetMaxTries())
	}
	if g.GetDeadlineMs() == 0 {
		t.Fatal("DeadlineMs of the grant = 0, want a deadline")
	}
	fx.proposeUntilIdle()
	fx.wantState("after its direct grant, the call", id, fsm.Running)
	if grants := fx.sendGrants(edge); len(grants) != 0 {
		t.Errorf("grants on the stream = %v, want none", grants)
	}
	fx.respond(edge, fx.assigner.attempts[id], 200)
	fx.proposeUntilIdle()
	if s := fx.getCall(id); s.State != fsm.Succeeded {
		t.Errorf("state after a 200 response = %v, want %v", s.State, fsm.Succeeded)
	}
	// An edge's load is the number of its pending grants and undecided attempts.
	fx.wantSlotsReleased("f", edge)
	if n := fx.assigner.queues["f"].dueCalls.Len(); n != 0 {
		t.Errorf("%d calls are still due, want 0", n)
	}
	if n := len(fx.assigner.pendingGrants); n != 0 {
		t.Errorf("%d grants are still pending, want 0", n)
	}
}

func TestCallThatMustWaitGetsNoReservation(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(fx *fixture, edge *session){
		"function table not synced": func(fx *fixture, _ *session) { fx.assigner.tableSynced = false },
		"no such function": func(fx *fixture, _ *session) {
			delete(fx.functions, "f")
			// false means that the function has left the function table.
			fx.assigner.setFunction(Function{Name: "f"}, false, fx.now)
		},
		"no ready replica":         func(fx *fixture, _ *session) { fx.setFunction("f", 1, 1) },
		"no free concurrency slot": func(fx *fixture, _ *session) { fx.acceptCall("f"); fx.proposeUntilIdle() },
		"earlier calls are queued": func(fx *fixture, _ *session) { fx.acceptCall("f") },
		"the edge is full":         func(fx *fixture, edge *session) { edge.capacity = 0 },
		"the edge has no stream":   func(fx *fixture, edge *session) { fx.assigner.closeStream(edge) },
		"another function waits for the edge": func(fx *fixture, _ *session) {
			fx.setFunction("g", 1, 1, "g-0")
			fx.acceptCall("g")
		},
		"the session ends": func(_ *fixture, edge *session) { edge.isExpiring = true },
	} {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		edge := fx.connectEdge("edge-0", 1)
		prepare(fx, edge)
		id, reservation, _ := fx.acceptWithDirectGrant("f", edge)
		if reservation != nil {
			t.Errorf("%s: a slot was reserved, want the call to wait", name)
		}
		if got := fx.getCall(id).State; got != fsm.Queued {
			t.Errorf("%s: the call is %s, want queued", name, stateName(got))
		}
	}
}

func TestFailedReservationReleasesSlot(t *testing.T) {
	t.Parallel()
	t.Run("never proposed", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		edge := fx.connectEdge("edge-0", 1)
		reservation := fx.assigner.tryReserveDirectGrant(raftcmd.ID{1}, "f", edge.ID, fx.now)
		fx.completeReservation(reservation, nil)
		fx.wantSlotsReleased("f", edge)
	})
	t.Run("the session ended in between", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		edge := fx.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		reservation := fx.assigner.tryReserveDirectGrant(id, "f", edge.ID, fx.now)
		grant := (&Reservation{fx.assigner, reservation}).GrantCommand()
		fx.commit(raftcmd.EndSession{Session: edge.ID})
		results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		if got := fx.completeReservation(reservation, &results[1]); got != nil {
			t.Fatalf("completeReservation() = %v, want no grant for an ended session", got)
		}
		if results[1].Code != fsm.Stale {
			t.Fatalf("result of the grant = %+v, want code %v", results[1], fsm.Stale)
		}
		otherEdge := fx.connectEdge("edge-1", 1)
		fx.proposeUntilIdle()
		fx.wantOnlyGrant(otherEdge, id)
	})
	t.Run("the stream ended in between", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		edge, otherEdge := fx.connectEdge("edge-0", 1), fx.connectEdge("edge-1", 1)
		id := raftcmd.ID{1}
		reservation := fx.assigner.tryReserveDirectGrant(id, "f", edge.ID, fx.now)
		fx.assigner.closeStream(edge)
		results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{fx.assigner, reservation}).GrantCommand())
		if g := fx.completeReservation(reservation, &results[1]); g != nil {
			t.Errorf("the edge was sent a grant that has been released: %v", g)
		}
		fx.proposeUntilIdle()
		fx.wantOnlyGrant(otherEdge, id)
		fx.wantAttempts(id, 1)
	})
	t.Run("committed although the outcome was unknown", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		edge := fx.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		reservation := fx.assigner.tryReserveDirectGrant(id, "f", edge.ID, fx.now)
		grant := (&Reservation{fx.assigner, reservation}).GrantCommand()
		fx.completeReservation(reservation, nil)
		fx.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		fx.proposeUntilIdle()
		fx.wantOnlyGrant(edge, id)
		fx.respond(edge, fx.assigner.attempts[id], 200)
		fx.proposeUntilIdle()
		fx.wantState("after a 200 response, the call", id, fsm.Succeeded)
		fx.wantSlotsReleased("f", edge)
		if n := fx.assigner.queues["f"].dueCalls.Len(); n != 0 {
			t.Errorf("%d calls are still due, want 0", n)
		}
	})
}

// The leader releases (undoes) a grant that is absent from two consecutive heartbeats of its edge. A direct
// grant is kept while the edge reports that it is still waiting for the response to its submission. If that
// response is lost, the grant is released, and the call is granted again on the stream.
func TestLostDirectGrantIsResentOnStream(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 1)
	id, reservation, grantResult := fx.acceptWithDirectGrant("f", edge)
	if fx.completeReservation(reservation, grantResult) == nil {
		t.Fatal("completeReservation() = nil, want a grant")
	}
	// Listed marks a heartbeat that lists all of the edge's grants in Held. An entry without a fencing token
	// is a submission that has had no response yet.
	awaitingResponse := []*wire.Held{{Id: id[:]}}
	for range 5 {
		fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{Listed: true, Held: awaitingResponse}, fx.now)
		fx.advanceClock(time.Second, edge)
	}
	fx.wantState("while the edge waits for its response, the call", id, fsm.Running)
	fx.wantAttempts(id, 1)
	fx.sendGrants(edge)
	for range 2 {
		fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{Listed: true}, fx.now)
	}
	fx.proposeUntilIdle()
	fx.wantOnlyGrant(edge, id)
	fx.wantAttempts(id, 1) // the lost grant has used none
}

func TestCallSubmittedTwiceIsGrantedOnce(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 2, 2, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCall("f") // first submitted without a reservation, then again with one
	// tryReserveDirectGrant refuses while any call is waiting for a grant, so hide the queued call from it for a
	// moment.
	fx.assigner.runnableQueues = nil
	fx.assigner.queues["f"].isRunnable = false
	fx.assigner.queues["f"].dueCalls.Pop()
	reservation := fx.assigner.tryReserveDirectGrant(id, "f", edge.ID, fx.now)
	fx.assigner.queues["f"].dueCalls.Push(queuedCall{fx.getCall(id).Seq, id})
	results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{fx.assigner, reservation}).GrantCommand())
	if !results[0].IsDuplicate {
		t.Fatalf("result of the second Accept = %+v, want a duplicate", results[0])
	}
	if fx.completeReservation(reservation, &results[1]) == nil {
		t.Fatalf("completeReservation(%+v) = nil, want a grant", results[1])
	}
	fx.assigner.markRunnable(fx.assigner.queues["f"])
	fx.proposeUntilIdle()
	fx.respond(edge, fx.assigner.attempts[id], 200)
	fx.proposeUntilIdle()
	if grants := fx.sendGrants(edge); len(grants) != 0 {
		t.Errorf("further grants = %v, want none", grants)
	}
	if got := fx.getCall(id).State; got != fsm.Succeeded {
		t.Errorf("state of the call = %v, want %v", got, fsm.Succeeded)
	}
	fx.wantSlotsReleased("f", edge)
}

func TestOnlyTheSuccessOfACallInASeriesCanWait(t *testing.T) {
	t.Parallel()
	type series struct {
		fx   *fixture
		edge *session
	}
	submit := func(s series) *attempt { return s.fx.acceptWithDirectGrantAndFault("f", s.edge, noFault) }
	for name, test := range map[string]struct {
		// finish runs while an earlier call is in progress, and ends an attempt.
		finish func(s series, earlier *attempt)
		want   bool
	}{
		"in a series": {func(s series, _ *attempt) { s.fx.respond(s.edge, submit(s), 200) }, true},
		"first call":  {func(s series, earlier *attempt) { s.fx.respond(s.edge, earlier, 200) }, false},
		"failure":     {func(s series, _ *attempt) { s.fx.respond(s.edge, submit(s), 500) }, false},
		"after the previous result": {func(s series, earlier *attempt) {
			s.fx.respond(s.edge, earlier, 200)
			s.fx.proposeUntilIdle()
			s.fx.respond(s.edge, submit(s), 200)
		}, false},
		"ordering key": {func(s series, _ *attempt) {
			s.fx.orderingKey = 7
			s.fx.respond(s.edge, submit(s), 200)
		}, false},
		"kept result": {func(s series, _ *attempt) {
			att := submit(s)
			att.RetainResponse = true
			s.fx.respond(s.edge, att, 200)
		}, false},
		"from the backlog": {func(s series, _ *attempt) {
			id := s.fx.acceptCall("f")
			s.fx.proposeUntilIdle()
			s.fx.respond(s.edge, s.fx.wantOnlyGrant(s.edge, id), 200)
		}, false},
		"another call is due": {func(s series, _ *attempt) {
			att := submit(s)
			s.fx.acceptCall("f")
			s.fx.respond(s.edge, att, 200)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture(t)
			fx.setFunction("f", 10, 10, "f-0")
			s := series{fx, fx.connectEdge("edge-0", 10)}
			fx.proposeUntilIdle()
			test.finish(s, submit(s))
			b := fx.assigner.takeBatch(fx.now)
			if len(b.finishedAttempts) != 1 || b.canWait != test.want {
				t.Errorf("the batch ends %d attempts, and canWait = %t; want 1 and %t",
					len(b.finishedAttempts), b.canWait, test.want)
			}
		})
	}
}
