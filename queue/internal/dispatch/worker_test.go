package dispatch

import "testing"

// A worker's calls go through its edge until the edge is at capacity.
func TestWorkerCallsPreferEdgeWithWorkerConnection(t *testing.T) {
	fx := newFixture(t)
	// The edges can make 10 and 3 attempts at a time.
	otherEdge, workerEdge := fx.connectEdge("other", 10), fx.connectEdge("holder", 3)
	// The function allows 10 concurrent calls, in total and per replica. Its only replica is the worker ws-1.
	fx.setFunction("f", 10, 10, "ws-1")
	f := fx.functions["f"]
	f.WorkerSessions = map[string]uint64{"ws-1": workerEdge.ID}
	fx.functions["f"] = f
	// true means that the function is in the function table, as opposed to removed.
	fx.assigner.setFunction(f, true, fx.now)
	// otherEdge submits a call and offers to make the first attempt itself. reserved is nil if that is
	// declined.
	if _, reserved, _ := fx.acceptWithDirectGrant("f", otherEdge); reserved != nil {
		t.Error("an edge without the worker's connection got a direct grant")
	}
	for range 3 {
		fx.acceptCall("f")
	}
	// Commit the grants, each of which lets an edge make one attempt.
	fx.proposeUntilIdle()
	if got := len(fx.sendGrants(workerEdge)); got != 3 {
		t.Errorf("the worker's edge delivers %d calls, want 3", got)
	}
	if got := len(fx.sendGrants(otherEdge)); got != 1 {
		t.Errorf("the other edge delivers %d calls, want 1", got)
	}
}
