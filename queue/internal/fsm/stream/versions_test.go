package stream

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Every release must get the same state from the same log.
func TestAppendCreatesStreamWithTheSameRetentionInEveryRelease(t *testing.T) {
	n := newNode(t)
	n.publish("s")
	if info := n.state().Stream("s").Info(); info.MaxAge != 24*time.Hour || info.MaxLength != 100000 {
		t.Errorf("retention = %v and %d messages, want 24h and 100000", info.MaxAge, info.MaxLength)
	}
}

func TestOnlyVersion4CountsTheBacklogOfAnEndedSubscription(t *testing.T) {
	const published = MaxQueuedDeliveries + 5 // some are calls, and some are not
	for version, want := range map[uint32]uint64{0: 0, Version2: 0, Version4: published} {
		n := newNode(t)
		n.apply(n.subscribeCommand("s", "f", &wire.StreamSubscribe{}))
		for range published {
			n.publish("s")
		}
		n.version = version
		result := n.apply(n.encode(&wire.StreamCommand{
			Stream:   "s",
			Function: "f",
			Command:  &wire.StreamCommand_Unsubscribe{Unsubscribe: true},
		}, nil))[0]
		if stored := n.restart().state().Stream("s").Info().Expired; result.Count != want || stored != want {
			t.Errorf("version %d: %d lost messages in the result and %d stored, want %d", version, result.Count, stored, want)
		}
	}
}
