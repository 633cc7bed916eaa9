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

// visit registers a name at a URL and leaves at once.
func (w crew) visit(url, name string) error {
	return cluster.Poll(w.t.Context(), workerPatience, func() error {
		conn, response, err := websocket.DefaultDialer.DialContext(w.t.Context(), url, nil)
		if err != nil {
			return fmt.Errorf("dialing for %s: %w", name, err)
		}
		defer response.Body.Close()
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(workerPatience))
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

// departedNames returns the names without workers that the queue stores, sorted.
func (w crew) departedNames() (names []string, err error) {
	status, body, err := w.c.Get(0, "/workers")
	var all []struct {
		Name    string
		Workers int
	}
	if err != nil || json.Unmarshal(body, &all) != nil {
		return nil, fmt.Errorf("GET /workers: %d %.200s %w", status, body, err)
	}
	for _, one := range all {
		if one.Workers == 0 {
			names = append(names, one.Name)
		}
	}
	return names, nil
}

func (w crew) awaitDeparted(want ...string) {
	w.t.Helper()
	w.c.Eventually(workerPatience, fmt.Sprint("the departed names are ", want), func() error {
		names, err := w.departedNames()
		if err != nil || !slices.Equal(names, want) {
			return fmt.Errorf("%v %w", names, err)
		}
		return nil
	})
}

func (w crew) awaitUnknown(name string) {
	w.t.Helper()
	w.c.Eventually(workerPatience, name+" leaves the function table", func() error {
		status, _, err := w.c.Get(0, "/status-function/"+name)
		if status != http.StatusNotFound {
			return fmt.Errorf("%d %w", status, err)
		}
		return nil
	})
}

// cappedNamesEnv returns the settings of a stack that keeps three departed names per holder, and has the key holder partner.
func cappedNamesEnv(t *testing.T) []string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte("partner "+keyOfThePartner+"\n"), 0o600))
	return []string{
		"QUEUE_MAX_DEPARTED_NAMES=3", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_API_KEYS_FILE=" + keys, "EDGE_WORKERS=partner=reports-*",
	}
}

// checkCapAndForget needs a stack with cappedNamesEnv that has no names of workers yet.
func (w crew) checkCapAndForget() {
	partner := w.url(0) + "?key=" + keyOfThePartner
	leave := func(name string, from dialin.Config) {
		from.Name = name
		w.start(from).Stop()
		w.ready(name, just(0))
	}
	leave("inside", dialin.Config{URL: w.at(0)})
	var call string
	for i := range 5 {
		leave(fmt.Sprint("reports-", i), dialin.Config{URL: func() string { return partner }, From: outsider})
		if i == 0 {
			call = w.enqueue(0, "reports-0/", nil)
		}
	}
	w.awaitDeparted("inside", "reports-0", "reports-3", "reports-4")
	w.awaitUnknown("reports-1")

	connected := w.start(dialin.Config{URL: w.at(0), Name: "reports-live"})
	for _, c := range []struct{ command, want string }{
		{"list", "key:partner"},
		{"forget reports-0", "Cancel them"},
		{"forget reports-live", "are connected"},
		{"forget nobody", "No worker has registered"},
		{"forget *-3", "only at the end"},
		{"forget Inside", "names forgotten: 1"},
		{"forget reports-*", "names forgotten: 2\nnames kept because they have workers or stored calls: 2"},
	} {
		out, err := edgeCommand(w.t, w.c.URL(0), "", strings.Fields("workers "+c.command)...)
		if !strings.Contains(out, c.want) {
			w.t.Errorf("workers %s: %s %v, want %q", c.command, out, err, c.want)
		}
	}
	w.awaitDeparted("reports-0")
	w.awaitUnknown("reports-4")
	connected.Stop()
	w.start(dialin.Config{URL: w.at(0), Name: "reports-0", Async: func(dialin.Call) int { return 200 }})
	w.reaches(call, "Succeeded")
}

func TestDepartedWorkerNamesAreCappedAndCanBeForgotten(t *testing.T) {
	inCompany(t)
	crew{t, cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Env: cappedNamesEnv(t)})}.checkCapAndForget()
}

// TestChaosDepartedWorkerNames measures what departed names cost the scaler. Only the full size judges the CPU time.
func TestChaosDepartedWorkerNames(t *testing.T) {
	inCompany(t)
	n := newNemesis(t)
	names, probes := n.runs(300, 20_000), n.runs(10, 400)
	w := crew{t, cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Env: []string{"QUEUE_MAX_DEPARTED_NAMES=0"}})}
	url, scaler := w.url(0), w.c.PID("scaler-0")
	measure := func() time.Duration {
		before := processorTime(t, []int{scaler})
		for range probes {
			must(t, w.visit(url, "probe"))
		}
		return (processorTime(t, []int{scaler}) - before) / time.Duration(probes)
	}
	empty := measure()
	const clients = 64
	var visitors sync.WaitGroup
	for first := range clients {
		visitors.Go(func() {
			for i := first; i < names && !t.Failed(); i += clients {
				if err := w.visit(url, fmt.Sprint("r", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	visitors.Wait()
	awaitAll := func() {
		w.c.Eventually(workerPatience, "all names are stored", func() error {
			stored, err := w.departedNames()
			if len(stored) != names+1 {
				return fmt.Errorf("%d names %w", len(stored), err)
			}
			return nil
		})
	}
	awaitAll()
	full := measure()
	t.Logf("a registration costs the scaler %v with no departed names, and %v with %d", empty, full, names)
	ratio := float64(full) / float64(max(empty, 1))
	n.judge(t, "workers_departed_cost", ratio, "≤ 2", ratio <= 2)
	checkMemory := func(figure string) {
		used := peak(t, w.c.PID("scaler-0"), false)
		n.judge(t, figure, used, "< 128", used < 128)
	}
	checkMemory("workers_departed_scaler_mib")

	// A new scaler reads all names at once, and states them again.
	w.c.Kill("scaler-0")
	must(t, w.visit(url, "probe"))
	awaitAll()
	call := w.enqueue(0, "r0/", nil)
	if _, got := w.want(0, http.MethodGet, "/explain/r1", nil, 200); !strings.Contains(got, "none is connected") {
		t.Errorf("explain: %s", got)
	}
	w.start(dialin.Config{URL: w.at(0), Name: "r0", Async: func(dialin.Call) int { return 200 }})
	w.reaches(call, "Succeeded")
	checkMemory("workers_departed_new_scaler_mib")
}
