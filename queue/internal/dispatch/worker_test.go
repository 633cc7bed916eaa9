package dispatch

import "testing"

func TestTheEdgeWithTheConnectionDeliversWhileItHasRoom(t *testing.T) {
	w := newWorld(t)
	other, holder := w.edge("other", 10), w.edge("holder", 3)
	w.function("f", 10, 10, "ws-1")
	f := w.functions["f"]
	f.Holders = map[string]uint64{"ws-1": holder.ID}
	w.functions["f"] = f
	w.assigner.setFunction(f, true, w.now)
	if _, reserved, _ := w.acceptDirect("f", other); reserved != nil {
		t.Error("another edge makes the first attempt")
	}
	for range 3 {
		w.accept("f")
	}
	w.propose()
	if near, far := len(w.sent(holder)), len(w.sent(other)); near != 3 || far != 1 {
		t.Errorf("the holder delivers %d calls, and the other edge %d", near, far)
	}
}
