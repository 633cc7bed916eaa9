package dispatch

import "testing"

func TestWorkerCallsPreferEdgeWithWorkerConnection(t *testing.T) {
	w := newFixture(t)
	other, workerEdge := w.connectEdge("other", 10), w.connectEdge("holder", 3)
	w.setFunction("f", 10, 10, "ws-1")
	f := w.functions["f"]
	f.Holders = map[string]uint64{"ws-1": workerEdge.ID}
	w.functions["f"] = f
	w.assigner.setFunction(f, true, w.now)
	if _, reserved, _ := w.acceptDirect("f", other); reserved != nil {
		t.Error("another edge makes the first attempt")
	}
	for range 3 {
		w.accept("f")
	}
	w.proposeUntilIdle()
	if viaWorkerEdge, viaOther := len(w.sendGrants(workerEdge)), len(w.sendGrants(other)); viaWorkerEdge != 3 || viaOther != 1 {
		t.Errorf("the worker's edge delivers %d calls, and the other edge %d", viaWorkerEdge, viaOther)
	}
}
