package harness

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// WaitForTable waits until all running edges and queue nodes have the same function table. A change that the test has
// seen on one of them has then reached them all. Programs that are paused or cut off from the message bus must be
// named in except. The stack must not use internal TLS.
func WaitForTable(t testing.TB, c *cluster.Cluster, except ...string) {
	t.Helper()
	running := func(prefix string) []string {
		return slices.DeleteFunc(c.Names(prefix), func(name string) bool { return slices.Contains(except, name) })
	}
	// The metrics show only a table's epoch, so ask for digests as a new leading scaler does.
	options := busclient.Options{
		Name:     "test",
		Role:     "scaler",
		SeedFile: filepath.Join(c.State, "secrets", "bus-scaler.seed"),
		Log:      slog.New(slog.DiscardHandler),
	}
	for _, node := range running("queue-") {
		options.URLs = append(options.URLs, fmt.Sprintf("nats://127.0.0.1:%d", c.Ports()[node]["bus"]))
	}
	bus, err := busclient.Connect(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	err = cluster.Poll(t.Context(), testkit.Deadline, func() error {
		return compareTables(t.Context(), bus, append(running("edge-"), running("queue-")...))
	})
	if err != nil {
		t.Fatalf("the function table has not reached every program: %v", err)
	}
}

// WaitForReadyEverywhere waits until the function has exactly wantCount ready replicas, and all running edges and
// queue nodes know them.
func WaitForReadyEverywhere(t testing.TB, c *cluster.Cluster, function string, wantCount int) {
	t.Helper()
	WaitForReadyReplicas(c.With(t), function, wantCount)
	WaitForTable(t, c)
}

// compareTables returns an error unless all the programs report the same digest of their function table.
func compareTables(ctx context.Context, bus *busclient.Bus, programs []string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // a program that is still connecting misses the request
	defer cancel()
	digests := make(chan *wire.TableDigest)
	stop, err := bus.RequestStream(wire.SubjectDigestRequest, &wire.TableAsk{}, func(reply []byte, err error) {
		digest := &wire.TableDigest{}
		if err == nil && proto.Unmarshal(reply, digest) == nil {
			select {
			case digests <- digest:
			case <-ctx.Done():
			}
		}
	})
	if err != nil {
		return err
	}
	defer stop()
	var previous *wire.TableDigest
	for silent := slices.Clone(programs); len(silent) > 0; {
		select {
		case digest := <-digests:
			i := slices.Index(silent, digest.GetSender())
			if i < 0 {
				continue
			}
			if previous != nil && digest.GetHash() != previous.GetHash() { // the hash covers each record's version
				return fmt.Errorf("{%v} differs from {%v}", digest, previous)
			}
			previous = digest
			silent = slices.Delete(silent, i, i+1)
		case <-ctx.Done():
			return fmt.Errorf("no digest from %v", silent)
		}
	}
	return nil
}
