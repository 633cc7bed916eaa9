package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// isFullRun reports whether to use the sizes and enforce the limits in the tests' comments. CI runs smaller sizes and
// only logs its measurements.
func isFullRun() bool { return os.Getenv("SLIMFAAS_FULL") != "" }

// simulationSize returns the number of functions, pods per function, simultaneous wakes and replica changes
// for TestManyFunctions.
func simulationSize() (functions, pods, wakeCount, changeCount int) {
	if isFullRun() {
		return 2000, 3, 500, 100
	}
	return 60, 2, 30, 12
}

// reportMeasurement logs a measurement. In a full run it fails the test if got exceeds limit.
func reportMeasurement[T int | float64 | time.Duration](t *testing.T, description string, got, limit T) {
	t.Helper()
	t.Logf("figure %s: %v (bar %v)", description, got, limit)
	if isFullRun() && got > limit {
		t.Errorf("%s: %v, over %v", description, got, limit)
	}
}

// createSimulatedFunctions creates fake kwok nodes and functions whose pods run on them.
func createSimulatedFunctions(t *testing.T, functions, pods int) {
	t.Helper()
	if strings.TrimSpace(kubectl(t, "get", "pods", "-A", "-o", "name")) == "" {
		t.Skip("no pods at all: is this a cluster?")
	}
	var nodes strings.Builder
	for i := range functions*pods/100 + 2 {
		fmt.Fprintf(&nodes, `---
apiVersion: v1
kind: Node
metadata: {name: fake-%d, annotations: {kwok.x-k8s.io/node: fake, node.alpha.kubernetes.io/ttl: "0"}, labels: {type: kwok, kubernetes.io/hostname: fake-%d}}
spec: {taints: [{key: kwok.x-k8s.io/node, value: fake, effect: NoSchedule}]}
status: {allocatable: {cpu: "64", memory: 256Gi, pods: "200"}, capacity: {cpu: "64", memory: 256Gi, pods: "200"}}
`, i, i)
	}
	if _, err := tryKubectl(t.Context(), nodes.String(), "apply", "-f", "-"); err != nil {
		t.Fatal(err)
	}
	const batchSize = 250
	for batchStart := 0; batchStart < functions; batchStart += batchSize {
		var manifest strings.Builder
		for i := batchStart; i < min(batchStart+batchSize, functions); i++ {
			item := functionManifest("Deployment", fmt.Sprintf("many%d", i), "TimeoutSecondBeforeSetReplicasMin", "3600",
				"ReplicasAtStart", "1")
			item = strings.Replace(item, "replicas: 0", fmt.Sprintf("replicas: %d", pods), 1)
			manifest.WriteString(scheduleOnKwok(item))
		}
		if _, err := tryKubectl(t.Context(), manifest.String(), "create", "-n", namespace, "-f", "-"); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { removeSimulated(t) })
}

// scheduleOnKwok edits a Deployment so that its pods run on simulated nodes.
func scheduleOnKwok(manifest string) string {
	manifest = strings.Replace(manifest, "    spec:\n",
		"    spec:\n      nodeSelector: {type: kwok}\n      tolerations: [{operator: Exists}]\n", 1)
	manifest = strings.Replace(manifest, "metadata: {name: ", "metadata: {labels: {simulated: \"true\"}, name: ", 1)
	return strings.Replace(manifest, "    metadata: {labels: {", "    metadata: {labels: {simulated: \"true\", ", 1)
}

// removeSimulated deletes the simulated workloads and then their nodes. A pod on a deleted node would never
// finish terminating.
func removeSimulated(t *testing.T) {
	t.Helper()
	eventually(t, 15*time.Minute, "no simulated pod is left", func() error {
		for _, item := range []struct{ path, extraQuery string }{
			{"/apis/apps/v1/namespaces/" + namespace + "/deployments", ""},
			{"/apis/apps/v1/namespaces/" + namespace + "/replicasets", ""}, // the garbage collector can lag
			{"/api/v1/namespaces/" + namespace + "/pods", "&gracePeriodSeconds=0"},
		} {
			path := item.path + "?labelSelector=simulated%3Dtrue"
			if strings.Contains(kubectl(t, "get", "--raw", path+"&limit=1"), `"items":[]`) {
				continue
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 2*time.Minute)
			_, err := tryKubectl(ctx, "", "delete", "--raw", path+item.extraQuery)
			cancel()
			return errors.Join(errNotYet, err) // deleting thousands can time out, so check again
		}
		return nil
	})
	kubectl(t, "delete", "nodes", "-l", "type=kwok", "--wait=false")
}

// countWithReadyReplicas counts the functions that have exactly pods ready replicas, according to an edge.
func countWithReadyReplicas(prefix string, pods int) (n int, err error) {
	return countFunctions(prefix, func(ready, _ int) bool { return ready == pods })
}

// countScaledUp counts the functions that have requested replicas, according to an edge.
func countScaledUp(prefix string) (n int, err error) {
	return countFunctions(prefix, func(_, requested int) bool { return requested > 0 })
}

func countFunctions(prefix string, matches func(ready, requested int) bool) (n int, err error) {
	_, body, _, err := sendRequest(http.MethodGet, "/status-functions", nil, "")
	if err != nil {
		return 0, err
	}
	var statuses []struct {
		Name                         string
		NumberReady, NumberRequested int
	}
	if err := json.Unmarshal([]byte(body), &statuses); err != nil {
		return 0, fmt.Errorf("%w: %.200s", err, body)
	}
	for _, f := range statuses {
		if strings.HasPrefix(f.Name, prefix) && matches(f.NumberReady, f.NumberRequested) {
			n++
		}
	}
	return n, nil
}

// readMetric returns a pod's value of an unlabelled metric, or 0 if it has none.
func readMetric(t *testing.T, pod, name string) float64 {
	t.Helper()
	resp, err := client.Get("http://" + kubectl(t, "get", "pod", pod, "-n", namespace, "-o",
		"jsonpath={.status.podIP}") + ":9090/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	return 0
}

// residentMiB returns the resident set size of a pod's process, or 0 if the process is not on this machine.
func residentMiB(t *testing.T, pod string) int {
	t.Helper()
	pid, err := podPID(t, pod)
	if err != nil {
		t.Log(err)
		return 0
	}
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(raw)
	if match == nil {
		return 0
	}
	kib, _ := strconv.Atoi(string(match[1]))
	return kib >> 10
}

// TestManyFunctions uses simulated nodes to measure edge startup, change propagation, simultaneous wakes and
// memory with many functions.
//
// With 2,000 functions and 6,000 pods, a restarted edge must have the function table within 5 s. Changes must arrive
// within 50 ms in the median and 150 ms at p99, and a scaling pass must average under 50 ms. The scaler must stay under
// 150 MiB, and each edge under 80 MiB.
func TestManyFunctions(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	functions, pods, wakeCount, changeCount := simulationSize()
	createSimulatedFunctions(t, functions, pods)
	elapsed := eventually(t, 20*time.Minute, "every pod is ready at an edge", func() error {
		n, err := countWithReadyReplicas("many", pods)
		if err == nil && n < functions {
			err = fmt.Errorf("%d of %d", n, functions)
		}
		time.Sleep(200 * time.Millisecond) // poll slowly: the response is large
		return err
	})
	t.Logf("%d functions, %d pods: ready at the edges after %v",
		functions, functions*pods, elapsed.Round(100*time.Millisecond))

	t.Run("a new edge has the whole table", func(t *testing.T) {
		edges := strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "-o",
			"jsonpath={.items[*].metadata.name}"))
		ip := kubectl(t, "get", "pod", edges[0], "-n", namespace, "-o", "jsonpath={.status.podIP}")
		noKeepAliveClient := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		countKnownFunctions := func() (n int, err error) {
			resp, err := noKeepAliveClient.Get("http://" + ip + ":5000/status-functions")
			if err != nil {
				return 0, err
			}
			defer resp.Body.Close()
			raw, err := io.ReadAll(resp.Body)
			return strings.Count(string(raw), `"many`), err
		}
		startedAt := time.Now()
		killPod(t, edges[0])
		eventually(t, 10*time.Second, "the killed edge is gone", func() error {
			if _, err := countKnownFunctions(); err == nil {
				return errNotYet
			}
			return nil
		})
		eventually(t, 60*time.Second, "the new edge shows everything", func() error {
			n, err := countKnownFunctions()
			if err == nil && n < functions {
				err = fmt.Errorf("%d of %d", n, functions)
			}
			return err
		})
		elapsed := time.Since(startedAt)
		reportMeasurement(t, "table complete at an edge after it was killed, the kubelet's restart included",
			elapsed.Round(10*time.Millisecond), 5*time.Second)
	})
	t.Run("a change comes to an edge", func(t *testing.T) {
		api := newAPIClient(t)
		var mu sync.Mutex
		ready := map[string]map[string]bool{} // pods by function
		readyAt := map[string]time.Time{}     // when a function had one pod more than at first
		api.watch(t, "/api/v1/namespaces/"+namespace+"/pods?watch=1&labelSelector=app", func(
			at time.Time, _ string, raw json.RawMessage,
		) {
			var p struct {
				Metadata struct {
					Name   string
					Labels map[string]string
				}
				Status struct {
					Conditions []struct{ Type, Status string }
				}
			}
			if json.Unmarshal(raw, &p) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			app := p.Metadata.Labels["app"]
			for _, c := range p.Status.Conditions {
				if c.Type == "Ready" && c.Status == "True" {
					if ready[app] == nil {
						ready[app] = map[string]bool{}
					}
					ready[app][p.Metadata.Name] = true
				}
			}
			if len(ready[app]) == pods+1 && readyAt[app].IsZero() {
				readyAt[app] = at
			}
		})
		var propagationDelays []time.Duration
		for _, i := range rand.Perm(functions)[:changeCount] {
			name := fmt.Sprintf("many%d", i)
			kubectl(t, "scale", "-n", namespace, "deployment/"+name, fmt.Sprintf("--replicas=%d", pods+1))
			var seenAt time.Time
			eventually(t, 10*time.Second, "the edge sees one more", func() error {
				_, body, _, err := sendRequest(http.MethodGet, "/status-function/"+name, nil, "")
				if err == nil && !strings.Contains(body, fmt.Sprintf(`"NumberReady":%d`, pods+1)) {
					err = fmt.Errorf("%w: %s", errNotYet, body)
				}
				seenAt = time.Now()
				return err
			})
			eventually(t, 10*time.Second, "the watch sees one more", func() error {
				mu.Lock()
				defer mu.Unlock()
				if readyAt[name].IsZero() {
					return errNotYet
				}
				propagationDelays = append(propagationDelays, max(seenAt.Sub(readyAt[name]), 0))
				return nil
			})
		}
		// The tail depends on the control plane, which shares the machine. The median shows a slower product.
		description := fmt.Sprintf("pod change → edge, seen by polling every 20 ms, %d changes", changeCount)
		reportMeasurement(t, description+", median",
			percentile(propagationDelays, 50).Round(time.Millisecond), 50*time.Millisecond)
		reportMeasurement(t, description+", p99",
			percentile(propagationDelays, 99).Round(time.Millisecond), 150*time.Millisecond)
	})
	reportMemory := func(phase string) {
		if leader, err := leaderPod(t); err == nil {
			reportMeasurement(t, "RSS of the leading scaler in MiB "+phase, residentMiB(t, leader), 150)
		}
		for pod := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l",
			"app.kubernetes.io/component=edge", "-o", "jsonpath={.items[*].metadata.name}")) {
			reportMeasurement(t, "RSS of "+pod+" in MiB "+phase, residentMiB(t, pod), 80)
		}
	}
	reportMemory("before the storm")
	t.Run("many are woken at once", func(t *testing.T) {
		var manifest strings.Builder
		for i := range wakeCount {
			item := functionManifest("Deployment", fmt.Sprintf("storm%d", i+1), "TimeoutSecondBeforeSetReplicasMin", "3600")
			manifest.WriteString(scheduleOnKwok(item))
		}
		if _, err := tryKubectl(t.Context(), manifest.String(), "create", "-n", namespace, "-f", "-"); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, "all are known", func() error {
			n, err := countWithReadyReplicas("storm", 0)
			if err == nil && n < wakeCount {
				err = fmt.Errorf("%d of %d", n, wakeCount)
			}
			return err
		})
		before, err := leaderPod(t)
		if err != nil {
			t.Fatal(err)
		}
		startedAt := time.Now()
		var refusedWakes atomic.Int64
		var wg sync.WaitGroup
		for i := range wakeCount {
			wg.Go(func() {
				if status, _, _, err := sendRequest(http.MethodPost, fmt.Sprintf("/wake-function/storm%d", i+1), nil,
					""); err != nil || status >= 300 {
					refusedWakes.Add(1)
				}
			})
		}
		wg.Wait()
		eventually(t, 2*time.Minute, "all are scaled up", func() error {
			n, err := countScaledUp("storm")
			if err == nil && n < wakeCount {
				err = fmt.Errorf("%d of %d", n, wakeCount)
			}
			return err
		})
		t.Logf("figure scale: %d functions woken at once, all raised after %v",
			wakeCount, time.Since(startedAt).Round(10*time.Millisecond))
		eventually(t, 10*time.Minute, "all are awake", func() error {
			n, err := countWithReadyReplicas("storm", 1)
			if err == nil && n < wakeCount {
				err = fmt.Errorf("%d of %d", n, wakeCount)
			}
			time.Sleep(50 * time.Millisecond)
			return err
		})
		after, err := leaderPod(t)
		if err != nil || after != before || refusedWakes.Load() > 0 {
			t.Errorf("leader %s, before %s, %v; %d wakes refused", after, before, err, refusedWakes.Load())
		}
		t.Logf("figure scale: %d functions woken at once, all ready after %v; the Lease was kept",
			wakeCount, time.Since(startedAt).Round(10*time.Millisecond))
	})
	if leader, err := leaderPod(t); err == nil {
		before := readMetric(t, leader, "slimfaas_scaler_orchestrator_lists_total")
		idleWindow := 5 * time.Second
		if isFullRun() {
			idleWindow = 20 * time.Second
		}
		time.Sleep(idleWindow) // measure the steady state
		reportMeasurement(t, fmt.Sprintf("listings in %v at rest", idleWindow),
			readMetric(t, leader, "slimfaas_scaler_orchestrator_lists_total")-before, 0)
		reportMeasurement(t, "the same under the name of before",
			readMetric(t, leader, "slimfaas_scaler_orchestrator_listingtotal")-before, 0)
		passes := readMetric(t, leader, "slimfaas_scaler_pass_seconds_count")
		totalPassSeconds := readMetric(t, leader, "slimfaas_scaler_pass_seconds_sum")
		reportMeasurement(t, fmt.Sprintf("milliseconds of a decision pass, mean of %g (longest %.1f)",
			passes, 1000*readMetric(t, leader, "slimfaas_scaler_pass_longest_seconds")),
			1000*totalPassSeconds/max(passes, 1), 50)
	}
	reportMemory("after the storm")
}
