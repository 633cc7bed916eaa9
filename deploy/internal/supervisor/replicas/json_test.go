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

// Scalers of other releases read these events and responses.
func TestAgentAPIJSONIsStable(t *testing.T) {
	t.Parallel()
	f := New(Options{
		Namespace: "test", ProcessManager: processManager, Ports: testPorts, Log: slog.New(slog.DiscardHandler),
	},
		[]manifest.Function{
			{Name: "pinned", Command: []string{demoExecutable}, Dir: testDir, Annotations: map[string]string{"A": "b"}},
			{Name: "debugged", DebugURL: "http://127.0.0.1:1"},
		})
	t.Cleanup(f.Stop)
	f.PublishComponent(wire.LocalComponent{Name: "queue-0", PID: 41, Alive: true})
	watch := f.Watch()
	defer f.Unwatch(watch)
	transcript := bytes.NewBuffer(bytes.Join(watch.First, nil))
	record := func(scaled wire.LocalScaled, err error) {
		text, _ := json.Marshal(scaled)
		fmt.Fprintf(transcript, "%s %v\n", text, err)
	}
	record(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1}))
	record(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 4, IfRevision: 1}))
	record(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 9}))
	record(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1, Replicas: 1025}))
	record(f.Scale(wire.LocalScale{Function: "debugged", Epoch: 5}))
	record(f.Scale(wire.LocalScale{Function: "nobody", Epoch: 5}))
	record(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 9}))
	f.PublishComponent(wire.LocalComponent{Name: "queue-0"})
	f.Remove([]string{"debugged"}, func() {})
	record(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	record(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	for range 3 { // later events contain a pid, which varies
		transcript.Write(<-watch.Next)
	}
	testkit.CompareGolden(t, "socket.txt", transcript.String())
}
