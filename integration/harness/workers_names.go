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

	"github.com/slimfaas/slimfaas/integration/dialin"
)

// DepartedNames returns the sorted names that the queue still stores although none of their workers is
// connected.
func (w WorkerCluster) DepartedNames() (names []string, err error) {
	status, body, err := w.Cluster.Get(0, "/workers")
	var all []struct {
		Name    string
		Workers int
	}
	if err != nil || json.Unmarshal(body, &all) != nil {
		return nil, fmt.Errorf("GET /workers: %d %.200s %w", status, body, err)
	}
	for _, entry := range all {
		if entry.Workers == 0 {
			names = append(names, entry.Name)
		}
	}
	return names, nil
}

// WaitForDeparted waits until the stored names without a connected worker are exactly want.
func (w WorkerCluster) WaitForDeparted(want ...string) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, fmt.Sprint("the departed names are ", want), func() error {
		names, err := w.DepartedNames()
		if err != nil || !slices.Equal(names, want) {
			return fmt.Errorf("%v %w", names, err)
		}
		return nil
	})
}

func (w WorkerCluster) waitUntilUnknown(name string) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, name+" leaves the function table", func() error {
		status, _, err := w.Cluster.Get(0, "/status-function/"+name)
		if status != http.StatusNotFound {
			return fmt.Errorf("%d %w", status, err)
		}
		return nil
	})
}

// CappedNamesEnv returns settings under which a stack keeps at most three departed worker names per key
// holder. A name is departed when all its workers have disconnected. The settings also define the key holder
// "partner".
func CappedNamesEnv(t *testing.T) []string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	Must(t, os.WriteFile(keys, []byte("partner "+PartnerKey+"\n"), 0o600))
	return []string{
		"QUEUE_MAX_DEPARTED_NAMES=3", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_API_KEYS_FILE=" + keys,
		"EDGE_WORKERS=partner=reports-*",
	}
}

// CheckCapAndForget checks the limit on departed names and the `workers forget` command. The stack must use
// CappedNamesEnv and have no worker names yet.
func (w WorkerCluster) CheckCapAndForget() {
	partner := w.WorkerURL(0) + "?key=" + PartnerKey
	connectAndLeave := func(name string, from dialin.Config) {
		from.Name = name
		w.StartWorker(from).Stop()
		w.WaitForReadyWorkers(name, Exactly(0))
	}
	connectAndLeave("inside", dialin.Config{URL: w.EdgeURLs(0)})
	var call string
	for i := range 5 {
		connectAndLeave(fmt.Sprint("reports-", i), dialin.Config{URL: func() string { return partner }, From: ExternalIP})
		if i == 0 {
			call = w.Enqueue(0, "reports-0/", nil)
		}
	}
	w.WaitForDeparted("inside", "reports-0", "reports-3", "reports-4")
	w.waitUntilUnknown("reports-1")

	connected := w.StartWorker(dialin.Config{URL: w.EdgeURLs(0), Name: "reports-live"})
	for _, c := range []struct{ command, want string }{
		{"list", "key:partner"},
		{"forget reports-0", "Cancel them"},
		{"forget reports-live", "are connected"},
		{"forget nobody", "No worker has registered"},
		{"forget *-3", "only at the end"},
		{"forget Inside", "names forgotten: 1"},
		{"forget reports-*", "names forgotten: 2\nnames kept because they have workers or stored calls: 2"},
	} {
		out, err := RunEdgeClient(w.T, w.Cluster.URL(0), "", strings.Fields("workers "+c.command)...)
		if !strings.Contains(out, c.want) {
			w.T.Errorf("workers %s: %s %v, want %q", c.command, out, err, c.want)
		}
	}
	w.WaitForDeparted("reports-0")
	w.waitUntilUnknown("reports-4")
	connected.Stop()
	w.StartWorker(dialin.Config{URL: w.EdgeURLs(0), Name: "reports-0", Async: func(dialin.Call) int { return 200 }})
	w.WaitForCallState(call, "Succeeded")
}
