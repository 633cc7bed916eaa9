package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// setSyncLimits sets the concurrency limits for sync calls (requests whose caller waits for the response) of
// a function and of each of its replicas. 0 means no limit.
func (fx *fixture) setSyncLimits(name string, functionLimit, replicaLimit int) {
	s := specWithRetries(nil)
	s.NumberParallelRequestSync = functionLimit
	s.NumberParallelRequestPerPodSync = replicaLimit
	fx.functions[name] = Function{Name: name, Spec: s}
	// true means that the function is in the function table.
	fx.assigner.setFunction(fx.functions[name], true, fx.now)
}

// poolReport returns an edge's report of how many slots it holds and wants in one pool. A slot permits one
// concurrent sync call, and a pool is the slots under one limit, which the leader divides among the edges.
// The limit is that of the named replica, or that of the whole function if replica is empty.
func poolReport(replica string, held, wanted uint32) *wire.Slots {
	p := &wire.Slots{Replica: replica, Held: held, Wanted: wanted}
	if replica != "" {
		p.Instance = "incarnation-1"
	}
	return p
}

// slotReport returns an edge's report for one function. appliedVersion is the version of the last slot grant
// that the edge has applied. A slot grant tells an edge its new total of slots in a pool.
func slotReport(appliedVersion uint64, function string, pools ...*wire.Slots) *wire.SlotReport {
	return &wire.SlotReport{Applied: appliedVersion, Functions: []*wire.FunctionSlots{{Function: function, Pools: pools}}}
}

// takeSlotGrants empties the edge's send queue. It returns the slot grants in it, each formatted as
// "function/replica:slots ", and their highest version.
func (fx *fixture) takeSlotGrants(s *session) (text string, version uint64) {
	outbox := s.stream.outbox
	s.stream.outbox = nil
	for _, item := range outbox {
		for _, share := range item.message.GetSlots().GetShares() {
			text += fmt.Sprintf("%s/%s:%d ", share.GetFunction(), share.GetReplica(), share.GetGranted())
		}
		version = max(version, item.message.GetSlots().GetVersion())
	}
	return text, version
}

// wantSlotGrants checks the text that takeSlotGrants returns, and returns the version.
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
	// 10 is the edge's capacity for async calls, which plays no part in these tests.
	edge := fx.connectEdge("edge-0", 10)
	fx.takeSlotGrants(edge)
	fx.assigner.handleMessage(edge, &wire.DeliverUp{
		Up: &wire.DeliverUp_Slots{Slots: slotReport(0, "f", poolReport("", 0, 9), poolReport("f-0", 0, 9))},
	}, fx.now)
	fx.wantSlotGrants(edge, "") // the edge learned of the limit before the leader did
	fx.setSyncLimits("f", 7, 0)
	fx.wantSlotGrants(edge, "f/:7 ")
	fx.setSyncLimits("f", 0, 3)
	fx.wantSlotGrants(edge, "f/f-0:3 ")
	delete(fx.functions, "f")
	fx.assigner.setFunction(Function{Name: "f"}, false, fx.now)
	fx.wantSlotGrants(edge, "")
}

func TestSyncSlotsOfEndedSessionAreReassigned(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setSyncLimits("f", 0, 4)
	edgeA, edgeB := fx.connectEdge("edge-0", 10), fx.connectEdge("edge-1", 10)
	fx.assigner.handleSlotReport(edgeA, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	fx.takeSlotGrants(edgeB)
	fx.wantSlotGrants(edgeA, "f/f-0:4 ")
	fx.assigner.handleSlotReport(edgeB, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	version := fx.wantSlotGrants(edgeA, "f/f-0:2 ")
	fx.wantSlotGrants(edgeB, "")
	// One of the four calls has ended.
	fx.assigner.handleSlotReport(edgeA, slotReport(version, "f", poolReport("f-0", 3, 3)), fx.now)
	fx.wantSlotGrants(edgeB, "f/f-0:1 ")
	fx.commit(raftcmd.EndSession{Session: edgeA.ID})
	fx.wantSlotGrants(edgeB, "f/f-0:4 ")
	version = fx.assigner.syncSlots.version
	fx.assigner.handleSlotReport(edgeB, slotReport(version, "f"), fx.now)
	if n := len(fx.assigner.syncSlots.poolsByFunction); n != 0 {
		t.Errorf("%d functions have pools after all slots were released, want 0", n)
	}
	if n := fx.assigner.syncSlots.poolCount; n != 0 {
		t.Errorf("poolCount after all slots were released = %d, want 0", n)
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
	edgeA, edgeB := fx.assigner.sessions[ids[0]], fx.assigner.sessions[ids[1]]
	// Two edges reconnect to the new leader, "queue-1". Hello, an edge's first message, reports its slots.
	fx.assigner.attachStream(edgeA, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 0, 4))}, "queue-1", fx.now)
	fx.takeSlotGrants(edgeA)
	fx.assigner.handleSlotReport(edgeA, slotReport(0, "f", poolReport("f-0", 0, 4)), fx.now)
	fx.wantSlotGrants(edgeA, "")
	fx.assigner.attachStream(edgeB, &wire.Hello{Slots: slotReport(0, "f", poolReport("f-0", 3, 3))}, "queue-1", fx.now)
	if got, _ := fx.takeSlotGrants(edgeB); got != "" {
		t.Fatalf("edge-2 has not reported yet, but edge-1 was granted %q", got)
	}
	fx.wantSlotGrants(edgeA, "")
	// Only the sessions of edgeA and edgeB are renewed, so the third expires.
	fx.advanceClock(wire.EdgeSessionTTL, edgeA, edgeB)
	fx.wantSlotGrants(edgeA, "f/f-0:1 ")
}

func TestSingleSyncSlotRotatesBetweenEdges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setSyncLimits("f", 1, 0)
	edgeA, edgeB := fx.connectEdge("edge-0", 10), fx.connectEdge("edge-1", 10)
	for _, s := range []*session{edgeA, edgeB} {
		fx.assigner.handleSlotReport(s, slotReport(0, "f", poolReport("", 0, 1)), fx.now)
	}
	firstGrants, version := fx.takeSlotGrants(edgeA)
	holder, waiter := edgeA, edgeB
	if firstGrants == "" {
		firstGrants, version = fx.takeSlotGrants(edgeB)
		holder = edgeB
		waiter = edgeA
	} else {
		fx.takeSlotGrants(edgeB)
	}
	if firstGrants != "f/:1 " {
		t.Fatalf("first slot grants = %q, want %q", firstGrants, "f/:1 ")
	}
	fx.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 1, 1)), fx.now)
	revocation := ""
	for range 4 {
		nextTickAt := fx.assigner.nextTickTime()
		if nextTickAt.Sub(fx.now) > time.Second {
			t.Fatalf("the next tick is in %s, want at most 1s", nextTickAt.Sub(fx.now))
		}
		fx.advanceClock(nextTickAt.Sub(fx.now), edgeA, edgeB)
		revocation, version = fx.takeSlotGrants(holder)
		if revocation != "" {
			break
		}
	}
	if revocation != "f/:0 " {
		t.Fatalf("the slot's holder was sent %q, want the revocation %q", revocation, "f/:0 ")
	}
	fx.wantSlotGrants(waiter, "")
	fx.assigner.handleSlotReport(holder, slotReport(version, "f", poolReport("", 0, 1)), fx.now)
	fx.wantSlotGrants(waiter, "f/:1 ")
}
