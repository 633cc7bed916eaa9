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
		if delivery, _ := DeliveryOf(calls[len(calls)-1]); issued[id] || delivery.MessageID != id {
			t.Fatalf("%s is repeated, or differs from the delivered ID %s", id, delivery.MessageID)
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
		if publish(n) != publish(n.restart()) || n.state().Stream("s").Info().GenerationOf(1) != original {
			t.Errorf("restore %d: the generation must change once, and only for new messages", i)
		}
		if i == 3 {
			backup = n
		}
	}
}
