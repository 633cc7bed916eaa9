package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (w *fixture) setSyncLimits(name string, total, perReplica int) {
	s := specWithRetries(nil)
	s.NumberParallelRequestSync, s.NumberParallelRequestPerPodSync = total, perReplica
	w.functions[name] = Function{Name: name, Spec: s}
	w.assigner.setFunction(w.functions[name], true, w.now)
}

// poolReport returns an edge's report for one replica's pool, or for the function's pool if replica is empty.
func poolReport(replica string, held, wanted uint32) *wire.Slots {
	p := &wire.Slots{Replica: replica, Held: held, Wanted: wanted}
	if replica != "" {
		p.Instance = "incarnation-1"
	}
	return p
}

func slotReport(applied uint64, function string, pools ...*wire.Slots) *wire.SlotReport {
	return &wire.SlotReport{Applied: applied, Functions: []*wire.FunctionSlots{{Function: function, Pools: pools}}}
}

// takeSlotGrants empties the edge's send queue. It returns the slot grants in it, each formatted as
// "function/replica:slots ", and their highest version.
func (w *fixture) takeSlotGrants(s *session) (text string, version uint64) {
	out := s.stream.outbox
	s.stream.outbox = nil
	for _, item := range out {
		for _, share := range item.message.GetSlots().GetShares() {
			text += fmt.Sprintf("%s/%s:%d ", share.GetFunction(), share.GetReplica(), share.GetGiven())
		}
		version = max(version, item.message.GetSlots().GetVersion())
	}
	return text, version
}

func (w *fixture) wantSlotGrants(s *session, want string) (version uint64) {
	w.t.Helper()
	got, version := w.takeSlotGrants(s)
	if got != want {
		w.t.Fatalf("slot grants %q, want %q", got, want)
	}
	return version
}

func TestSyncSlotsFollowConfiguredLimits(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 10)
	w.takeSlotGrants(e)
	w.assigner.handleMessage(e, &wire.DeliverUp{Up: &wire.DeliverUp_Slots{Slots: slotReport(0, "f", poolReport("", 0, 9), poolReport("f-0", 0, 9))}}, w.now)
	w.wantSlotGrants(e, "") // the edge learned of the limit before the leader did
	w.setSyncLimits("f", 7, 0)
	w.wantSlotGrants(e, "f/:7 ")
	w.setSyncLimits("f", 0, 3)
	w.wantSlotGrants(e, "f/f-0:3 ")
	delete(w.functions, "f")
	w.assigner.setFunction(Function{Name: "f"}, false, w.now)
	w.wantSlotGrants(e, "")
}

func TestSyncSlotsOfEndedSessionAreReassigned(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setSyncLimits("f", 0, 4)
	a, b := w.connectEdge("edge-0", 10), w.connectEdge("edge-1", 10)
	w.assigner.handleSlotReport(a, slotReport(0, "f", poolReport("f-0", 0, 4)), w.now)
	w.takeSlotGrants(b)
	if got, _ := w.takeSlotGrants(a); got != "f/f-0:4 " {
		t.Fatalf("the first edge was given %q", got)
	}
	w.assigner.handleSlotReport(b, slotReport(0, "f", poolReport("f-0", 0, 4)), w.now)
	version := w.wantSlotGrants(a, "f/f-0:2 ")
	w.wantSlotGrants(b, "")
	w.assigner.handleSlotReport(a, slotReport(version, "f", poolReport("f-0", 3, 3)), w.now) // one of four calls has ended
	w.wantSlotGrants(b, "f/f-0:1 ")
	w.commit(raftcmd.EndSession{Session: a.ID})
	w.wantSlotGrants(b, "f/f-0:4 ")
	version = w.assigner.syncSlots.version
	w.assigner.handleSlotReport(b, slotReport(version, "f"), w.now)
	if len(w.assigner.syncSlots.functions) != 0 || w.assigner.syncSlots.poolCount != 0 {
		t.Errorf("%d empty pools remain", w.assigner.syncSlots.poolCount)
	}
}

// A new leader grants no slots until every edge has reported the slots that it holds, or has lost its
// session.
func TestNewLeaderGrantsSyncSlotsAfterAllEdgesReport(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setSyncLimits("f", 0, 4)
	w.connectEdge("edge-0", 10)
	w.connectEdge("edge-1", 10)
	w.connectEdge("edge-2", 10)
	w.changeLeader()
	ids := make([]uint64, 0, 3)
	for id := range w.assigner.sessions {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	a, b := w.assigner.sessions[ids[0]], w.assigner.sessions[ids[1]]
	w.assigner.attachStream(a, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 0, 4))}, "queue-1", w.now)
	w.takeSlotGrants(a)
	w.assigner.handleSlotReport(a, slotReport(0, "f", poolReport("f-0", 0, 4)), w.now)
	w.wantSlotGrants(a, "")
	w.assigner.attachStream(b, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 3, 3))}, "queue-1", w.now)
	if got, _ := w.takeSlotGrants(b); got != "" {
		t.Fatalf("edge-2 has not reported yet, but edge-1 was granted %q", got)
	}
	w.wantSlotGrants(a, "")
	w.advanceClock(wire.EdgeSessionTTL, a, b)
	w.wantSlotGrants(a, "f/f-0:1 ")
}

func TestSingleSyncSlotRotatesBetweenEdges(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setSyncLimits("f", 1, 0)
	a, b := w.connectEdge("edge-0", 10), w.connectEdge("edge-1", 10)
	for _, s := range []*session{a, b} {
		w.assigner.handleSlotReport(s, slotReport(0, "f", poolReport("", 0, 1)), w.now)
	}
	first, version := w.takeSlotGrants(a)
	holder, waiter := a, b
	if first == "" {
		first, version = w.takeSlotGrants(b)
		holder, waiter = b, a
	} else {
		w.takeSlotGrants(b)
	}
	if first != "f/:1 " {
		t.Fatalf("given %q", first)
	}
	w.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 1, 1)), w.now)
	revocation := ""
	for range 4 {
		at := w.assigner.nextTickTime()
		if at.Sub(w.now) > time.Second {
			t.Fatalf("the next tick is too late, in %v", at.Sub(w.now))
		}
		w.advanceClock(at.Sub(w.now), a, b)
		revocation, version = w.takeSlotGrants(holder)
		if revocation != "" {
			break
		}
	}
	if revocation != "f/:0 " {
		t.Fatalf("the slot's holder was sent %q", revocation)
	}
	w.wantSlotGrants(waiter, "")
	w.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 0, 1)), w.now)
	w.wantSlotGrants(waiter, "f/:1 ")
}
