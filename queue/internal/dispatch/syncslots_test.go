package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (fx *fixture) setSyncLimits(name string, total, perReplica int) {
	s := specWithRetries(nil)
	s.NumberParallelRequestSync, s.NumberParallelRequestPerPodSync = total, perReplica
	fx.functions[name] = Function{Name: name, Spec: s}
	fx.assigner.setFunction(fx.functions[name], true, fx.now)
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
func (fx *fixture) takeSlotGrants(s *session) (text string, version uint64) {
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

func (fx *fixture) wantSlotGrants(s *session, want string) (version uint64) {
	fx.t.Helper()
	got, version := fx.takeSlotGrants(s)
	if got != want {
		fx.t.Fatalf("slot grants %q, want %q", got, want)
	}
	return version
}

func TestSyncSlotsFollowConfiguredLimits(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	e := fx.connectEdge("edge-0", 10)
	fx.takeSlotGrants(e)
	fx.assigner.handleMessage(e, &wire.DeliverUp{
		Up: &wire.DeliverUp_Slots{Slots: slotReport(0, "f", poolReport("", 0, 9), poolReport("f-0", 0, 9))},
	}, fx.now)
	fx.wantSlotGrants(e, "") // the edge learned of the limit before the leader did
	fx.setSyncLimits("f", 7, 0)
	fx.wantSlotGrants(e, "f/:7 ")
	fx.setSyncLimits("f", 0, 3)
	fx.wantSlotGrants(e, "f/f-0:3 ")
	delete(fx.functions, "f")
	fx.assigner.setFunction(Function{Name: "f"}, false, fx.now)
	fx.wantSlotGrants(e, "")
}

func TestSyncSlotsOfEndedSessionAreReassigned(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setSyncLimits("f", 0, 4)
	a, b := fx.connectEdge("edge-0", 10), fx.connectEdge("edge-1", 10)
	fx.assigner.handleSlotReport(a, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	fx.takeSlotGrants(b)
	if got, _ := fx.takeSlotGrants(a); got != "f/f-0:4 " {
		t.Fatalf("the first edge was given %q", got)
	}
	fx.assigner.handleSlotReport(b, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	version := fx.wantSlotGrants(a, "f/f-0:2 ")
	fx.wantSlotGrants(b, "")
	// One of the four calls has ended.
	fx.assigner.handleSlotReport(a, slotReport(version, "f", poolReport("f-0", 3, 3)), fx.now)
	fx.wantSlotGrants(b, "f/f-0:1 ")
	fx.commit(raftcmd.EndSession{Session: a.ID})
	fx.wantSlotGrants(b, "f/f-0:4 ")
	version = fx.assigner.syncSlots.version
	fx.assigner.handleSlotReport(b, slotReport(version, "f"), fx.now)
	if len(fx.assigner.syncSlots.functions) != 0 || fx.assigner.syncSlots.poolCount != 0 {
		t.Errorf("%d empty pools remain", fx.assigner.syncSlots.poolCount)
	}
}

// A new leader grants no slots until every edge has reported the slots that it holds, or has lost its
// session.
func TestNewLeaderGrantsSyncSlotsAfterAllEdgesReport(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setSyncLimits("f", 0, 4)
	fx.connectEdge("edge-0", 10)
	fx.connectEdge("edge-1", 10)
	fx.connectEdge("edge-2", 10)
	fx.changeLeader()
	ids := make([]uint64, 0, 3)
	for id := range fx.assigner.sessions {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	a, b := fx.assigner.sessions[ids[0]], fx.assigner.sessions[ids[1]]
	fx.assigner.attachStream(a, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 0, 4))}, "queue-1", fx.now)
	fx.takeSlotGrants(a)
	fx.assigner.handleSlotReport(a, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	fx.wantSlotGrants(a, "")
	fx.assigner.attachStream(b, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 3, 3))}, "queue-1", fx.now)
	if got, _ := fx.takeSlotGrants(b); got != "" {
		t.Fatalf("edge-2 has not reported yet, but edge-1 was granted %q", got)
	}
	fx.wantSlotGrants(a, "")
	fx.advanceClock(wire.EdgeSessionTTL, a, b)
	fx.wantSlotGrants(a, "f/f-0:1 ")
}

func TestSingleSyncSlotRotatesBetweenEdges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setSyncLimits("f", 1, 0)
	a, b := fx.connectEdge("edge-0", 10), fx.connectEdge("edge-1", 10)
	for _, s := range []*session{a, b} {
		fx.assigner.handleSlotReport(s, slotReport(0, "f", poolReport("", 0, 1)), fx.now)
	}
	first, version := fx.takeSlotGrants(a)
	holder, waiter := a, b
	if first == "" {
		first, version = fx.takeSlotGrants(b)
		holder, waiter = b, a
	} else {
		fx.takeSlotGrants(b)
	}
	if first != "f/:1 " {
		t.Fatalf("given %q", first)
	}
	fx.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 1, 1)), fx.now)
	revocation := ""
	for range 4 {
		at := fx.assigner.nextTickTime()
		if at.Sub(fx.now) > time.Second {
			t.Fatalf("the next tick is too late, in %v", at.Sub(fx.now))
		}
		fx.advanceClock(at.Sub(fx.now), a, b)
		revocation, version = fx.takeSlotGrants(holder)
		if revocation != "" {
			break
		}
	}
	if revocation != "f/:0 " {
		t.Fatalf("the slot's holder was sent %q", revocation)
	}
	fx.wantSlotGrants(waiter, "")
	fx.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 0, 1)), fx.now)
	fx.wantSlotGrants(waiter, "f/:1 ")
}
