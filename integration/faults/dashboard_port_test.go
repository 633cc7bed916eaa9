package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

func TestDashboardPortIsPublicPortPlusTen(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 2, Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop"}),
	})
	// checkPublicPort checks which public address the dashboard reports for the function.
	checkPublicPort := func(dashboard, public int) {
		t.Helper()
		resp, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/activity/shop", dashboard))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var activity struct{ Public json.RawMessage }
		err = json.NewDecoder(resp.Body).Decode(&activity)
		if err != nil || string(activity.Public) != fmt.Sprintf(`{"Port":%d,"Host":"shop.localhost"}`, public) {
			t.Errorf("port %d: %s, %v", dashboard, activity.Public, err)
		}
	}
	ports := c.Ports()
	public := ports["edge-0"]["public"]
	for n := range 2 {
		_, header, _, err := c.Send(n, http.MethodGet, "/", http.Header{"Accept": {"text/html"}}, nil)
		if to := header.Get("Location"); err != nil || to != fmt.Sprintf("http://127.0.0.1:%d/", public+n+10) {
			t.Errorf("port %d leads to %q, %v", public+n, to, err)
		}
		checkPublicPort(public+n+10, public+n)
	}
	open := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "open")
	open.Dir, open.Env = harness.NewCLI(t, c).Dir, []string{"PATH="} // so that no browser is found
	if out, err := open.CombinedOutput(); err != nil || string(out) != fmt.Sprintf("http://127.0.0.1:%d/\n", public+10) {
		t.Errorf("slimfaas open: %s, %v", out, err)
	}

	// Earlier releases stored an arbitrary dashboard port in ports.json. It must keep working.
	c.Stop(syscall.SIGTERM)
	oldPort := ports["edge-0"]["admin"]
	oldPorts := fmt.Appendf(nil, `{"edge-0": {"internal": %d}}`, oldPort)
	if err := os.WriteFile(filepath.Join(c.State, "ports.json"), oldPorts, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Run()
	checkPublicPort(public+10, public)
	checkPublicPort(oldPort, public)
}
