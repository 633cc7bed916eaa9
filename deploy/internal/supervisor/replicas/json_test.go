package replicas

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The agent API is how a scaler controls the replicas that run here. Its events and responses must not change, because
// the scaler may be of another SlimFaas release.
func TestAgentAPIJSONIsStable(t *testing.T) {
	t.Parallel()
	fleet := New(Options{
		Namespace:      "test",
		ProcessManager: processManager,
		Ports:          testPorts,
		Log:            slog.New(slog.DiscardHandler),
	},
		[]manifest.Function{
			// "pinned" is an ordinary function. "debugged" is run by the user, so it cannot be scaled.
			{Name: "pinned", Command: []string{stubExecutable}, Dir: testDir, Annotations: map[string]string{"A": "b"}},
			{Name: "debugged", DebugURL: "http://127.0.0.1:1"},
		})
	t.Cleanup(fleet.Stop)
	fleet.PublishComponent(wire.LocalComponent{Name: "queue-0", PID: 41, Alive: true})
	watch := fleet.Watch()
	defer fleet.Unwatch(watch)
	transcript := bytes.NewBuffer(bytes.Join(watch.First, nil))
	record := func(scaled wire.LocalScaled, err error) {
		text, _ := json.Marshal(scaled)
		fmt.Fprintf(transcript, "%s %v\n", text, err)
	}
	// Epoch is the scaler's fencing token, and IfRevision must match the function's revision, which is 1. The
	// first request succeeds. The next ones fail: stale epoch, wrong revision, more than 1024 replicas, and
	// so on.
	record(fleet.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1}))
	record(fleet.Scale(wire.LocalScale{Function: "pinned", Epoch: 4, IfRevision: 1}))
	record(fleet.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 9}))
	record(fleet.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1, Replicas: 1025}))
	record(fleet.Scale(wire.LocalScale{Function: "debugged", Epoch: 5}))
	record(fleet.Scale(wire.LocalScale{Function: "nobody", Epoch: 5}))
	record(fleet.Wake(wire.LocalWake{Function: "pinned", IfRevision: 9}))
	fleet.PublishComponent(wire.LocalComponent{Name: "queue-0"})
	// The callback would wait for the proxies to notice the removal, but there are none here.
	fleet.Remove([]string{"debugged"}, func() {})
	record(fleet.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	record(fleet.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	for range 3 { // later events contain a pid, which varies
		transcript.Write(<-watch.Next)
	}
	testkit.CompareGolden(t, "socket.txt", transcript.String())
}
