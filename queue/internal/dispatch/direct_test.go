package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// acceptDirect submits a call through an edge that offers to make the first attempt itself. reserved and
// granted are nil unless the call was granted in the same log entry.
func (w *fixture) acceptDirect(name string, s *session) (id raftcmd.ID, reserved *pendingGrant, granted *fsm.Result) {
	w.lastID++
	binary.BigEndian.PutUint64(id[8:], w.lastID)
	commands := []raftcmd.Command{raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")}}
	reserved = w.assigner.reserveSlot(id, name, s.ID, w.now)
	if reserved != nil {
		commands = append(commands, (&Reservation{w.assigner, reserved}).Grant())
	}
	if results := w.commit(commands...); reserved != nil {
		granted = &results[1]
	}
	return id, reserved, granted
}

// settle completes a reservation in the same way as Dispatcher.Settle.
func (w *fixture) settle(p *pendingGrant, granted *fsm.Result) *wire.Grant {
	if granted == nil || granted.Code != fsm.OK {
		w.assigner.rollBackGrant(p, p.seq != 0)
		return nil
	}
	return w.assigner.directGrant(p.id, granted.Index, w.now)
}

// acceptDirectWithFault is like acceptDirect, but also settles the reservation. Scenarios 0 to 2 simulate
// proposals whose outcome is unknown, and any other succeeds. It returns the attempt that is sent to the
// edge, or nil.
func (w *fixture) acceptDirectWithFault(name string, s *session, scenario int) *attempt {
	w.lastID++
	id := raftcmd.ID{15: byte(w.lastID), 14: byte(w.lastID >> 8)}
	p := w.assigner.reserveSlot(id, name, s.ID, w.now)
	commands := []raftcmd.Command{raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")}}
	if p == nil {
		w.commit(commands...)
		return nil
	}
	grant := (&Reservation{w.assigner, p}).Grant()
	switch scenario {
	case 0: // committed only after the reservation was settled as failed
		w.settle(p, nil)
		w.commit(commands[0], grant)
	case 1: // committed, but the proposer never learns of it
		w.commit(commands[0], grant)
		w.settle(p, nil)
	case 2: // only the Accept is committed
		w.commit(commands...)
		w.settle(p, nil)
	default:
		if results := w.commit(commands[0], grant); w.settle(p, &results[1]) != nil {
			return w.assigner.attempts[id]
		}
	}
	return nil
}

func TestCallIsGrantedWithItsAcceptWhenSlotIsFree(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 2, 2, "f-0")
	e := w.connectEdge("edge-0", 10)
	id, p, granted := w.acceptDirect("f", e)
	if p == nil {
		t.Fatal("no slot was reserved")
	}
	g := w.settle(p, granted)
	if g.GetFence() != w.index || g.GetReplica() != "f-0" || g.GetTryNumber() != 1 || g.GetMaxTries() != 3 || g.GetDeadlineMs() == 0 {
		t.Fatalf("grant %v", g)
	}
	w.proposeUntilIdle()
	if s := w.getCall(id); s.State != fsm.Running || len(w.sendGrants(e)) != 0 {
		t.Errorf("state %v, want Running with no grant on the stream", s.State)
	}
	w.respond(e, w.assigner.attempts[id], 200)
	w.proposeUntilIdle()
	if s := w.getCall(id); s.State != fsm.Succeeded {
		t.Errorf("%v", s.State)
	}
	if q := w.assigner.queues["f"]; q.usedSlots != 0 || q.due.Len() != 0 || e.load != 0 || len(w.assigner.pendingGrants) != 0 {
		t.Errorf("left: %d slots, %d due, load %d, %d pending", q.usedSlots, q.due.Len(), e.load, len(w.assigner.pendingGrants))
	}
}

func TestCallThatMustWaitGetsNoReservation(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(w *fixture, e *session){
		"no table": func(w *fixture, _ *session) { w.assigner.tableSynced = false },
		"no such function": func(w *fixture, _ *session) {
			delete(w.functions, "f")
			w.assigner.setFunction(Function{Name: "f"}, false, w.now)
		},
		"no ready replica":                    func(w *fixture, _ *session) { w.setFunction("f", 1, 1) },
		"no slot":                             func(w *fixture, _ *session) { w.accept("f"); w.proposeUntilIdle() },
		"earlier calls are queued":            func(w *fixture, _ *session) { w.accept("f") },
		"the edge is full":                    func(w *fixture, e *session) { e.capacity = 0 },
		"the edge has no stream":              func(w *fixture, e *session) { w.assigner.closeStream(e) },
		"another function waits for the edge": func(w *fixture, _ *session) { w.setFunction("g", 1, 1, "g-0"); w.accept("g") },
		"the session ends":                    func(_ *fixture, e *session) { e.expiring = true },
	} {
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		e := w.connectEdge("edge-0", 1)
		prepare(w, e)
		id, p, _ := w.acceptDirect("f", e)
		if p != nil || w.getCall(id).State != fsm.Queued {
			t.Errorf("%s: granted with its accept, %v", name, w.getCall(id).State)
		}
	}
}

func TestFailedReservationReleasesSlot(t *testing.T) {
	t.Parallel()
	t.Run("never proposed", func(t *testing.T) {
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		e := w.connectEdge("edge-0", 1)
		p := w.assigner.reserveSlot(raftcmd.ID{1}, "f", e.ID, w.now)
		w.settle(p, nil)
		if w.assigner.queues["f"].usedSlots != 0 || e.load != 0 {
			t.Error("the slot was leaked")
		}
	})
	t.Run("the session ended in between", func(t *testing.T) {
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		e := w.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		p := w.assigner.reserveSlot(id, "f", e.ID, w.now)
		grant := (&Reservation{w.assigner, p}).Grant()
		w.commit(raftcmd.EndSession{Session: e.ID})
		results := w.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		if w.settle(p, &results[1]) != nil || results[1].Code != fsm.Stale {
			t.Fatalf("%+v", results)
		}
		other := w.connectEdge("edge-1", 1)
		w.proposeUntilIdle()
		if g := w.sendGrants(other); len(g) != 1 || g[0].ID != id {
			t.Errorf("another edge got %v", g)
		}
	})
	t.Run("the stream ended in between", func(t *testing.T) {
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		e, other := w.connectEdge("edge-0", 1), w.connectEdge("edge-1", 1)
		id := raftcmd.ID{1}
		p := w.assigner.reserveSlot(id, "f", e.ID, w.now)
		w.assigner.closeStream(e)
		results := w.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{w.assigner, p}).Grant())
		if g := w.settle(p, &results[1]); g != nil {
			t.Errorf("the edge was sent a grant that has been released: %v", g)
		}
		w.proposeUntilIdle()
		if g := w.sendGrants(other); len(g) != 1 || g[0].ID != id || w.getCall(id).Attempts != 1 {
			t.Errorf("another edge got %v, attempts %d", g, w.getCall(id).Attempts)
		}
	})
	t.Run("committed although the outcome was unknown", func(t *testing.T) {
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		e := w.connectEdge("edge-0", 1)
		id := raftcmd.ID{1}
		p := w.assigner.reserveSlot(id, "f", e.ID, w.now)
		grant := (&Reservation{w.assigner, p}).Grant()
		w.settle(p, nil)
		w.commit(raftcmd.Accept{ID: id, Function: "f"}, grant)
		w.proposeUntilIdle()
		if g := w.sendGrants(e); len(g) != 1 || g[0].ID != id {
			t.Fatalf("the stream carried %v", g)
		}
		w.respond(e, w.assigner.attempts[id], 200)
		w.proposeUntilIdle()
		if q := w.assigner.queues["f"]; w.getCall(id).State != fsm.Succeeded || q.usedSlots != 0 || q.due.Len() != 0 || e.load != 0 {
			t.Errorf("%v, %d slots, %d due, load %d", w.getCall(id).State, q.usedSlots, q.due.Len(), e.load)
		}
	})
}

// A direct grant is not released while the edge reports that it is still waiting for the response to its
// submission. If that response is lost, the grant is missing from two lists and is then sent on the stream.
func TestLostDirectGrantIsResentOnStream(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	e := w.connectEdge("edge-0", 1)
	id, p, granted := w.acceptDirect("f", e)
	if w.settle(p, granted) == nil {
		t.Fatal("no grant")
	}
	awaitingResponse := []*wire.Held{{Id: id[:]}}
	for range 5 {
		w.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true, Held: awaitingResponse}, w.now)
		w.advanceClock(time.Second, e)
	}
	if s := w.getCall(id); s.State != fsm.Running || s.Attempts != 1 {
		t.Fatalf("while the edge waits for its response: %v", s.State)
	}
	w.sendGrants(e)
	for range 2 {
		w.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true}, w.now)
	}
	w.proposeUntilIdle()
	if g := w.sendGrants(e); len(g) != 1 || g[0].ID != id || w.getCall(id).Attempts != 1 {
		t.Errorf("want the grant on the stream, with no attempt used: %v, attempts %d", g, w.getCall(id).Attempts)
	}
}

func TestCallSubmittedTwiceIsGrantedOnce(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 2, 2, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.accept("f") // first submitted without a reservation, then again with one
	w.assigner.runnable = nil
	w.assigner.queues["f"].runnable = false
	w.assigner.queues["f"].due.Pop()
	p := w.assigner.reserveSlot(id, "f", e.ID, w.now)
	w.assigner.queues["f"].due.Push(queuedCall{w.getCall(id).Seq, id})
	results := w.commit(raftcmd.Accept{ID: id, Function: "f"}, (&Reservation{w.assigner, p}).Grant())
	if !results[0].Repeated || w.settle(p, &results[1]) == nil {
		t.Fatalf("%+v", results)
	}
	w.assigner.markRunnable(w.assigner.queues["f"])
	w.proposeUntilIdle()
	w.respond(e, w.assigner.attempts[id], 200)
	w.proposeUntilIdle()
	if q := w.assigner.queues["f"]; len(w.sendGrants(e)) != 0 || w.getCall(id).State != fsm.Succeeded || q.usedSlots != 0 || e.load != 0 {
		t.Errorf("%v, %d slots, load %d", w.getCall(id).State, q.usedSlots, e.load)
	}
}
