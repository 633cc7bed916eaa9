package natsserver

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRedialConnectsRouteThatHasLedToTheServerItself(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	addresses := testkit.FreeAddresses(t, 2)
	peerName := testkit.NewProxy(t, addresses[0]) // like a stale DNS record
	config := Config{Node: "queue-1", RoutesAddress: addresses[1], RoutesPassword: "secret", Keys: keys.publicKeys}
	peer := startServer(t, config)
	config.Node = "queue-0"
	config.RoutesAddress = addresses[0]
	config.Peers = []string{peerName.Addr()}
	var log logBuffer
	config.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	s := startServer(t, config)
	edge, _ := keys.connect(t, s.URL(), RoleEdge)
	records, err := edge.SubscribeSync(wire.SubjectRecord)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*time.Second, "the route to itself", func() bool {
		return strings.Contains(log.String(), "Duplicate Route")
	})

	peerName.SetTarget(addresses[1])
	if err := s.Redial(peerName.Addr()); err != nil {
		t.Fatalf("Redial() = %v, want no error", err)
	}
	scaler, _ := keys.connect(t, peer.URL(), RoleScaler)
	testkit.Eventually(t, 10*time.Second, "a record from the peer", func() bool {
		_ = scaler.Publish(wire.SubjectRecord, []byte("x"))
		_, err := records.NextMsg(10 * time.Millisecond)
		return err == nil
	})
	if got := edge.Stats().Reconnects; got != 0 {
		t.Errorf("the edge reconnected %d times, want 0", got)
	}
}
