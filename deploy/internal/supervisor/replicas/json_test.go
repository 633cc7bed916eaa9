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

// Scalers of other releases read these events and answers.
func TestTheJSONOnTheSocketStays(t *testing.T) {
	t.Parallel()
	f := New(Options{Namespace: "test", Host: host, Ports: spare, Log: slog.New(slog.DiscardHandler)},
		[]manifest.Function{
			{Name: "pinned", Command: []string{demo}, Dir: folder, Annotations: map[string]string{"A": "b"}},
			{Name: "debugged", DebugURL: "http://127.0.0.1:1"},
		})
	t.Cleanup(f.Stop)
	f.SetComponent(wire.LocalComponent{Name: "queue-0", PID: 41, Alive: true})
	watch := f.Watch()
	defer f.Unwatch(watch)
	all := bytes.NewBuffer(bytes.Join(watch.First, nil))
	answer := func(scaled wire.LocalScaled, err error) {
		text, _ := json.Marshal(scaled)
		fmt.Fprintf(all, "%s %v\n", text, err)
	}
	answer(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1}))
	answer(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 4, IfRevision: 1}))
	answer(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 9}))
	answer(f.Scale(wire.LocalScale{Function: "pinned", Epoch: 5, IfRevision: 1, Replicas: 1025}))
	answer(f.Scale(wire.LocalScale{Function: "debugged", Epoch: 5}))
	answer(f.Scale(wire.LocalScale{Function: "nobody", Epoch: 5}))
	answer(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 9}))
	f.SetComponent(wire.LocalComponent{Name: "queue-0"})
	f.Remove([]string{"debugged"}, func() {})
	answer(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	answer(f.Wake(wire.LocalWake{Function: "pinned", IfRevision: 1}))
	for range 3 { // later events name a process
		all.Write(<-watch.Next)
	}
	testkit.Pinned(t, "socket.txt", all.String())
}
