package dockeragent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/enginetest"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

func newDriverOn(t *testing.T, odd *enginetest.Engine) *Driver {
	t.Helper()
	d := newDriverWithFakeEngine(t, odd.ServeHTTP)
	ctx, cancel := context.WithCancel(t.Context())
	d.rootCtx = ctx
	t.Cleanup(func() {
		cancel()
		d.wg.Wait()
	})
	return d
}

func mustSync(t *testing.T, d *Driver) {
	t.Helper()
	if err := d.syncAll(t.Context(), !d.hasSynced); err != nil {
		t.Fatalf("syncing the functions: %v", err)
	}
	d.wg.Wait()
}

func TestPortRangesAndGatewaysWithPrefixAreRead(t *testing.T) {
	t.Parallel()
	d := newDriverOn(t, &enginetest.Engine{Containers: map[string]enginetest.Container{
		"ftp": {Label: label.Function, Port: "21000-21010/tcp", Gateway: "fd00::1/64"},
	}})
	mustSync(t, d)
	state := d.publishedState.Workload("ftp")
	const want = "it exposes the ports 80, 21000-21010, and calls go to 21010"
	if len(state.SetupErrors) > 0 || !strings.Contains(fmt.Sprint(state.DriverWarnings), want) {
		t.Errorf("ftp has the problems %q and warnings %q, want only %q", state.SetupErrors, state.DriverWarnings, want)
	}
	if got := d.inventory.workloadByContainer["ftp"].containers["ftp"].inspected.HostConfig.Memory; got != 1<<53+1 {
		t.Errorf("Memory = %d, want %d", got, 1<<53+1)
	}
	if id, err := d.inspector.networkCache.CurrentID(t.Context(), d.engine, "n", "old"); id != "new" {
		t.Errorf("CurrentID() = %q, %v, want new", id, err)
	}
}

func TestUninspectableContainerHarmsNoOther(t *testing.T) {
	t.Parallel()
	odd := &enginetest.Engine{Containers: map[string]enginetest.Container{
		"good":    {Label: label.Function, Port: "80/tcp"},
		"garbled": {Label: label.Function, Port: "80/tcp", Gateway: "nonsense"},
		"damaged": {Label: label.Function, Port: "80/tcp", InspectFails: true},
	}}
	d := newDriverOn(t, odd)
	expect := func(when, name string, texts []string, wantsProblem bool) {
		t.Helper()
		isProblem := func(text string) bool { return strings.Contains(text, name+" cannot be inspected") }
		if slices.ContainsFunc(texts, isProblem) != wantsProblem {
			t.Errorf("%s, %s has %q; want a failed inspection among them: %v", when, name, texts, wantsProblem)
		}
	}
	mustSync(t, d)
	for name, wantsProblem := range map[string]bool{"good": false, "garbled": true, "damaged": true} {
		expect("at first", name, d.publishedState.Workload(name).SetupErrors, wantsProblem)
	}

	odd.Edit(func() {
		odd.Containers["damaged"] = odd.Containers["good"]
		odd.Containers["good"] = enginetest.Container{Label: label.Function, InspectFails: true}
	})
	mustSync(t, d)
	expect("after its repair", "damaged", d.publishedState.Workload("damaged").SetupErrors, false)
	expect("as a known function", "good", d.publishedState.Workload("good").SetupErrors, false)
	expect("as a known function", "good", d.publishedState.Workload("good").DriverWarnings, true)

	odd.Edit(func() { odd.IsDown = true })
	d.refreshContainer(t.Context(), "damaged", false, nil)
	if state := d.publishedState.Workload("damaged"); state.Name == "" || len(state.SetupErrors)+len(state.DriverWarnings) > 0 {
		t.Errorf("during an outage, the function is %+v, want it unchanged", state)
	}
}

func TestHangingInspectionDoesNotStallRepeatedSyncs(t *testing.T) {
	t.Parallel()
	odd := &enginetest.Engine{Containers: map[string]enginetest.Container{
		"app": {Label: label.Function, Port: "80/tcp"},
	}}
	d := newDriverOn(t, odd)
	mustSync(t, d)
	odd.Edit(func() {
		odd.Containers["app"] = enginetest.Container{Label: label.Function, InspectHangs: true}
	})
	startedAt := time.Now()
	if err := d.syncAll(t.Context(), false); err != nil {
		t.Errorf("syncing the functions: %v", err)
	}
	if took := time.Since(startedAt); took >= engine.StartTimeout {
		t.Errorf("the sync took %v, want less than the timeout of one inspection", took)
	}
}
