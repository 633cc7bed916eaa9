package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestDashboardPortIsPublicPortPlusTen(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop"}),
	})
	// checkPublicPort checks which public address the dashboard reports for the function.
	checkPublicPort := func(dashboardPort, publicPort int) {
		t.Helper()
		resp, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/activity/shop", dashboardPort))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var activity struct{ Public json.RawMessage }
		err = json.NewDecoder(resp.Body).Decode(&activity)
		if err != nil || string(activity.Public) != fmt.Sprintf(`{"Port":%d,"Host":"shop.localhost"}`, publicPort) {
			t.Errorf("port %d: Public = %s, %v, want the port %d and the host shop.localhost",
				dashboardPort, activity.Public, err, publicPort)
		}
	}
	ports := c.Ports()
	publicPort := ports["edge-0"]["public"]
	for edge := range 2 {
		_, header, _, err := c.Send(edge, http.MethodGet, "/", http.Header{"Accept": {"text/html"}}, nil)
		if location := header.Get("Location"); err != nil ||
			location != fmt.Sprintf("http://127.0.0.1:%d/", publicPort+edge+10) {
			t.Errorf("port %d leads to %q, %v", publicPort+edge, location, err)
		}
		checkPublicPort(publicPort+edge+10, publicPort+edge)
	}
	openCmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "open")
	openCmd.Dir, openCmd.Env = harness.NewCLI(t, c).Dir, []string{"PATH="} // so that no browser is found
	if out, err := openCmd.CombinedOutput(); err != nil ||
		string(out) != fmt.Sprintf("http://127.0.0.1:%d/\n", publicPort+10) {
		t.Errorf("slimfaas open: %s, %v", out, err)
	}
}
