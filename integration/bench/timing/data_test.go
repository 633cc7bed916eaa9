//go:build timing

package timing

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestTimingData measures how the data API affects other calls, and how quickly long polls return. With
// SLIMFAAS_FULL=1 it uses the full sizes and enforces the targets. Small runs allow several times the target.
//
// A million values may take 150 MiB per node, and 1,000 waiting requests must be notified within 200 ms. Files may
// delay calls as much as large async bodies do, within 10 %. The p99 of accepts may double while 100,000 values expire
// together.
func TestTimingData(t *testing.T) {
	for name, measure := range map[string]func(harness.DataClient, harness.Chaos){
		"Waiters": measureLongPollLatency, "BesideFiles": measureCallsDuringFileTransfers, "Million": measureMillionValues,
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{
				Edges: 2,
				Env:   []string{"QUEUE_STORE_BYTES=1300000000"},
				Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
					Name: "large",
					Annotations: map[string]string{
						"ReplicasMin": "1", "NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8",
					},
				}, harness.Function{Name: "warm", Annotations: map[string]string{"ReplicasMin": "1"}}),
			})
			measure(harness.DataClient{T: t, Cluster: c, Edge: 0}, harness.NewChaos(t))
		})
	}
}

// checkWithTolerance compares a measurement with its target. A small run has few samples, so it gets enough
// slack that one stall of the machine cannot fail it.
func checkWithTolerance(chaos harness.Chaos, t *testing.T, name string, got, target time.Duration) {
	t.Helper()
	t.Logf("figure %s: %v (target %v)", name, got.Round(10*time.Microsecond), target.Round(10*time.Microsecond))
	limit := 3*target + 150*time.Millisecond
	if chaos.IsFullSize {
		limit = min(limit, target)
	}
	if got > limit {
		t.Errorf("%s = %v, want at most %v", name, got, limit)
	}
}

func measureLongPollLatency(data harness.DataClient, chaos harness.Chaos) {
	var slowestPerRound []time.Duration
	for round := range chaos.ChooseSize(1, 9) {
		initialWrite := data.Expect("POST sets/awaited", "before", 200, harness.AnyBody)
		request := "GET /data/sets/awaited?wait=30s HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: %s\r\n\r\n"
		conns := harness.OpenConnections(data.T, data.Cluster, 1000, fmt.Sprintf(request, initialWrite.Header.Get("ETag")))
		respondedAt := make([]time.Time, len(conns))
		var waiters sync.WaitGroup
		for i, conn := range conns {
			waiters.Go(func() {
				defer conn.Close()
				resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 512), nil)
				respondedAt[i] = time.Now()
				if err != nil || resp.StatusCode != http.StatusOK {
					data.T.Errorf("round %d: response to waiter %d = %v, %v, want 200", round, i, resp, err)
					return
				}
				_ = resp.Body.Close()
			})
		}
		harness.Sleep(time.Second) // let the polls begin
		changedAt := time.Now()
		data.Expect("POST sets/awaited", "after", 200, harness.AnyBody)
		waiters.Wait()
		if slices.MinFunc(respondedAt, time.Time.Compare).Before(changedAt) {
			data.T.Error("a long poll returned before the change")
		}
		slowestPerRound = append(slowestPerRound, slices.MaxFunc(respondedAt, time.Time.Compare).Sub(changedAt))
	}
	data.T.Logf("by round: %v", slowestPerRound)
	checkWithTolerance(chaos, data.T, "the last of 1,000 waiters", figures.Median(slowestPerRound), 200*time.Millisecond)
}

// probeLatency sends small requests one at a time while load runs, and returns their latencies.
func probeLatency(data harness.DataClient, path string, load func()) (latencies []time.Duration) {
	ctx, stopProbing := context.WithCancel(data.T.Context())
	var probing sync.WaitGroup
	probing.Go(func() {
		for ; ctx.Err() == nil; harness.Sleep(2 * time.Millisecond) {
			start := time.Now()
			if status, respBody, err := data.Cluster.Do(0, http.MethodPost, path, nil, []byte("small")); err != nil ||
				status >= 300 {
				data.T.Errorf("POST %s = %d %s, %v, want 2xx", path, status, respBody, err)
				return
			}
			latencies = append(latencies, time.Since(start))
		}
	})
	load()
	stopProbing()
	probing.Wait()
	return latencies
}

// measureCallsDuringFileTransfers compares the latency of calls under two alternating loads: four concurrent
// file uploads and downloads, and four async calls with bodies of the same size.
func measureCallsDuringFileTransfers(data harness.DataClient, chaos harness.Chaos) {
	largeBodies, size := harness.LargeBodyClient{T: data.T, Cluster: data.Cluster}, int64(chaos.ChooseSize(5, 50))*1e6
	fourInParallel := func(do func(b harness.RandomBody)) func() {
		return func() {
			var wg sync.WaitGroup
			for i := range 4 {
				wg.Go(func() { do(harness.RandomBody{Key: fmt.Sprint("b-", i), Size: size, Seed: 1}) })
			}
			wg.Wait()
		}
	}
	loads := map[string]func(){
		"files": fourInParallel(func(b harness.RandomBody) {
			data.MustPutFile(b, size, "")
			// Download in another process, just as the function reads async bodies in another process.
			// Otherwise the download would delay the probes.
			got, err := exec.CommandContext(data.T.Context(), "curl", "-fsS", "-o", os.DevNull, "-w", "%{size_download}",
				data.Cluster.URL(0)+"/data/files/"+b.Key).CombinedOutput()
			if err != nil || string(got) != fmt.Sprint(size) {
				data.T.Errorf("reading %s = %s, %v, want %d", b.Key, got, err, size)
			}
			data.Expect("DELETE files/"+b.Key, "", 204, "")
		}),
		"bodies": fourInParallel(func(b harness.RandomBody) {
			largeBodies.WaitForSuccess(largeBodies.Submit(0, b, size, ""))
		}),
	}
	stop, peakMiBByProcess := make(chan struct{}), map[string]int{}
	var monitor sync.WaitGroup
	monitor.Go(func() { largeBodies.TrackPeakMemory(peakMiBByProcess, stop) })
	latencies := map[string][]time.Duration{}
	for round := range 2 * chaos.ChooseSize(1, 4) {
		loadName := []string{"files", "bodies", "bodies", "files"}[round%4]
		var syncLatencies []time.Duration
		asyncLatencies := probeLatency(data, "/async-function/warm/x", func() {
			syncLatencies = probeLatency(data, "/function/warm/x", loads[loadName])
		})
		latencies["async "+loadName] = append(latencies["async "+loadName], asyncLatencies...)
		latencies["warm "+loadName] = append(latencies["warm "+loadName], syncLatencies...)
	}
	close(stop)
	monitor.Wait()
	for _, callType := range []string{"async", "warm"} {
		for _, p := range []int{50, 99} {
			// Identical loads differ by about 10 %.
			checkWithTolerance(chaos, data.T,
				fmt.Sprintf("p%d of %s calls beside files, against 1.1 of that beside async bodies", p, callType),
				testkit.Percentile(latencies[callType+" files"], p), testkit.Percentile(latencies[callType+" bodies"], p)*11/10)
		}
	}
	data.T.Logf("figure MiB of memory at most: %v", peakMiBByProcess)
	for name, peak := range peakMiBByProcess {
		if peak > 200 || strings.HasPrefix(name, "edge") && peak > 80 {
			data.T.Errorf("peak memory of %s = %d MiB, want at most 200, or 80 for an edge", name, peak)
		}
	}
}

// fillValues writes count values of 100 bytes, with ids of 32 hex digits, through the queue client that edges
// use. A zero expiry means that the value does not expire.
func fillValues(data harness.DataClient, prefix string, count int, expiry func(i int) time.Time) {
	client := data.Cluster.Client(queueclient.Options{Name: "fill"})
	var lastIndex atomic.Int64
	var writers sync.WaitGroup
	for range 512 {
		writers.Go(func() {
			for i := int(lastIndex.Add(1)); i <= count && !data.T.Failed(); i = int(lastIndex.Add(1)) {
				r := &wire.DataRequest{
					Method: http.MethodPost,
					Table:  wire.DataTable_DATA_TABLE_SETS,
					Id:     []byte(valueID(prefix, i)),
					Body:   []byte(strings.Repeat("v", 100)),
				}
				if expiresAt := expiry(i); !expiresAt.IsZero() {
					r.Query = fmt.Append(nil, "ttl=", max(1, time.Until(expiresAt).Milliseconds()))
				}
				if got, err := client.ForwardDataRequest(data.T.Context(), r); err != nil ||
					got.GetAnswer().GetStatus() != http.StatusOK {
					data.T.Errorf("data request for value %d = %v, %v, want 200", i, got, err)
				}
			}
		})
	}
	writers.Wait()
}

func valueID(prefix string, i int) string {
	return fmt.Sprintf("%s%x", prefix, sha256.Sum256([]byte(strconv.Itoa(i))))[:32]
}

// anonMemoryMiB returns the resident memory of a process, excluding mapped files.
func anonMemoryMiB(pid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kib int
	_, _ = fmt.Sscan(rest, &kib) // 0 if the process has exited
	return kib >> 10
}

func measureMillionValues(data harness.DataClient, chaos harness.Chaos) {
	valueCount := chaos.ChooseSize(50_000, 1_000_000)
	memoryMiBBefore := map[string]int{}
	for _, node := range data.Cluster.Queues() {
		memoryMiBBefore[node] = anonMemoryMiB(data.Cluster.PID(node))
	}
	start := time.Now()
	fillValues(data, "", valueCount-valueCount/10, func(int) time.Time { return time.Time{} })
	// The last tenth of the values expires within one second, a while after it is written.
	baselineWindow := time.Duration(chaos.ChooseSize(1, 5)) * time.Second
	firstExpiry := time.Now().Add(time.Since(start)/3 + baselineWindow + time.Second)
	spacing := time.Second / time.Duration(valueCount/10)
	fillValues(data, "e", valueCount/10, func(i int) time.Time { return firstExpiry.Add(time.Duration(i) * spacing) })
	for _, node := range data.Cluster.Queues() {
		growthMiB := anonMemoryMiB(data.Cluster.PID(node)) - memoryMiBBefore[node]
		data.T.Logf("figure %d values, written in %v: %d MiB more on %s (target 150)",
			valueCount, time.Since(start), growthMiB, node)
		if growthMiB > 150 {
			data.T.Errorf("%s takes %d MiB more", node, growthMiB)
		}
	}
	var pageLatencies []time.Duration
	for i := range 16 {
		start := time.Now()
		if ids, _ := data.List(fmt.Sprintf("GET sets?prefix=%x&limit=100", i)); len(strings.Fields(ids)) != 100 {
			data.T.Errorf("a page has %s", ids)
		}
		pageLatencies = append(pageLatencies, time.Since(start))
	}
	checkWithTolerance(chaos, data.T, "a page of 100 by prefix", figures.Median(pageLatencies), 10*time.Millisecond)

	const asyncPath = "/async-function/warm/x"
	harness.Sleep(time.Until(firstExpiry.Add(-baselineWindow)))
	baseline := probeLatency(data, asyncPath, func() { harness.Sleep(time.Until(firstExpiry)) })
	duringExpiry := probeLatency(data, asyncPath, func() {
		// The leader sets each expiry slightly later than the test calculated it.
		harness.Sleep(time.Until(firstExpiry.Add(time.Second + 100*time.Millisecond)))
		for i := valueCount / 10; i > valueCount/10-20; i-- {
			data.Expect("GET sets/"+valueID("e", i), "", 404, harness.AnyBody)
		}
		data.Cluster.Eventually(time.Minute, "the expired values are removed", func() error {
			if remainingValues := harness.QueueNodeMetric(data.T, data.Cluster, "queue-0",
				`slimfaas_data_items{table="sets"}`); int(remainingValues) != valueCount-valueCount/10 {
				harness.Sleep(2 * time.Second) // scraping the metrics also delays the probes
				return fmt.Errorf("%.0f values", remainingValues)
			}
			return nil
		})
	})
	if len(baseline) < 50 {
		data.T.Fatalf("only %d calls were timed before the values expired", len(baseline))
	}
	checkWithTolerance(chaos, data.T, fmt.Sprintf("p99 of accepts in the %v of removing, against twice that before",
		time.Since(firstExpiry)),
		testkit.Percentile(duringExpiry, 99), 2*testkit.Percentile(baseline, 99))
}
