package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"debug/buildinfo"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	stalledUploadCost   = 512 << 10
	stalledResponseCost = 192 << 10
	defaultStallBudget  = 128 << 20 // EDGE_MAX_STALLED_BYTES
)

// stallFixture is an edge, a gRPC function "app", and a function "never" that never starts.
type stallFixture struct {
	*cluster.Cluster
	t         *testing.T
	tlsConfig *tls.Config // of the callers; nil without TLS
}

func startStallFixture(t *testing.T, env ...string) stallFixture {
	app := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		controller := http.NewResponseController(w)
		_ = controller.Flush()
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		if size, err := strconv.ParseInt(r.URL.Query().Get("bytes"), 10, 64); err == nil {
			_, _ = io.CopyN(w, endlessBody{}, size)
			return
		}
		if r.URL.Path == "/feed" {
			_, _ = io.Copy(w, endlessBody{})
			return
		}
		for b := make([]byte, 1); ; _ = controller.Flush() {
			if _, err := io.ReadFull(r.Body, b); err != nil {
				return
			}
			_, _ = w.Write(b)
		}
	}))
	app.Config.Protocols = &http.Protocols{}
	app.Config.Protocols.SetHTTP1(true)
	app.Config.Protocols.SetUnencryptedHTTP2(true)
	app.Start()
	t.Cleanup(app.Close)
	return stallFixture{
		t: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues: 1,
			// Raised so that uploads meet the budget for stalled streams first.
			Env: append(env, "EDGE_PARKED_PER_FUNCTION=10000"),
			Functions: harness.NewRecords(t).FunctionsYAML(
				harness.Function{Name: "app", DebugURL: app.URL},
				harness.Function{Name: "never", Env: map[string]string{"START_DELAY_MS": "3600000"}},
			),
		}),
	}
}

func startTLSStallFixture(t *testing.T) stallFixture {
	certSource := httptest.NewTLSServer(nil)
	defer certSource.Close()
	key, err := x509.MarshalPKCS8PrivateKey(certSource.TLS.Certificates[0].PrivateKey)
	harness.Must(t, err)
	file := filepath.Join(t.TempDir(), "tls.pem")
	harness.Must(t, os.WriteFile(file, slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certSource.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600))
	f := startStallFixture(t, "EDGE_TLS_CERT_FILE="+file, "EDGE_TLS_KEY_FILE="+file)
	f.tlsConfig = certSource.Client().Transport.(*http.Transport).TLSClientConfig
	return f
}

type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) { return len(p), nil }

// connect opens an HTTP/2 connection to the edge from the given address.
func (f stallFixture) connect(source string) *http.ClientConn {
	transport := &http.Transport{
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}).DialContext,
		Protocols:   &http.Protocols{},
		HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	scheme := "http"
	if f.tlsConfig != nil {
		scheme = "https"
		transport.TLSClientConfig = f.tlsConfig.Clone()
		transport.Protocols.SetHTTP2(true)
	}
	conn, err := transport.NewClientConn(f.t.Context(), scheme, strings.TrimPrefix(f.URL(0), "http://"))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (f stallFixture) post(
	ctx context.Context, conn *http.ClientConn, path, contentType string, body io.Reader,
) (*http.Response, error) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, f.URL(0)+"/function/"+path, body)
	r.Header.Set("Content-Type", contentType)
	return conn.RoundTrip(r)
}

// echo makes a short gRPC call.
func (f stallFixture) echo(conn *http.ClientConn) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), testkit.Timeout(30*time.Second))
	defer cancel()
	resp, err := f.post(ctx, conn, "app/echo", "application/grpc", strings.NewReader("hello"))
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || string(body) != "hello" || resp.Trailer.Get("Grpc-Status") != "0" {
		f.t.Fatalf(`echo = %v, %q, trailer %v, %v, want "hello" and the trailer Grpc-Status: 0`,
			resp.Header, body, resp.Trailer, err)
	}
}

// counts returns the bytes that stalled streams count as, and the number of streams that have been evicted.
func (f stallFixture) counts() (stalledBytes, evicted int) {
	url := fmt.Sprintf("http://127.0.0.1:%d/metrics", f.Ports()["edge-0"]["admin"])
	r, _ := http.NewRequestWithContext(f.t.Context(), http.MethodGet, url, nil)
	resp, err := http.DefaultClient.Do(r)
	harness.Must(f.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	harness.Must(f.t, err)
	return f.numberAfter("slimfaas_edge_stalled_bytes", text),
		f.numberAfter("slimfaas_edge_stalled_streams_evicted_total", text)
}

// awaitStalled waits until the stalled streams count as wantBytes, without any eviction.
func (f stallFixture) awaitStalled(wantBytes int) {
	f.t.Helper()
	f.Eventually(40*time.Second, "the streams to stall", func() error {
		if stalledBytes, evicted := f.counts(); stalledBytes != wantBytes || evicted != 0 {
			return fmt.Errorf("%d bytes stalled and %d streams evicted, want %d and 0", stalledBytes, evicted, wantBytes)
		}
		return nil
	})
}

// peakMiB returns the most memory that the edge has used so far.
func (f stallFixture) peakMiB() int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.PID("edge-0")))
	if err != nil {
		f.t.Skip("cannot measure memory:", err)
	}
	return f.numberAfter("VmHWM:", status) >> 10
}

// edgeHasRaceDetector reports whether the edge was built with the race detector, which multiplies its memory.
func edgeHasRaceDetector() bool {
	info, err := buildinfo.ReadFile(filepath.Join(cluster.Bin(), "edge"))
	return err == nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func (f stallFixture) numberAfter(name string, text []byte) int {
	match := regexp.MustCompile(`(?m)^` + name + `\s+(\S+)`).FindSubmatch(text)
	if match == nil {
		f.t.Fatalf("%s is missing", name)
	}
	value, _ := strconv.ParseFloat(string(match[1]), 64)
	return int(value)
}

func TestOneCallerHolds250StalledUploads(t *testing.T) {
	f := startStallFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	var uploads sync.WaitGroup
	defer uploads.Wait()
	defer cancel()
	conn := f.connect("127.0.0.66")
	upload := func() { _, _ = f.post(ctx, conn, "never/x", "text/plain", endlessBody{}) }
	for range 249 {
		uploads.Go(upload)
	}
	f.awaitStalled(249 * stalledUploadCost)
	f.echo(conn) // the connection's last stream
	uploads.Go(upload)
	f.awaitStalled(250 * stalledUploadCost)
	cancel()
	f.awaitStalled(0)
}

func TestStalledStreamsStayWithinBudget(t *testing.T) {
	if os.Getenv("SLIMFAAS_FULL") != "1" {
		const budget = 24 << 20 // less than the responses alone need
		testStalledStreams(t, startStallFixture(t, fmt.Sprint("EDGE_MAX_STALLED_BYTES=", budget)), budget, 200, 4)
		return
	}
	for _, connCount := range []int{40, 400, 4000} {
		t.Run(fmt.Sprint(connCount, " connections"), func(t *testing.T) {
			testStalledStreams(t, startStallFixture(t), defaultStallBudget, 2000, connCount)
		})
	}
	t.Run("4000 TLS connections", func(t *testing.T) {
		testStalledStreams(t, startTLSStallFixture(t), defaultStallBudget, 2000, 4000)
	})
}

// testStalledStreams offers gRPC responses that nobody reads, and as many uploads to a function that never starts.
func testStalledStreams(t *testing.T, f stallFixture, budget, streamsPerKind, connCount int) {
	const maxMiB = 400
	ctx, cancel := context.WithCancel(t.Context())
	var streams sync.WaitGroup
	defer streams.Wait()
	defer cancel()
	var refusedCount atomic.Int64
	feeds := make(chan io.Reader, streamsPerKind)
	modestCaller := f.connect("127.0.0.77")
	f.echo(modestCaller)
	conns := make([]*http.ClientConn, connCount)
	for i := range conns {
		conns[i] = f.connect(fmt.Sprint("127.0.0.", 66+i%4))
	}
	for i := range streamsPerKind {
		streams.Go(func() {
			// An error means that the stream was reset before its header was read.
			resp, err := f.post(ctx, conns[i%connCount], "app/feed", "application/grpc", strings.NewReader("x"))
			if err == nil {
				feeds <- resp.Body
			}
		})
		streams.Go(func() {
			resp, err := f.post(ctx, conns[(streamsPerKind+i)%connCount], "never/x", "text/plain", endlessBody{})
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("an upload failed without a response: %v", err)
				}
				return
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			if ctx.Err() == nil && (resp.StatusCode != 503 || !strings.Contains(string(body), "EDGE_MAX_STALLED_BYTES")) {
				t.Errorf("an upload got %d %s", resp.StatusCode, body)
			}
			refusedCount.Add(1)
		})
	}
	var evictedCount int
	var slowestCall time.Duration
	awaitFullBudget := func(feedCount int) {
		f.Eventually(40*time.Second, "each stream to stall or be evicted", func() error {
			start := time.Now()
			f.echo(modestCaller)
			slowestCall = max(slowestCall, time.Since(start))
			refused := int(refusedCount.Load())
			var got int
			got, evictedCount = f.counts()
			want := (streamsPerKind-refused)*stalledUploadCost + (feedCount-(evictedCount-refused))*stalledResponseCost
			if got != want || got > budget || got <= budget-stalledUploadCost {
				return fmt.Errorf("%d of %d bytes are stalled, and the open streams hold %d", got, budget, want)
			}
			return nil
		})
	}
	awaitFullBudget(streamsPerKind)
	t.Logf("the slowest call of another caller took %v", slowestCall)

	// The newest streams of all displace those of a larger user, and can be resumed.
	modestFeeds := make([]io.ReadCloser, stalledUploadCost/stalledResponseCost+1)
	for i := range modestFeeds {
		resp, err := f.post(ctx, modestCaller, "app/feed", "application/grpc", strings.NewReader("x"))
		harness.Must(t, err)
		modestFeeds[i] = resp.Body
	}
	awaitFullBudget(streamsPerKind + len(modestFeeds))
	for _, feed := range modestFeeds {
		if _, err := io.CopyN(io.Discard, feed, 4<<20); err != nil {
			t.Errorf("a stream of the modest caller: %v", err)
		}
		_ = feed.Close()
	}
	peak := f.peakMiB()
	t.Logf("%d streams offered, %d evicted, %d of them uploads with 503; peak memory %d MiB",
		2*streamsPerKind, evictedCount, refusedCount.Load(), peak)
	if peak >= maxMiB && !edgeHasRaceDetector() {
		t.Errorf("the edge used %d MiB, want less than %d", peak, maxMiB)
	}

	// Every evicted stream ends for its caller, instead of hanging.
	resetCount := int64(streamsPerKind - len(feeds))
	for len(feeds) > 0 {
		if _, err := io.CopyN(io.Discard, <-feeds, 128<<10); err != nil {
			resetCount++
		}
	}
	f.Eventually(20*time.Second, "the evicted streams to end", func() error {
		if ended := resetCount + refusedCount.Load(); ended < int64(evictedCount) {
			return fmt.Errorf("%d of %d have ended", ended, evictedCount)
		}
		return nil
	})
}

func TestQuietStreamsDoNotCountAsStalled(t *testing.T) {
	harness.LimitedParallel(t)
	const streamsPerConn = 100
	streamCount := 500
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		streamCount = 5000
	}
	f := startStallFixture(t)
	type stream struct {
		io.Reader
		io.Writer
	}
	var streams []stream
	for range streamCount / streamsPerConn {
		conn := f.connect("127.0.0.66")
		for range streamsPerConn {
			body, bodyWriter := io.Pipe()
			defer bodyWriter.Close()
			resp, err := f.post(t.Context(), conn, "app/echo", "application/grpc", body)
			if err != nil || resp.Header.Get("Grpc-Status") != "" {
				t.Fatalf("opening stream %d = %v, %v, want a response without Grpc-Status in its header", len(streams), resp, err)
			}
			streams = append(streams, stream{resp.Body, bodyWriter})
		}
	}
	testkit.Consistently(t, time.Second, "no stream counts as stalled", func() bool {
		stalled, evicted := f.counts()
		return stalled == 0 && evicted == 0
	})
	for i, s := range streams {
		b := []byte{'x'}
		_, _ = s.Write(b)
		if _, err := io.ReadFull(s, b); err != nil {
			t.Fatalf("stream %d: %v", i, err)
		}
	}
	t.Logf("%d quiet streams; peak memory %d MiB", streamCount, f.peakMiB())
}

func TestSlowGRPCReadersKeepTheirStreams(t *testing.T) {
	const streamCount, streamsPerConn, bytesPerSecond = 500, 25, 2000
	seconds := 2
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		seconds = 600
	}
	const restBytes = 256 << 10 // more than the caller and the edge buffer, so the streams are stalled throughout
	path := fmt.Sprint("app/list?bytes=", seconds*bytesPerSecond+restBytes)
	f := startStallFixture(t)
	var responses []*http.Response
	for range streamCount / streamsPerConn {
		conn := f.connect("127.0.0.66")
		for range streamsPerConn {
			resp, err := f.post(t.Context(), conn, path, "application/grpc", strings.NewReader("x"))
			harness.Must(t, err)
			defer resp.Body.Close()
			responses = append(responses, resp)
		}
	}
	f.awaitStalled(streamCount * stalledResponseCost)
	ticks := time.Tick(time.Second)
	for second := range seconds {
		<-ticks
		for i, resp := range responses {
			if _, err := io.CopyN(io.Discard, resp.Body, bytesPerSecond); err != nil {
				t.Fatalf("stream %d after %d s: %v, %v", i, second, resp.Trailer, err)
			}
		}
	}
	for i, resp := range responses {
		if n, err := io.Copy(io.Discard, resp.Body); n != restBytes || resp.Trailer.Get("Grpc-Status") != "0" {
			t.Fatalf("stream %d ended after %d of its last %d bytes: %v, %v", i, n, restBytes, resp.Trailer, err)
		}
	}
	f.awaitStalled(0)
	t.Logf("%d streams were read for %d s; peak memory %d MiB", streamCount, seconds, f.peakMiB())
}
