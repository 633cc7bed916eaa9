package stream

import "testing"

func TestMessageIDsDoNotRepeatAfterRestores(t *testing.T) {
	backup := newSubscribedNode(t, "s")
	issued := map[string]bool{}
	publish := func(n *node) Generation {
		t.Helper()
		result := n.publish("s")
		id := Generation(result.ID).MessageID(result.IssuedID)
		calls := n.calls()
		if issued[id] {
			t.Fatalf("the message ID %s was issued twice", id)
		}
		if delivery, _ := DeliveryOf(calls[len(calls)-1]); delivery.MessageID != id {
			t.Fatalf("delivered message ID = %s, want %s", delivery.MessageID, id)
		}
		issued[id] = true
		return Generation(result.ID)
	}
	original := publish(backup)
	for i := range uint64(5) {
		n := backup.restart()
		n.sequenceFloor = i * 1000
		if i == 2 { // a node that has joined since then takes over before the first message
			n.sweep()
			n.sequenceFloor = 0
		}
		restored := publish(n)
		if got := publish(n.restart()); got != restored {
			t.Errorf("restore %d: generation after a restart = %v, want it to stay %v", i, got, restored)
		}
		if got := n.state().Stream("s").Info().GenerationOf(1); got != original {
			t.Errorf("restore %d: generation of the first message = %v, want it to stay %v", i, got, original)
		}
		if i == 3 {
			backup = n
		}
	}
}
