package natsserver

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// An edge that must deliver an event to many replicas asks other edges to share the work (wire.SubjectEventShare). It
// then has an open request to each of them, for every event in progress. The NATS server silently rejects a client's
// subscriptions beyond maxSubscriptions, so the requests must not need a subscription each.
func TestConcurrentRequestsShareOneSubscription(t *testing.T) {
	t.Parallel()
	const requestCount = 100
	keys := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: keys.publicKeys})
	// peer plays the edge that is asked to help; "helper" is its ID.
	peer, _ := keys.connect(t, s.URL(), RoleEdge)
	if _, err := peer.Subscribe(wire.SubjectEventShare+".helper", func(m *nats.Msg) {
		_ = m.Respond([]byte("done"))
	}); err != nil {
		t.Fatal(err)
	}
	if err := peer.FlushTimeout(testkit.Deadline); err != nil {
		t.Fatal(err)
	}
	// The requester uses the production client (package busclient), which reads its private key (seed) from a file.
	seed, err := keys.keyPairs[RoleEdge].Seed()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "seed")
	if err := os.WriteFile(file, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	edge, err := busclient.Connect(t.Context(), busclient.Options{
		URLs:     []string{s.URL()},
		Name:     "e",
		Role:     string(RoleEdge),
		SeedFile: file,
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()
	var replies atomic.Int64
	for range requestCount { // all requests stay open until the last has been sent
		stop, err := edge.RequestStream(wire.SubjectEventShare+".helper", &wire.EventShare{}, func(reply []byte, err error) {
			if string(reply) != "done" || err != nil {
				t.Errorf("reply to RequestStream() = %q, %v, want %q", reply, err, "done")
			}
			replies.Add(1)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
	}
	testkit.Eventually(t, 20*time.Second, "all requests get a reply", func() bool {
		return replies.Load() == requestCount
	})
}
