package dispatch

import "testing"

// A worker is a replica that connects to one edge. Its calls go through that edge until the edge is at
// capacity.
func TestWorkerCallsPreferEdgeWithWorkerConnection(t *testing.T) {
	fx := newFixture(t)
	otherEdge, workerEdge := fx.connectEdge("other", 10), fx.connectEdge("holder", 3)
	fx.setFunction("f", 10, 10, "ws-1")
	f := fx.functions["f"]
	f.WorkerSessions = map[string]uint64{"ws-1": workerEdge.ID}
	fx.functions["f"] = f
	fx.assigner.setFunction(f, true, fx.now)
	if _, reserved, _ := fx.acceptWithDirectGrant("f", otherEdge); reserved != nil {
		t.Error("another edge makes the first attempt")
	}
	for range 3 {
		fx.acceptCall("f")
	}
	fx.proposeUntilIdle()
	if viaWorkerEdge, viaOther := len(fx.sendGrants(workerEdge)), len(fx.sendGrants(otherEdge)); viaWorkerEdge != 3 ||
		viaOther != 1 {
		t.Errorf("the worker's edge delivers %d calls, and the other edge %d", viaWorkerEdge, viaOther)
	}
}
