package integration

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// RandomBody describes a reproducible pseudo-random request body. The key identifies it in requests and
// records.
type RandomBody struct {
	key  string
	size int64
	seed uint64
}

// reader returns a new reader of the body's bytes.
func (b RandomBody) reader() io.Reader {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], b.seed)
	return io.LimitReader(rand.NewChaCha8(seed), b.size)
}

// text returns the whole body as a string.
func (b RandomBody) text() string {
	all, _ := io.ReadAll(b.reader()) // cannot fail
	return string(all)
}

// digest returns the SHA-256 and length of the body, in the format that the recorder writes.
func (b RandomBody) digest() string {
	sum := sha256.New()
	_, _ = io.Copy(sum, b.reader())
	return fmt.Sprintf("%x %d", sum.Sum(nil), b.size)
}

// LargeBodyClient submits async calls with large bodies to the function "large".
type LargeBodyClient struct {
	t   *testing.T
	c   *cluster.Cluster
	rec Records
}

// post submits an async call for b with the content read from from. A length of -1 sends it chunked. header
// holds alternating names and values.
func (l LargeBodyClient) post(ctx context.Context, edge int, b RandomBody, from io.Reader, length int64, query string, header ...string) (status int, id string, respBody string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, l.c.URL(edge)+"/async-function/large/in?hash=1&key="+b.key+query, from)
	if err != nil {
		return 0, "", "", err
	}
	req.ContentLength = length
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		return 0, "", "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, res.Header.Get("SlimFaas-Element-Id"), string(text), err
}

// submit posts b, checks that it is accepted, and returns the call's id.
func (l LargeBodyClient) submit(edge int, b RandomBody, length int64, query string, header ...string) (id string) {
	l.t.Helper()
	status, id, respBody, err := l.post(l.t.Context(), edge, b, b.reader(), length, query, header...)
	if err != nil || status != http.StatusAccepted {
		l.t.Errorf("%s: %d %s %v", b.key, status, respBody, err)
	}
	return id
}

// waitForDelivery waits until the function has received b, and checks its content and length.
func (large LargeBodyClient) waitForDelivery(b RandomBody) (r Record) {
	large.t.Helper()
	large.c.Eventually(60*time.Second, b.key+" is delivered", func() error {
		for _, r = range large.rec.requests(large.t, "large") {
			if requestKey(r) == b.key && !strings.HasPrefix(r.Body, "broken") {
				return nil
			}
		}
		return errNotYet
	})
	if want := b.digest(); r.Body != want {
		large.t.Errorf("%s: the function got %s, want %s", b.key, r.Body, want)
	}
	if got := r.Header.Get("Content-Length"); got != strconv.FormatInt(b.size, 10) {
		large.t.Errorf("%s: Content-Length %q, want %d", b.key, got, b.size)
	}
	return r
}

// waitForDeliveryStart waits until the function starts to read the body with this key.
func (large LargeBodyClient) waitForDeliveryStart(key string) {
	large.t.Helper()
	large.c.Eventually(20*time.Second, key+" is on its way to the function", func() error {
		if slices.ContainsFunc(large.rec.all(large.t, "large"), func(r Record) bool { return r.Phase == "body" && requestKey(r) == key }) {
			return nil
		}
		return errNotYet
	})
}

// waitForSuccess waits for a call to finish and checks that it succeeded.
func (l LargeBodyClient) waitForSuccess(id string) (s CallStatus) {
	l.t.Helper()
	return AsyncClient{l.t, l.c, l.rec, "large"}.waitForEnd(id, "Succeeded")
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
func (large LargeBodyClient) waitForUploadBytes(limit time.Duration, minBytes float64) {
	large.t.Helper()
	large.c.Eventually(limit, fmt.Sprintf("uploads of %.0f bytes", minBytes), func() error {
		for _, node := range large.c.Queues() {
			for _, name := range []string{"slimfaas_queue_upload_bytes", "slimfaas_queue_uploads"} {
				got, err := readMetric(large.c, node, name)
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

// postInTwoHalves sends the first half of b, calls midway, and then sends the rest.
func (large LargeBodyClient) postInTwoHalves(ctx context.Context, edge int, b RandomBody, midway func()) (status int, id string, err error) {
	large.t.Helper()
	from, to := io.Pipe()
	var sending sync.WaitGroup
	sending.Go(func() {
		defer to.Close() // also if midway calls t.Fatal
		source := b.reader()
		if _, err := io.CopyN(to, source, b.size/2); err != nil {
			return
		}
		midway()
		_, err := io.Copy(to, source)
		_ = to.CloseWithError(err)
	})
	defer sending.Wait()
	defer from.Close()
	status, id, _, err = large.post(ctx, edge, b, from, -1, "")
	return status, id, err
}

// raceEnabled reports whether the programs were built with the race detector, which makes them slower and
// larger.
func raceEnabled() bool { return strings.Contains(cluster.Bin(), "race") }

// scaledMiB returns n MiB in bytes. The race detector makes each byte about a hundred times as expensive, so
// with it the result is a twentieth of that, but at least 4 MiB.
func scaledMiB(n int64) int64 {
	if raceEnabled() {
		n = max(n/20, 4)
	}
	return n << 20
}

// smallLimitPrelude lowers the body limit of edge-1 to smallBodyLimit, so that a test can exceed it cheaply.
const (
	smallBodyLimit    = 4 << 20
	smallLimitPrelude = `if [ "$EDGE_NAME" = edge-1 ]; then export EDGE_MAX_ASYNC_BODY=4194304; fi`
)

// A body that is larger than one Raft command goes through the log in parts. It must survive the same faults
// as a small call, and no program may hold it in memory.
func TestLargeBodies(t *testing.T) {
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Edges: 2, Prelude: map[string]string{"edge": smallLimitPrelude}, Functions: rec.functionsYAML(Function{name: "large", annotations: map[string]string{
		"ReplicasMin": "1", "NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8",
		"Configuration": `{"DefaultAsync":{"HttpTimeout":60,"TimeoutRetries":[1,1,1]}}`,
	}})})
	large := LargeBodyClient{t, c, rec}
	t.Run("concurrent", func(t *testing.T) {
		for name, part := range map[string]func(LargeBodyClient){"over the limit": testBodyOverLimit, "under a key": testLargeBodyIdempotencyKey, "many": testConcurrentLargeBodies} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				part(LargeBodyClient{t, c.With(t), rec})
			})
		}
	})
	large.waitForUploadBytes(5*time.Second, 0) // rejected uploads are discarded immediately
	t.Run("the edge dies", func(t *testing.T) { testAbandonedUploadIsDiscarded(LargeBodyClient{t, c.With(t), rec}) })
	t.Run("the leader dies", func(t *testing.T) { testLargeBodySurvivesLeaderKill(LargeBodyClient{t, c.With(t), rec}) })
	large.waitForUploadBytes(10*time.Second, 0)
	for _, node := range c.Agreed(20 * time.Second) {
		if n := node.Functions["large"]; n.Unfinished() != 0 || n.Dead != 0 || node.Hash == "" {
			t.Errorf("%s: %+v, hash %q", node.Node, n, node.Hash)
		}
	}
	checkDiskSpaceIsReclaimed(large)
}

// testConcurrentLargeBodies sends several bodies at once, with and without Content-Length. It measures memory
// use and the latency of small calls in the meantime.
func testConcurrentLargeBodies(large LargeBodyClient) {
	size := scaledMiB(60)
	stop := make(chan struct{})
	var watching sync.WaitGroup
	peaks := map[string]int{}
	watching.Go(func() { large.watchMemory(peaks, stop) })
	var latencies []time.Duration
	watching.Go(func() { latencies = large.measureSmallCalls(stop) })

	start := time.Now()
	var sending sync.WaitGroup
	all := make([]RandomBody, 4)
	if raceEnabled() {
		size, all = 2<<20, all[:2]
	}
	ids := make([]string, len(all))
	for i := range all {
		all[i] = RandomBody{fmt.Sprintf("many-%d", i), size + int64(i), uint64(i)}
		length := all[i].size
		if i%2 == 1 {
			length = -1
		}
		sending.Go(func() { ids[i] = large.submit(0, all[i], length, "") })
	}
	sending.Wait()
	took := time.Since(start)
	for i, b := range all {
		large.waitForDelivery(b)
		large.waitForSuccess(ids[i])
	}
	large.t.Logf("figure bodies: %d of %d MiB at once, all accepted after %v, all delivered after %v", len(all), size>>20, took, time.Since(start))
	close(stop)
	watching.Wait()
	slices.Sort(latencies)
	if len(latencies) > 0 {
		large.t.Logf("figure bodies: %d small calls meanwhile, median %v, longest %v", len(latencies), latencies[len(latencies)/2], latencies[len(latencies)-1])
	}
	for name, peak := range peaks {
		bound := 200 // MiB for a queue node: two state layers, the log's tail, and as much garbage again
		if strings.HasPrefix(name, "edge") {
			bound = 80
		}
		large.t.Logf("figure bodies: RssAnon of %s at most %d MiB (bound %d)", name, peak, bound)
		if peak > bound && !raceEnabled() {
			large.t.Errorf("%s took %d MiB", name, peak)
		}
	}
}

// watchMemory records the peak anonymous memory of each queue node and edge in peaks, in MiB, until stop is
// closed.
func (l LargeBodyClient) watchMemory(peaks map[string]int, stop <-chan struct{}) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		for _, name := range append(l.c.Queues(), "edge-0", "edge-1") {
			raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", l.c.PID(name)))
			_, rest, _ := strings.Cut(string(raw), "RssAnon:")
			if fields := strings.Fields(rest); len(fields) > 0 {
				kib, _ := strconv.Atoi(fields[0])
				peaks[name] = max(peaks[name], kib>>10)
			}
		}
		select {
		case <-tick.C:
		case <-stop:
			return
		}
	}
}

// measureSmallCalls submits small calls one at a time through the edge that receives the large ones, and
// returns how long each took to be accepted.
func (large LargeBodyClient) measureSmallCalls(stop <-chan struct{}) (latencies []time.Duration) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return latencies
		default:
		}
		start := time.Now()
		b := RandomBody{fmt.Sprintf("small-%d", i), 100, uint64(i)}
		if status, _, respBody, err := large.post(large.t.Context(), 0, b, b.reader(), b.size, ""); err != nil || status != http.StatusAccepted {
			large.t.Errorf("a small call: %d %s %v", status, respBody, err)
			return latencies
		}
		latencies = append(latencies, time.Since(start))
		Sleep(20 * time.Millisecond)
	}
}

// testBodyOverLimit expects 413: before the body is read if Content-Length is set, and otherwise at the first
// byte over the limit.
func testBodyOverLimit(large LargeBodyClient) {
	const limit = smallBodyLimit
	sendHeader := func(edge int, framing string) net.Conn {
		conn, err := net.Dial("tcp", strings.TrimPrefix(large.c.URL(edge), "http://"))
		if err != nil {
			large.t.Fatal(err)
		}
		large.t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(90 * time.Second))
		fmt.Fprintf(conn, "POST /async-function/large/in?key=over HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", framing)
		return conn
	}
	wantRejected := func(what string, conn net.Conn) {
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || res.StatusCode != 413 || !res.Close {
			large.t.Fatalf("%s: %+v %v", what, res, err)
		}
		_ = res.Body.Close()
	}
	wantRejected("declared, and not a byte of it sent", sendHeader(1, fmt.Sprintf("Content-Length: %d", limit+1)))
	wantRejected("declared to an edge with the default limit", sendHeader(0, fmt.Sprintf("Content-Length: %d", 64<<20+1)))
	conn := sendHeader(1, "Transfer-Encoding: chunked")
	chunk := append(append([]byte("10000\r\n"), make([]byte, 64<<10)...), "\r\n"...)
	for sent := 0; sent < limit; sent += 64 << 10 {
		if _, err := conn.Write(chunk); err != nil {
			large.t.Fatalf("at %d of %d: %v", sent, limit, err)
		}
	}
	// Nothing more is sent, so a response proves that the edge did not wait for more.
	if _, err := conn.Write([]byte("1\r\nx")); err != nil {
		large.t.Fatal(err)
	}
	wantRejected("one byte over the limit", conn)
}

func testLargeBodyIdempotencyKey(large LargeBodyClient) {
	first := RandomBody{"keyed", 2 << 20, 5}
	id := large.submit(0, first, first.size, "", "Idempotency-Key", "k")
	large.waitForDelivery(first)
	if again := large.submit(1, first, -1, "", "Idempotency-Key", "k"); again != id {
		large.t.Errorf("a repeat got %s, want %s", again, id)
	}
	other := RandomBody{"keyed", 2 << 20, 6}
	if status, _, respBody, err := large.post(large.t.Context(), 0, other, other.reader(), other.size, "", "Idempotency-Key", "k"); err != nil || status != 422 {
		large.t.Errorf("another body under the key: %d %s %v", status, respBody, err)
	}
}

// testAbandonedUploadIsDiscarded checks that all nodes drop a partial upload: at once if the caller
// disconnects, and when the edge's session expires if the edge is killed.
func testAbandonedUploadIsDiscarded(large LargeBodyClient) {
	b := RandomBody{"cut", scaledMiB(40), 7}
	ctx, cancel := context.WithCancel(large.t.Context())
	if _, _, err := large.postInTwoHalves(ctx, 0, b, func() {
		large.waitForUploadBytes(20*time.Second, float64(b.size/4))
		cancel()
	}); !errors.Is(err, context.Canceled) {
		large.t.Errorf("a cancelled upload returned %v", err)
	}
	large.waitForUploadBytes(3*time.Second, 0)
	b.key = "killed"
	if _, _, err := large.postInTwoHalves(large.t.Context(), 0, b, func() {
		large.waitForUploadBytes(20*time.Second, float64(b.size/4))
		large.c.Kill("edge-0")
	}); err == nil {
		large.t.Error("a dead edge returned")
	}
	large.waitForUploadBytes(15*time.Second, 0)
	large.c.Eventually(10*time.Second, "the edge is back", func() error {
		status, body, err := large.c.Get(0, "/ready")
		return checkStatus(status, 200, body, err)
	})
}

// testLargeBodySurvivesLeaderKill kills the leader during an upload, between accept and delivery, and during
// a delivery.
func testLargeBodySurvivesLeaderKill(large LargeBodyClient) {
	killLeader := func() {
		large.c.Kill(large.c.QueueLeader(1))
	}
	waiting := RandomBody{"waiting", scaledMiB(20), 9}
	slowRead := fmt.Sprintf("&every=%d", 3000/(waiting.size>>20))
	waitingID := large.submit(0, waiting, waiting.size, slowRead, "SlimFaas-Delay", "3s")
	b := RandomBody{"upload", scaledMiB(12), 8}
	status, id, err := large.postInTwoHalves(large.t.Context(), 0, b, killLeader)
	if err != nil || status != http.StatusAccepted {
		large.t.Fatalf("the leader was killed in the middle of the upload: %d %v", status, err)
	}
	large.waitForDelivery(b)
	large.waitForSuccess(id)
	large.waitForStableLeader()

	large.waitForDeliveryStart(waiting.key)
	killLeader()
	large.waitForDelivery(waiting)
	s := large.waitForSuccess(waitingID)
	large.t.Logf("the leader was killed in the middle of a delivery: %d attempts", s.Tries)
	if s.Tries > 2 {
		large.t.Errorf("%d attempts", s.Tries)
	}
	large.waitForStableLeader()
}

// waitForStableLeader waits until all queue nodes are running and follow one leader.
func (large LargeBodyClient) waitForStableLeader() {
	large.t.Helper()
	large.c.Eventually(20*time.Second, "all nodes follow one leader", func() error {
		_, err := large.c.Settled()
		return err
	})
}

// checkDiskSpaceIsReclaimed checks that the space of delivered bodies is free for reuse in each node's state
// file.
func checkDiskSpaceIsReclaimed(large LargeBodyClient) {
	fill := RandomBody{"fill", 9 << 20, 10} // the latest deletions are flushed with the next 8 MiB
	large.waitForSuccess(large.submit(0, fill, fill.size, ""))
	for _, node := range large.c.Queues() {
		file, err1 := readMetric(large.c, node, "slimfaas_queue_state_file_bytes")
		free, err2 := readMetric(large.c, node, "slimfaas_queue_state_file_free_bytes")
		if err := errors.Join(err1, err2); err != nil {
			large.t.Error(err)
		}
		large.t.Logf("figure bodies: state of %s %.0f MiB, %.0f of it free", node, file/(1<<20), free/(1<<20))
		if file-free > 32<<20 && !raceEnabled() { // race builds send too little data to tell
			large.t.Errorf("%s still uses %.0f MiB", node, (file-free)/(1<<20))
		}
	}
}
