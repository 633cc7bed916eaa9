package natsserver

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// When an edge fans out a large event, it has an open request to every edge that shares the work, and it may
// handle several such events at once. The server silently rejects a client's 65th subscription, so the
// requests must not need one each.
func TestConcurrentRequestsShareOneSubscription(t *testing.T) {
	t.Parallel()
	const requests = 100
	k := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: k.public})
	peer, _ := k.connect(t, s.URL(), RoleEdge)
	if _, err := peer.Subscribe(wire.SubjectEventShare+".helper", func(m *nats.Msg) {
		_ = m.Respond([]byte("done"))
	}); err != nil {
		t.Fatal(err)
	}
	if err := peer.Flush(); err != nil {
		t.Fatal(err)
	}
	seed, err := k.pair[RoleEdge].Seed()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "seed")
	if err := os.WriteFile(file, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	edge, err := nc.Connect(t.Context(), nc.Options{
		URLs: []string{s.URL()}, Name: "e", Role: string(RoleEdge), SeedFile: file, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()
	var replies atomic.Int64
	for range requests { // all requests stay open until the last has been sent
		stop, err := edge.RequestStream(wire.SubjectEventShare+".helper", &wire.EventShare{}, func(reply []byte, err error) {
			if string(reply) != "done" || err != nil {
				t.Errorf("%q, %v", reply, err)
			}
			replies.Add(1)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
	}
	testkit.Eventually(t, 20*time.Second, "all requests get a reply", func() bool { return replies.Load() == requests })
}
