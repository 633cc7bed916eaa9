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

// An edge has a conversation with each edge that helps it with an event, and may have several large events at once. The server refuses a
// client's 65th subscription, and tells nobody who waits for an answer there.
func TestAHundredConversationsAreAllAnswered(t *testing.T) {
	t.Parallel()
	const talks = 100
	k := newKeyring(t)
	s := start(t, Config{Node: "queue-0", Keys: k.public})
	helper, _ := k.connect(t, s.URL(), RoleEdge)
	if _, err := helper.Subscribe(wire.SubjectEventShare+".helper", func(m *nats.Msg) { _ = m.Respond([]byte("done")) }); err != nil {
		t.Fatal(err)
	}
	if err := helper.Flush(); err != nil {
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
	edge, err := nc.Connect(t.Context(), nc.Options{URLs: []string{s.URL()}, Name: "e", Role: string(RoleEdge), SeedFile: file, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()
	var answered atomic.Int64
	for range talks { // all stay open until the last has begun
		stop, err := edge.Converse(wire.SubjectEventShare+".helper", &wire.EventShare{}, func(answer []byte, err error) {
			if string(answer) != "done" || err != nil {
				t.Errorf("%q, %v", answer, err)
			}
			answered.Add(1)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
	}
	testkit.Eventually(t, 20*time.Second, "all are answered", func() bool { return answered.Load() == talks })
}
