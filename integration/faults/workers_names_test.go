package faults

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// registerAndDisconnect registers a worker name and disconnects immediately.
func registerAndDisconnect(w harness.WorkerCluster, url, name string) error {
	return cluster.Await(w.T.Context(), harness.WorkerTimeout, func() error {
		conn, response, err := websocket.DefaultDialer.DialContext(w.T.Context(), url, nil)
		if err != nil {
			return fmt.Errorf("dialing for %s: %w", name, err)
		}
		defer response.Body.Close()
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(harness.WorkerTimeout))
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

func TestDepartedWorkerNamesAreCappedAndCanBeForgotten(t *testing.T) {
	harness.LimitedParallel(t)
	harness.WorkerCluster{
		T:       t,
		Cluster: cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Env: harness.DepartedNameLimitEnv(t)}),
	}.CheckNameLimitAndForgetCommand()
}

// TestChaosDepartedWorkerNames measures the scaler's cost of names whose workers have all disconnected. The
// limits are enforced only at full size.
func TestChaosDepartedWorkerNames(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	nameCount, probeCount := chaos.ChooseSize(300, 20_000), chaos.ChooseSize(10, 400)
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Functions: "  {}",
			Env:       []string{"QUEUE_MAX_DEPARTED_NAMES=0"},
		}),
	}
	url, scalerPID := w.WorkerURL(0), w.Cluster.PID("scaler-0")
	cpuPerRegistration := func() time.Duration {
		cpuBefore := harness.MustCPUTime(t, []int{scalerPID})
		for range probeCount {
			harness.Must(t, registerAndDisconnect(w, url, "probe"))
		}
		return (harness.MustCPUTime(t, []int{scalerPID}) - cpuBefore) / time.Duration(probeCount)
	}
	cpuWithoutNames := cpuPerRegistration()
	const clients = 64
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for i := first; i < nameCount && !t.Failed(); i += clients {
				if err := registerAndDisconnect(w, url, fmt.Sprint("r", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	waitForAllNames := func() {
		w.Cluster.Eventually(harness.WorkerTimeout, "all names are stored", func() error {
			storedNames, err := w.DepartedNames()
			if len(storedNames) != nameCount+1 {
				return fmt.Errorf("%d names %w", len(storedNames), err)
			}
			return nil
		})
	}
	waitForAllNames()
	cpuWithNames := cpuPerRegistration()
	t.Logf("a registration costs the scaler %v with no departed names, and %v with %d",
		cpuWithoutNames, cpuWithNames, nameCount)
	ratio := float64(cpuWithNames) / float64(max(cpuWithoutNames, 1))
	checkMeasurement(chaos, t, "workers_departed_cost", ratio, "≤ 2", ratio <= 2)
	checkMemory := func(measurementName string) {
		peakMiB := peakMemoryMiB(t, w.Cluster.PID("scaler-0"), false)
		checkMeasurement(chaos, t, measurementName, peakMiB, "< 128", peakMiB < 128)
	}
	checkMemory("workers_departed_scaler_mib")

	// A new scaler reads all names at once and republishes their records.
	w.Cluster.Kill("scaler-0")
	harness.Must(t, registerAndDisconnect(w, url, "probe"))
	waitForAllNames()
	callID := w.Enqueue(0, "r0/", nil)
	w.Cluster.Eventually(harness.WorkerTimeout, "the new scaler leads", func() error {
		status, body, err := w.Cluster.Get(0, "/explain/r1")
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", status, body)
		}
		return err
	})
	if _, got := w.ExpectStatus(0, http.MethodGet, "/explain/r1", nil, 200); !strings.Contains(got, "none is connected") {
		t.Errorf(`GET /explain/r1 = %s, want "none is connected" in it`, got)
	}
	w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "r0", Async: func(dialin.Call) int { return 200 }})
	w.WaitForCallState(callID, "Succeeded")
	checkMemory("workers_departed_new_scaler_mib")
}
