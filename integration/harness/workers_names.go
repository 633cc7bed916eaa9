package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
)

// registerAndDisconnect registers a worker name and disconnects immediately.
func (w WorkerCluster) registerAndDisconnect(url, name string) error {
	return cluster.Poll(w.t.Context(), workerTimeout, func() error {
		conn, response, err := websocket.DefaultDialer.DialContext(w.t.Context(), url, nil)
		if err != nil {
			return fmt.Errorf("dialing for %s: %w", name, err)
		}
		defer response.Body.Close()
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(workerTimeout))
		err = conn.WriteMessage(websocket.TextMessage,
			fmt.Appendf(nil, `{"type":0,"correlationId":"1","payload":{"functionName":%q}}`, name))
		if err != nil {
			return fmt.Errorf("registering %s: %w", name, err)
		}
		_, reply, err := conn.ReadMessage()
		if err != nil || !strings.Contains(string(reply), `"success":true`) {
			return fmt.Errorf("registering %s: %s %w", name, reply, err)
		}
		return nil
	})
}

// departedNames returns the sorted names that the queue still stores although none of their workers is
// connected.
func (w WorkerCluster) departedNames() (names []string, err error) {
	status, body, err := w.c.Get(0, "/workers")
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

// waitForDeparted waits until the stored names without a connected worker are exactly want.
func (w WorkerCluster) waitForDeparted(want ...string) {
	w.t.Helper()
	w.c.Eventually(workerTimeout, fmt.Sprint("the departed names are ", want), func() error {
		names, err := w.departedNames()
		if err != nil || !slices.Equal(names, want) {
			return fmt.Errorf("%v %w", names, err)
		}
		return nil
	})
}

func (w WorkerCluster) waitUntilUnknown(name string) {
	w.t.Helper()
	w.c.Eventually(workerTimeout, name+" leaves the function table", func() error {
		status, _, err := w.c.Get(0, "/status-function/"+name)
		if status != http.StatusNotFound {
			return fmt.Errorf("%d %w", status, err)
		}
		return nil
	})
}

// cappedNamesEnv returns settings under which a stack keeps at most three departed worker names per key
// holder. A name is departed when all its workers have disconnected. The settings also define the key holder
// "partner".
func cappedNamesEnv(t *testing.T) []string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte("partner "+partnerKey+"\n"), 0o600))
	return []string{
		"QUEUE_MAX_DEPARTED_NAMES=3", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_API_KEYS_FILE=" + keys, "EDGE_WORKERS=partner=reports-*",
	}
}

// checkCapAndForget checks the limit on departed names and the `workers forget` command. The stack must use
// cappedNamesEnv and have no worker names yet.
func (w WorkerCluster) checkCapAndForget() {
	partner := w.workerURL(0) + "?key=" + partnerKey
	connectAndLeave := func(name string, from dialin.Config) {
		from.Name = name
		w.startWorker(from).Stop()
		w.waitForReadyWorkers(name, exactly(0))
	}
	connectAndLeave("inside", dialin.Config{URL: w.edgeURLs(0)})
	var call string
	for i := range 5 {
		connectAndLeave(fmt.Sprint("reports-", i), dialin.Config{URL: func() string { return partner }, From: externalIP})
		if i == 0 {
			call = w.enqueue(0, "reports-0/", nil)
		}
	}
	w.waitForDeparted("inside", "reports-0", "reports-3", "reports-4")
	w.waitUntilUnknown("reports-1")

	connected := w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "reports-live"})
	for _, c := range []struct{ command, want string }{
		{"list", "key:partner"},
		{"forget reports-0", "Cancel them"},
		{"forget reports-live", "are connected"},
		{"forget nobody", "No worker has registered"},
		{"forget *-3", "only at the end"},
		{"forget Inside", "names forgotten: 1"},
		{"forget reports-*", "names forgotten: 2\nnames kept because they have workers or stored calls: 2"},
	} {
		out, err := runEdgeClient(w.t, w.c.URL(0), "", strings.Fields("workers "+c.command)...)
		if !strings.Contains(out, c.want) {
			w.t.Errorf("workers %s: %s %v, want %q", c.command, out, err, c.want)
		}
	}
	w.waitForDeparted("reports-0")
	w.waitUntilUnknown("reports-4")
	connected.Stop()
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "reports-0", Async: func(dialin.Call) int { return 200 }})
	w.waitForCallState(call, "Succeeded")
}

func TestDepartedWorkerNamesAreCappedAndCanBeForgotten(t *testing.T) {
	LimitedParallel(t)
	WorkerCluster{t, cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Env: cappedNamesEnv(t)})}.checkCapAndForget()
}

// TestChaosDepartedWorkerNames measures the scaler's cost of names whose workers have all disconnected. The
// limits are enforced only at full size.
func TestChaosDepartedWorkerNames(t *testing.T) {
	LimitedParallel(t)
	chaos := NewChaos(t)
	names, probes := chaos.size(300, 20_000), chaos.size(10, 400)
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Env: []string{"QUEUE_MAX_DEPARTED_NAMES=0"}})}
	url, scaler := w.workerURL(0), w.c.PID("scaler-0")
	measure := func() time.Duration {
		before := mustCPUTime(t, []int{scaler})
		for range probes {
			must(t, w.registerAndDisconnect(url, "probe"))
		}
		return (mustCPUTime(t, []int{scaler}) - before) / time.Duration(probes)
	}
	empty := measure()
	const clients = 64
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for i := first; i < names && !t.Failed(); i += clients {
				if err := w.registerAndDisconnect(url, fmt.Sprint("r", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	waitForAllNames := func() {
		w.c.Eventually(workerTimeout, "all names are stored", func() error {
			stored, err := w.departedNames()
			if len(stored) != names+1 {
				return fmt.Errorf("%d names %w", len(stored), err)
			}
			return nil
		})
	}
	waitForAllNames()
	loaded := measure()
	t.Logf("a registration costs the scaler %v with no departed names, and %v with %d", empty, loaded, names)
	ratio := float64(loaded) / float64(max(empty, 1))
	chaos.checkMeasurement(t, "workers_departed_cost", ratio, "≤ 2", ratio <= 2)
	checkMemory := func(figure string) {
		used := peakMemoryMiB(t, w.c.PID("scaler-0"), false)
		chaos.checkMeasurement(t, figure, used, "< 128", used < 128)
	}
	checkMemory("workers_departed_scaler_mib")

	// A new scaler reads all names at once and republishes their records.
	w.c.Kill("scaler-0")
	must(t, w.registerAndDisconnect(url, "probe"))
	waitForAllNames()
	call := w.enqueue(0, "r0/", nil)
	if _, got := w.wantStatus(0, http.MethodGet, "/explain/r1", nil, 200); !strings.Contains(got, "none is connected") {
		t.Errorf("explain: %s", got)
	}
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "r0", Async: func(dialin.Call) int { return 200 }})
	w.waitForCallState(call, "Succeeded")
	checkMemory("workers_departed_new_scaler_mib")
}
