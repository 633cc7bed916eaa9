package dockeragent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newInertDriver returns a driver that sends nothing to the engine, because its context is already canceled.
func newInertDriver(t *testing.T) *Driver {
	t.Helper()
	return newInertDriverIn(t, "")
}

// newInertDriverIn is newInertDriver with a state directory.
func newInertDriverIn(t *testing.T, stateDir string) *Driver {
	t.Helper()
	d := newDriverIn(t, stateDir, http.NotFound)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	d.rootCtx = canceled
	d.engineUnreachable = false
	t.Cleanup(d.wg.Wait)
	return d
}

// exitedContainer returns the containerInfo of a function whose container has exited.
func exitedContainer(name string) *containerInfo {
	c := runningContainerFixture()
	c.ID = name
	c.Name = "/" + name
	c.Config.Labels[function.AnnotationPort] = "8080"
	c.State = &container.State{
		Status:     container.StateExited,
		StartedAt:  "2026-01-02T03:04:05Z",
		FinishedAt: "2026-01-02T04:04:05Z",
	}
	return newContainerInfo(c, nil, nil)
}

// Scalers of other releases read these watch events and API responses, so their JSON must not change.
func TestFunctionJSONIsStable(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	initialRevision := d.Revision()
	d.hasSynced = true
	d.updateContainer("shop", exitedContainer("shop"), true)
	watcher := d.Watch()
	defer d.Unwatch(watcher)
	transcript := bytes.NewBuffer(bytes.Join(watcher.First, nil))
	recordResponse := func(scaled wire.LocalScaled, err error) {
		text, _ := json.Marshal(scaled)
		fmt.Fprintf(transcript, "%s %v\n", text, err)
	}
	recordResponse(d.Scale(wire.LocalScale{Function: "shop", Epoch: 5, IfRevision: initialRevision + 1}))
	recordResponse(d.Scale(wire.LocalScale{Function: "shop", Epoch: 4, IfRevision: initialRevision + 1}))
	recordResponse(d.Scale(wire.LocalScale{Function: "shop", Epoch: 5, IfRevision: 9}))
	recordResponse(d.Scale(wire.LocalScale{Function: "shop", Epoch: 5, IfRevision: initialRevision + 1, Replicas: 1025}))
	recordResponse(d.Scale(wire.LocalScale{Function: "nobody", Epoch: 5}))
	recordResponse(d.Wake(wire.LocalWake{Function: "shop", IfRevision: 9}))
	recordResponse(d.Wake(wire.LocalWake{Function: "shop", IfRevision: initialRevision + 1}))
	recordResponse(d.Wake(wire.LocalWake{Function: "shop", IfRevision: initialRevision + 1}))
	d.handleDisconnect()
	recordResponse(d.Scale(wire.LocalScale{Function: "shop", Epoch: 5}))
	components, workloads := d.Status()
	status, _ := json.Marshal(workloads)
	fmt.Fprintf(transcript, "status: %d components, %s\n", len(components), status)
	d.wg.Wait()
	shop := d.inventory.workloadByContainer["shop"]
	d.reconcile(shop) // no change, so no event
	d.updateContainer("shop", nil, true)
	d.reconcile(shop)
	d.publisher.endAbsence(d.publisher.absences["shop"])
	for len(watcher.Next) > 0 {
		transcript.Write(<-watcher.Next)
	}
	if revisionTime := time.UnixMicro(int64(initialRevision)); time.Since(revisionTime).Abs() > time.Hour {
		t.Errorf("revisions start at %d, so the next agent may reuse one", initialRevision)
	}
	text := transcript.Bytes()
	for i := range uint64(6) {
		text = bytes.ReplaceAll(text, fmt.Append(nil, initialRevision+i), fmt.Appendf(nil, "START+%d", i))
	}
	testkit.CompareGolden(t, "functions.txt", string(text))
}

// Other releases write and read this file. Loading and saving it must reproduce the same bytes.
func TestStateFileJSONIsStable(t *testing.T) {
	t.Parallel()
	d := newInertDriverIn(t, "testdata/state")
	d.loadState()
	for _, name := range []string{"shop", "task", "web"} {
		d.updateContainer(name, exitedContainer(name), true)
	}
	stateDir := t.TempDir()
	d.stateFile.stateDir = stateDir
	d.saveState(time.Now())
	written := must[[]byte](t)(os.ReadFile(filepath.Join(stateDir, "stopped.json")))
	testkit.CompareGolden(t, "state/stopped.json", string(written))
}
