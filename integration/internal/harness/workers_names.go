package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/dialin"
)

// DepartedNames returns, sorted, the function names that no longer have a worker. The queue service keeps a worker's
// function name after its last worker has disconnected, and calls it "departed".
func (w WorkerCluster) DepartedNames() (names []string, err error) {
	status, body, err := w.Cluster.Get(0, "/workers")
	var entries []struct {
		Name    string
		Workers int
	}
	if err != nil || json.Unmarshal(body, &entries) != nil {
		return nil, fmt.Errorf("GET /workers: %d %.200s %w", status, body, err)
	}
	for _, entry := range entries {
		if entry.Workers == 0 {
			names = append(names, entry.Name)
		}
	}
	return names, nil
}

// WaitForDepartedNames waits until DepartedNames returns exactly wantNames.
func (w WorkerCluster) WaitForDepartedNames(wantNames ...string) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, fmt.Sprint("the departed names are ", wantNames), func() error {
		names, err := w.DepartedNames()
		if err != nil || !slices.Equal(names, wantNames) {
			return fmt.Errorf("%v %w", names, err)
		}
		return nil
	})
}

func (w WorkerCluster) waitUntilFunctionRemoved(name string) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, name+" leaves the function table", func() error {
		status, _, err := w.Cluster.Get(0, "/status-function/"+name)
		if status != http.StatusNotFound {
			return fmt.Errorf("%d %w", status, err)
		}
		return nil
	})
}

// DepartedNameLimitEnv returns settings under which the queue keeps at most three departed names per API key.
// The settings also define an API key named "partner", which may register the names reports-*.
func DepartedNameLimitEnv(t *testing.T) []string {
	t.Helper()
	keysFile := filepath.Join(t.TempDir(), "keys")
	Must(t, os.WriteFile(keysFile, []byte("partner "+PartnerAPIKey+"\n"), 0o600))
	return []string{
		"QUEUE_MAX_DEPARTED_NAMES=3", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_API_KEYS_FILE=" + keysFile,
		"EDGE_WORKERS=partner=reports-*",
	}
}

// CheckNameLimitAndForgetCommand checks the limit on departed names, and the command `workers forget`, which
// deletes them. The cluster must use DepartedNameLimitEnv and have no worker names yet.
func (w WorkerCluster) CheckNameLimitAndForgetCommand() {
	partnerURL := w.WorkerURL(0) + "?key=" + PartnerAPIKey
	connectAndDisconnect := func(name string, config dialin.Config) {
		config.Name = name
		w.StartWorker(config).Stop()
		w.WaitForReadyWorkers(name, Exactly(0))
	}
	connectAndDisconnect("inside", dialin.Config{URL: w.RoundRobinURLs(0)})
	var storedCallID string
	for i := range 5 {
		connectAndDisconnect(fmt.Sprint("reports-", i), dialin.Config{
			URL: func() string {
				return partnerURL
			},
			From: ExternalIP,
		})
		if i == 0 {
			storedCallID = w.Enqueue(0, "reports-0/", nil)
		}
	}
	// The oldest names of "partner" are evicted, except reports-0, which has a stored call. The name "inside"
	// was registered without an API key, so it does not count towards that limit.
	w.WaitForDepartedNames("inside", "reports-0", "reports-3", "reports-4")
	w.waitUntilFunctionRemoved("reports-1")

	connectedWorker := w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "reports-live"})
	for _, c := range []struct{ command, wantOutput string }{
		{"list", "key:partner"},
		{"forget reports-0", "Cancel them"},
		{"forget reports-live", "are connected"},
		{"forget nobody", "No worker has registered the name"},
		{"forget *-3", "only at the end"},
		{"forget Inside", "names removed: 1"},
		{"forget reports-*", "names removed: 2\nnames kept because they have workers or stored calls: 2"},
	} {
		out, err := RunEdgeClient(w.T, w.Cluster.URL(0), "", strings.Fields("workers "+c.command)...)
		if !strings.Contains(out, c.wantOutput) {
			w.T.Errorf("workers %s: %s %v, want %q", c.command, out, err, c.wantOutput)
		}
	}
	w.WaitForDepartedNames("reports-0")
	w.waitUntilFunctionRemoved("reports-4")
	connectedWorker.Stop()
	config := dialin.Config{URL: w.RoundRobinURLs(0), Name: "reports-0", Async: func(dialin.Call) int { return 200 }}
	returnedWorker := w.StartWorker(config)
	w.WaitForCallState(storedCallID, "Succeeded")

	// A finished call neither prevents the removal, nor keeps the name from its own namespace.
	returnedWorker.Stop()
	w.WaitForDepartedNames("reports-0", "reports-live")
	if out, err := RunEdgeClient(w.T, w.Cluster.URL(0), "", "workers", "forget", "reports-0"); err != nil {
		w.T.Errorf("removing a name with a finished call: %s %v", out, err)
	}
	w.WaitForDepartedNames("reports-live")
	w.waitUntilFunctionRemoved("reports-0")
	w.StartWorker(config)
	w.WaitForCallState(w.Enqueue(0, "reports-0/", nil), "Succeeded")
}
