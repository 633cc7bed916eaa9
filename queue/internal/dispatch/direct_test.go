package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// acceptDirect submits a call through an edge that offers to make the first attempt itself. reserved and
// granted are nil unless the call was granted in the same log entry.
func (fx *fixture) acceptDirect(name string, s *session) (id raftcmd.ID, reserved *pendingGrant, granted *fsm.Result) {
	fx.lastID++
	binary.BigEndian.PutUint64(id[8:], fx.lastID)
	commands := []raftcmd.Command{raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")}}
	reserved = fx.assigner.reserveSlot(id, name, s.ID, fx.now)
	if reserved != nil {
		commands = append(commands, (&Reservation{fx.assigner, reserved}).Grant())
	}
	if results := fx.commit(commands...); reserved != nil {
		granted = &results[1]
	}
	return id, reserved, granted
}

// settle completes a reservation in the same way as Dispatcher.Settle.
func (fx *fixture) settle(p *pendingGrant, granted *fsm.Result) *wire.Grant {
	if granted == nil || granted.Code != fsm.OK {
		fx.assigner.rollBackGrant(p, p.seq != 0)
		return nil
	}
	return fx.assigner.directGrant(p.id, granted.Index, fx.now)
}

// acceptDirectWithFault is like acceptDirect, but also settles the reservation. Scenarios 0 to 2 simulate
// proposals whose outcome is unknown, and any other succeeds. It returns the attempt that is sent to the
// edge, or nil.
func (fx *fixture) acceptDirectWithFault(name string, s *session, scenario int) *attempt {
	fx.lastID++
	id := raftcmd.ID{15: byte(fx.lastID), 14: byte(fx.lastID >> 8)}
	p := fx.assigner.reserveSlot(id, name, s.ID, fx.now)
	commands := []raftcmd.Command{raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")}}
	if p == nil {
		fx.commit(commands...)
		return nil
	}
	grant := (&Reservation{fx.assigner, p}).Grant()
	switch scenario {
	case 0: // committed only after the reservation was settled as failed
		fx.settle(p, nil)
		fx.commit(commands[0], grant)
	case 1: // committed, but the proposer never learns of it
		fx.commit(commands[0], grant)
		fx.settle(p, nil)
	case 2: // only the Accept is committed
		fx.commit(commands...)
		fx.settle(p, nil)
	default:
		if results := fx.commit(commands[0], grant); fx.settle(p, &results[1]) != nil {
			return fx.assigner.attempts[id]
		}
	}
	return nil
}

func TestCallIsGrantedWithItsAcceptWhenSlotIsFree(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 2, 2, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id, p, granted := fx.acceptDirect("f", e)
	if p == nil {
		t.Fatal("no slot was reserved")
	}
	g := fx.settle(p, granted)
	if g.GetFence() != fx.index || g.GetReplica() != "f-0" || g.GetTryNumber() != 1 || g.GetMaxTries() != 3 ||
		g.GetDeadlineMs() == 0 {
		t.Fatalf("grant %v", g)
	}
	fx.proposeUntilIdle()
	if s := fx.getCall(id); s.State != fsm.Running || len(fx.sendGrants(e)) != 0 {
		t.Errorf("state %v, want Running with no grant on the stream", s.State)
	}
	fx.respond(e, fx.assigner.attempts[id], 200)
	fx.proposeUntilIdle()
	if s := fx.getCall(id); s.State != fsm.Succeeded {
		t.Errorf("%v", s.State)
	}
	if q := fx.assigner.queues["f"]; q.usedSlots != 0 || q.due.Len() != 0 || e.load != 0 ||
		len(fx.assigner.pendingGrants) != 0 {
		t.Errorf("left: %d slots, %d due, load %d, %d pending",
			q.usedSlots, q.due.Len(), e.load, len(fx.assigner.pendingGrants))
	}
}

func TestCallThatMustWaitGetsNoReservation(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(fx *fixture, e *session){
		"no table": func(fx *fixture, _ *session) { fx.assigner.tableSynced = false },
		"no such function": func(fx *fixture, _ *session) {
			delete(fx.functions, "f")
			fx.assigner.setFunction(Function{Name: "f"}, false, fx.now)
		},
		"no ready replica":         func(fx *fixture, _ *session) { fx.setFunction("f", 1, 1) },
		"no slot":                  func(fx *fixture, _ *session) { fx.accept("f"); fx.proposeUntilIdle() },
		"earlier calls are queued": func(fx *fixture, _ *session) { fx.accept("f") },
		"the edge is full":         func(fx *fixture, e *session) { e.capacity = 0 },
		"the edge has no stream":   func(fx *fixture, e *session) { fx.assigner.closeStream(e) },
		"another function waits for the edge": func(fx *fixture, _ *session) {
			fx.setFunction("g", 1, 1, "g-0")
			fx.accept("g")
		},
		"the session ends": func(_ *fixture, e *session) { e.expiring = true },
	} {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		e := fx.connectEdge("edge-0", 1)
		prepare(fx, e)
		id, p, _ := fx.acceptDirect("f", e)
		if p != nil || fx.getCall(id).State != fsm.Queued {
			t.Errorf("%s: granted with its accept, %v", name, fx.getCall(id).State)
		}
	}
}

func TestFailedReservationReleasesSlot(t *testing.T) {
	t.Parallel()
	t.Run("never proposed", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		e := fx.connectEdge("edge-0", 1)
		p := fx.assigner.reserveSlot(raftcmd.ID{1}, "f", e.ID, fx.now)
		fx.settle(p, nil)
		if fx.assigner.queues["f"].usedSlots != 0 || e.load != 0 {
			t.Error("the slot was leaked")
		}
	})
	t.Run("the session ended in between", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		e := fx.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		p := fx.assigner.reserveSlot(id, "f", e.ID, fx.now)
		grant := (&Reservation{fx.assigner, p}).Grant()
		fx.commit(raftcmd.EndSession{Session: e.ID})
		results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		if fx.settle(p, &results[1]) != nil || results[1].Code != fsm.Stale {
			t.Fatalf("%+v", results)
		}
		other := fx.connectEdge("edge-1", 1)
		fx.proposeUntilIdle()
		if g := fx.sendGrants(other); len(g) != 1 || g[0].ID != id {
			t.Errorf("another edge got %v", g)
		}
	})
	t.Run("the stream ended in between", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		e, other := fx.connectEdge("edge-0", 1), fx.connectEdge("edge-1", 1)
		id := raftcmd.ID{1}
		p := fx.assigner.reserveSlot(id, "f", e.ID, fx.now)
		fx.assigner.closeStream(e)
		results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{fx.assigner, p}).Grant())
		if g := fx.settle(p, &results[1]); g != nil {
			t.Errorf("the edge was sent a grant that has been released: %v", g)
		}
		fx.proposeUntilIdle()
		if g := fx.sendGrants(other); len(g) != 1 || g[0].ID != id || fx.getCall(id).Attempts != 1 {
			t.Errorf("another edge got %v, attempts %d", g, fx.getCall(id).Attempts)
		}
	})
	t.Run("committed although the outcome was unknown", func(t *testing.T) {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1, "f-0")
		e := fx.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		p := fx.assigner.reserveSlot(id, "f", e.ID, fx.now)
		grant := (&Reservation{fx.assigner, p}).Grant()
		fx.settle(p, nil)
		fx.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		fx.proposeUntilIdle()
		if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != id {
			t.Fatalf("the stream carried %v", g)
		}
		fx.respond(e, fx.assigner.attempts[id], 200)
		fx.proposeUntilIdle()
		if q := fx.assigner.queues["f"]; fx.getCall(id).State != fsm.Succeeded || q.usedSlots != 0 || q.due.Len() != 0 ||
			e.load != 0 {
			t.Errorf("%v, %d slots, %d due, load %d", fx.getCall(id).State, q.usedSlots, q.due.Len(), e.load)
		}
	})
}

// A direct grant is not released while the edge reports that it is still waiting for the response to its
// submission. If that response is lost, the grant is missing from two lists and is then sent on the stream.
func TestLostDirectGrantIsResentOnStream(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	e := fx.connectEdge("edge-0", 1)
	id, p, granted := fx.acceptDirect("f", e)
	if fx.settle(p, granted) == nil {
		t.Fatal("no grant")
	}
	awaitingResponse := []*wire.Held{{Id: id[:]}}
	for range 5 {
		fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true, Held: awaitingResponse}, fx.now)
		fx.advanceClock(time.Second, e)
	}
	if s := fx.getCall(id); s.State != fsm.Running || s.Attempts != 1 {
		t.Fatalf("while the edge waits for its response: %v", s.State)
	}
	fx.sendGrants(e)
	for range 2 {
		fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true}, fx.now)
	}
	fx.proposeUntilIdle()
	if g := fx.sendGrants(e); len(g) != 1 || g[0].ID != id || fx.getCall(id).Attempts != 1 {
		t.Errorf("want the grant on the stream, with no attempt used: %v, attempts %d", g, fx.getCall(id).Attempts)
	}
}

func TestCallSubmittedTwiceIsGrantedOnce(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 2, 2, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.accept("f") // first submitted without a reservation, then again with one
	fx.assigner.runnable = nil
	fx.assigner.queues["f"].runnable = false
	fx.assigner.queues["f"].due.Pop()
	p := fx.assigner.reserveSlot(id, "f", e.ID, fx.now)
	fx.assigner.queues["f"].due.Push(queuedCall{fx.getCall(id).Seq, id})
	results := fx.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{fx.assigner, p}).Grant())
	if !results[0].Repeated || fx.settle(p, &results[1]) == nil {
		t.Fatalf("%+v", results)
	}
	fx.assigner.markRunnable(fx.assigner.queues["f"])
	fx.proposeUntilIdle()
	fx.respond(e, fx.assigner.attempts[id], 200)
	fx.proposeUntilIdle()
	if q := fx.assigner.queues["f"]; len(fx.sendGrants(e)) != 0 || fx.getCall(id).State != fsm.Succeeded ||
		q.usedSlots != 0 || e.load != 0 {
		t.Errorf("%v, %d slots, load %d", fx.getCall(id).State, q.usedSlots, e.load)
	}
}
