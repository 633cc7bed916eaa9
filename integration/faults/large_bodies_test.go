package faults

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// waitForDelivery waits until the function has received b, and checks its content and length.
func waitForDelivery(client harness.LargeBodyClient, b harness.RandomBody) (r harness.Record) {
	client.T.Helper()
	client.Cluster.Eventually(60*time.Second, b.Key+" is delivered", func() error {
		for _, r = range client.Records.Requests(client.T, "large") {
			if harness.RequestKey(r) == b.Key && !strings.HasPrefix(r.Body, "broken") {
				return nil
			}
		}
		return harness.ErrConditionNotMet
	})
	if want := b.Digest(); r.Body != want {
		client.T.Errorf("%s: the function got %s, want %s", b.Key, r.Body, want)
	}
	if got := r.Header.Get("Content-Length"); got != strconv.FormatInt(b.Size, 10) {
		client.T.Errorf("%s: Content-Length %q, want %d", b.Key, got, b.Size)
	}
	return r
}

// waitForDeliveryStart waits until the function starts to read the body with this key.
func waitForDeliveryStart(client harness.LargeBodyClient, key string) {
	client.T.Helper()
	client.Cluster.Eventually(20*time.Second, key+" is on its way to the function", func() error {
		if slices.ContainsFunc(client.Records.All(client.T, "large"), func(r harness.Record) bool {
			return r.Phase == "body" && harness.RequestKey(r) == key
		}) {
			return nil
		}
		return harness.ErrConditionNotMet
	})
}

// readMetric returns the value of one series from a process's /metrics.
func readMetric(c *cluster.Cluster, node, name string) (float64, error) {
	res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[node]["admin"]))
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, fmt.Errorf("%s does not show %s", node, name)
}

// waitForUploadBytes waits until every queue node holds at least minBytes of unfinished uploads. If minBytes
// is 0, it waits until no upload is left.
func waitForUploadBytes(client harness.LargeBodyClient, timeout time.Duration, minBytes float64) {
	client.T.Helper()
	client.Cluster.Eventually(timeout, fmt.Sprintf("uploads of %.0f bytes", minBytes), func() error {
		for _, node := range client.Cluster.Queues() {
			for _, name := range []string{"slimfaas_queue_upload_bytes", "slimfaas_queue_uploads"} {
				got, err := readMetric(client.Cluster, node, name)
				switch {
				case err != nil:
					return err
				case minBytes == 0 && got != 0, name == "slimfaas_queue_upload_bytes" && got < minBytes:
					return fmt.Errorf("%s: %s %.0f", node, name, got)
				}
			}
		}
		return nil
	})
}

// postInTwoHalves sends the first half of b, calls betweenHalves, and then sends the rest.
func postInTwoHalves(
	client harness.LargeBodyClient, ctx context.Context, edge int, b harness.RandomBody, betweenHalves func(),
) (status int, id string, err error) {
	client.T.Helper()
	pipeReader, pipeWriter := io.Pipe()
	var senders sync.WaitGroup
	senders.Go(func() {
		defer pipeWriter.Close() // also if betweenHalves calls t.Fatal
		source := b.Reader()
		if _, err := io.CopyN(pipeWriter, source, b.Size/2); err != nil {
			return
		}
		betweenHalves()
		_, err := io.Copy(pipeWriter, source)
		_ = pipeWriter.CloseWithError(err)
	})
	defer senders.Wait()
	defer pipeReader.Close()
	status, id, _, err = client.Post(ctx, edge, b, pipeReader, -1, "")
	return status, id, err
}

// scaledMiB returns n MiB in bytes. The race detector makes each byte about a hundred times as expensive, so
// with it the result is a twentieth of that, but at least 4 MiB.
func scaledMiB(n int64) int64 {
	if harness.RaceEnabled() {
		n = max(n/20, 4)
	}
	return n << 20
}

// smallLimitScript runs before each edge starts. It lowers the body limit of edge-1 to smallBodyLimit, so
// that a test can exceed the limit cheaply.
const (
	smallBodyLimit   = 4 << 20
	smallLimitScript = `if [ "$EDGE_NAME" = edge-1 ]; then export EDGE_MAX_ASYNC_BODY=4194304; fi`
)

// A body that is larger than one Raft command goes through the log in parts. It must survive the same faults as a small
// call, and no program may hold it in memory. With four async bodies of 60 MiB, an edge must stay under 80 MiB and a
// queue node under 200 MiB.
func TestLargeBodies(t *testing.T) {
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:   2,
		Prelude: map[string]string{"edge": smallLimitScript},
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "large",
			Annotations: map[string]string{
				"ReplicasMin": "1", "NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8",
				"Configuration": `{"DefaultAsync":{"HttpTimeout":60,"TimeoutRetries":[1,1,1]}}`,
			},
		}),
	})
	client := harness.LargeBodyClient{T: t, Cluster: c, Records: rec}
	t.Run("concurrent", func(t *testing.T) {
		for name, subtest := range map[string]func(harness.LargeBodyClient){
			"over the limit": testBodyOverLimit, "idempotency key": testLargeBodyIdempotencyKey,
			"many": testConcurrentLargeBodies,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				subtest(harness.LargeBodyClient{T: t, Cluster: c.With(t), Records: rec})
			})
		}
	})
	waitForUploadBytes(client, 5*time.Second, 0) // rejected uploads are discarded immediately
	t.Run("the edge dies", func(t *testing.T) {
		testAbandonedUploadIsDiscarded(harness.LargeBodyClient{T: t, Cluster: c.With(t), Records: rec})
	})
	t.Run("the leader dies", func(t *testing.T) {
		testLargeBodySurvivesLeaderKill(harness.LargeBodyClient{T: t, Cluster: c.With(t), Records: rec})
	})
	waitForUploadBytes(client, 10*time.Second, 0)
	for _, node := range c.WaitForAgreement(20 * time.Second) {
		if n := node.Functions["large"]; n.Unfinished() != 0 || n.Dead != 0 || node.Hash == "" {
			t.Errorf("%s: counters of large = %+v, hash %q, want no unfinished or dead call, and a hash",
				node.Node, n, node.Hash)
		}
	}
	checkDiskSpaceIsReclaimed(client)
}

// testConcurrentLargeBodies sends several bodies at once, with and without Content-Length. It measures memory
// use and the latency of small calls in the meantime.
func testConcurrentLargeBodies(client harness.LargeBodyClient) {
	size := scaledMiB(60)
	stop := make(chan struct{})
	var monitors sync.WaitGroup
	peakMiBByProcess := map[string]int{}
	monitors.Go(func() { client.TrackPeakMemory(peakMiBByProcess, stop) })
	var latencies []time.Duration
	monitors.Go(func() { latencies = measureSmallCalls(client, stop) })

	start := time.Now()
	var senders sync.WaitGroup
	bodies := make([]harness.RandomBody, 4)
	if harness.RaceEnabled() {
		size = 2 << 20
		bodies = bodies[:2]
	}
	ids := make([]string, len(bodies))
	for i := range bodies {
		bodies[i] = harness.RandomBody{Key: fmt.Sprintf("many-%d", i), Size: size + int64(i), Seed: uint64(i)}
		length := bodies[i].Size
		if i%2 == 1 {
			length = -1
		}
		senders.Go(func() { ids[i] = client.Submit(0, bodies[i], length, "") })
	}
	senders.Wait()
	submitDuration := time.Since(start)
	for i, b := range bodies {
		waitForDelivery(client, b)
		client.WaitForSuccess(ids[i])
	}
	client.T.Logf("figure bodies: %d of %d MiB at once, all accepted after %v, all delivered after %v",
		len(bodies), size>>20, submitDuration, time.Since(start))
	close(stop)
	monitors.Wait()
	slices.Sort(latencies)
	if len(latencies) > 0 {
		client.T.Logf("figure bodies: %d small calls meanwhile, median %v, longest %v",
			len(latencies), latencies[len(latencies)/2], latencies[len(latencies)-1])
	}
	for name, peak := range peakMiBByProcess {
		limitMiB := 200 // a queue node holds unflushed state, recent log entries, and as much garbage again
		if strings.HasPrefix(name, "edge") {
			limitMiB = 80
		}
		client.T.Logf("figure bodies: RssAnon of %s at most %d MiB (bound %d)", name, peak, limitMiB)
		if peak > limitMiB && !harness.RaceEnabled() {
			client.T.Errorf("%s took %d MiB", name, peak)
		}
	}
}

// measureSmallCalls submits small calls one at a time through the edge that receives the large ones, and
// returns how long each took to be accepted.
func measureSmallCalls(client harness.LargeBodyClient, stop <-chan struct{}) (latencies []time.Duration) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return latencies
		default:
		}
		start := time.Now()
		b := harness.RandomBody{Key: fmt.Sprintf("small-%d", i), Size: 100, Seed: uint64(i)}
		if status, _, respBody, err := client.Post(client.T.Context(), 0, b, b.Reader(), b.Size, ""); err != nil ||
			status != http.StatusAccepted {
			client.T.Errorf("a small call: %d %s %v", status, respBody, err)
			return latencies
		}
		latencies = append(latencies, time.Since(start))
		harness.Sleep(20 * time.Millisecond)
	}
}

// testBodyOverLimit expects 413: before the body is read if Content-Length is set, and otherwise at the first
// byte over the limit.
func testBodyOverLimit(client harness.LargeBodyClient) {
	const limit = smallBodyLimit
	sendHeader := func(edge int, framing string) net.Conn {
		conn, err := net.Dial("tcp", strings.TrimPrefix(client.Cluster.URL(edge), "http://"))
		if err != nil {
			client.T.Fatal(err)
		}
		client.T.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(90 * time.Second))
		fmt.Fprintf(conn, "POST /async-function/large/in?key=over HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", framing)
		return conn
	}
	expectRejected := func(caseName string, conn net.Conn) {
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || res.StatusCode != 413 || !res.Close {
			client.T.Fatalf("%s: response = %+v, %v, want 413 with Connection: close", caseName, res, err)
		}
		_ = res.Body.Close()
	}
	expectRejected("declared, and not a byte of it sent", sendHeader(1, fmt.Sprintf("Content-Length: %d", limit+1)))
	expectRejected("declared to an edge with the default limit",
		sendHeader(0, fmt.Sprintf("Content-Length: %d", 64<<20+1)))
	conn := sendHeader(1, "Transfer-Encoding: chunked")
	chunk := append(append([]byte("10000\r\n"), make([]byte, 64<<10)...), "\r\n"...)
	for sent := 0; sent < limit; sent += 64 << 10 {
		if _, err := conn.Write(chunk); err != nil {
			client.T.Fatalf("at %d of %d: %v", sent, limit, err)
		}
	}
	// Nothing more is sent, so a response proves that the edge did not wait for more.
	if _, err := conn.Write([]byte("1\r\nx")); err != nil {
		client.T.Fatal(err)
	}
	expectRejected("one byte over the limit", conn)
}

func testLargeBodyIdempotencyKey(client harness.LargeBodyClient) {
	first := harness.RandomBody{Key: "keyed", Size: 2 << 20, Seed: 5}
	id := client.Submit(0, first, first.Size, "", "Idempotency-Key", "k")
	waitForDelivery(client, first)
	if repeatedID := client.Submit(1, first, -1, "", "Idempotency-Key", "k"); repeatedID != id {
		client.T.Errorf("a repeat got %s, want %s", repeatedID, id)
	}
	other := harness.RandomBody{Key: "keyed", Size: 2 << 20, Seed: 6}
	if status, _, respBody, err := client.Post(client.T.Context(), 0, other, other.Reader(), other.Size, "",
		"Idempotency-Key", "k"); err != nil || status != 422 {
		client.T.Errorf("another body under the key: %d %s %v", status, respBody, err)
	}
}

// testAbandonedUploadIsDiscarded checks that all nodes drop a partial upload: at once if the caller
// disconnects, and when the edge's session expires if the edge is killed.
func testAbandonedUploadIsDiscarded(client harness.LargeBodyClient) {
	b := harness.RandomBody{Key: "cut", Size: scaledMiB(40), Seed: 7}
	ctx, cancel := context.WithCancel(client.T.Context())
	if _, _, err := postInTwoHalves(client, ctx, 0, b, func() {
		waitForUploadBytes(client, 20*time.Second, float64(b.Size/4))
		cancel()
	}); !errors.Is(err, context.Canceled) {
		client.T.Errorf("a cancelled upload returned %v", err)
	}
	waitForUploadBytes(client, 3*time.Second, 0)
	b.Key = "killed"
	if _, _, err := postInTwoHalves(client, client.T.Context(), 0, b, func() {
		waitForUploadBytes(client, 20*time.Second, float64(b.Size/4))
		client.Cluster.Kill("edge-0")
	}); err == nil {
		client.T.Error("an upload to a killed edge succeeded")
	}
	waitForUploadBytes(client, 15*time.Second, 0)
	client.Cluster.Eventually(10*time.Second, "the edge is back", func() error {
		status, body, err := client.Cluster.Get(0, "/ready")
		return harness.CheckStatus(status, 200, body, err)
	})
}

// testLargeBodySurvivesLeaderKill kills the leader during an upload, between accept and delivery, and during
// a delivery.
func testLargeBodySurvivesLeaderKill(client harness.LargeBodyClient) {
	killLeader := func() {
		client.Cluster.Kill(client.Cluster.QueueLeader(1))
	}
	delayedBody := harness.RandomBody{Key: "waiting", Size: scaledMiB(20), Seed: 9}
	slowReadQuery := fmt.Sprintf("&every=%d", 3000/(delayedBody.Size>>20))
	delayedID := client.Submit(0, delayedBody, delayedBody.Size, slowReadQuery, "SlimFaas-Delay", "3s")
	b := harness.RandomBody{Key: "upload", Size: scaledMiB(12), Seed: 8}
	status, id, err := postInTwoHalves(client, client.T.Context(), 0, b, killLeader)
	if err != nil || status != http.StatusAccepted {
		client.T.Fatalf("the leader was killed in the middle of the upload: %d %v", status, err)
	}
	waitForDelivery(client, b)
	client.WaitForSuccess(id)
	waitForStableLeader(client)

	waitForDeliveryStart(client, delayedBody.Key)
	killLeader()
	waitForDelivery(client, delayedBody)
	s := client.WaitForSuccess(delayedID)
	client.T.Logf("the leader was killed in the middle of a delivery: %d attempts", s.Tries)
	if s.Tries > 2 {
		client.T.Errorf("the call took %d attempts, want at most 2", s.Tries)
	}
	waitForStableLeader(client)
}

// waitForStableLeader waits until all queue nodes are running and follow one leader.
func waitForStableLeader(client harness.LargeBodyClient) {
	client.T.Helper()
	client.Cluster.Eventually(20*time.Second, "all nodes follow one leader", func() error {
		_, err := client.Cluster.LeaderView()
		return err
	})
}

// checkDiskSpaceIsReclaimed checks that the space of delivered bodies is free for reuse in each node's state
// file.
func checkDiskSpaceIsReclaimed(client harness.LargeBodyClient) {
	// A node writes changes to its state file in batches of 8 MiB, so send more than that to flush the
	// deletions.
	fillerBody := harness.RandomBody{Key: "fill", Size: 9 << 20, Seed: 10}
	client.WaitForSuccess(client.Submit(0, fillerBody, fillerBody.Size, ""))
	for _, node := range client.Cluster.Queues() {
		fileBytes, err1 := readMetric(client.Cluster, node, "slimfaas_queue_state_file_bytes")
		freeBytes, err2 := readMetric(client.Cluster, node, "slimfaas_queue_state_file_free_bytes")
		if err := errors.Join(err1, err2); err != nil {
			client.T.Error(err)
		}
		client.T.Logf("figure bodies: state of %s %.0f MiB, %.0f of it free", node, fileBytes/(1<<20), freeBytes/(1<<20))
		if fileBytes-freeBytes > 32<<20 && !harness.RaceEnabled() { // race builds send too little data for this check
			client.T.Errorf("%s still uses %.0f MiB", node, (fileBytes-freeBytes)/(1<<20))
		}
	}
}
