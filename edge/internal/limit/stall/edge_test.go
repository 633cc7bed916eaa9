package stall_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const responseCost = 192 << 10

type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) { return len(p), nil }

func h2c() *http.Protocols {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &protocols
}

// startEdge starts an edge in front of a gRPC server with Go's default windows, which one unread request uses up.
func startEdge(t *testing.T, budgetBytes int64) *edgetest.Edge {
	app := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		switch r.URL.Path {
		case "/unread":
			<-r.Context().Done()
		case "/feed":
			_, _ = io.Copy(w, endlessBody{})
		default:
			_, _ = io.Copy(w, r.Body)
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		}
	}))
	app.Config.Protocols = h2c()
	app.Start()
	t.Cleanup(app.Close)
	return edgetest.Start(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.MaxBodyBytes = 1 << 30
		o.StallBudget = stall.NewBudget(budgetBytes, slog.New(slog.DiscardHandler))
	}}, app.Listener.Addr().String())
}

func connect(t *testing.T, edge *edgetest.Edge) *http.ClientConn {
	transport := &http.Transport{Protocols: h2c(), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}}
	conn, err := transport.NewClientConn(t.Context(), "http", edge.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func call(ctx context.Context, conn *http.ClientConn, path string, body io.Reader) (*http.Response, error) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://app.example.com"+path, body)
	r.Header.Set("Content-Type", "application/grpc")
	return conn.RoundTrip(r)
}

func awaitStalled(t *testing.T, edge *edgetest.Edge, wantBytes int64) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "the streams to stall", func() bool {
		stalledBytes, _ := edge.API.StallBudget.Stats()
		return stalledBytes == wantBytes
	})
}

func checkEcho(t *testing.T, conn *http.ClientConn) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout(20*time.Second))
	defer cancel()
	sent := strings.Repeat("0123456789", 200_000)
	resp, err := call(ctx, conn, "/echo", strings.NewReader(sent))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || string(got) != sent || resp.Trailer.Get("Grpc-Status") != "0" {
		t.Errorf("got %d bytes, %v, %v, %v", len(got), resp.Header, resp.Trailer, err)
	}
}

func TestUnreadResponsesBlockNoOtherStream(t *testing.T) {
	t.Parallel()
	edge := startEdge(t, 128<<20)
	conn := connect(t, edge)
	const streamCount = 80 // their windows exceed 4 MiB
	for range streamCount {
		if _, err := call(t.Context(), conn, "/feed", strings.NewReader("x")); err != nil {
			t.Fatal(err)
		}
	}
	awaitStalled(t, edge, streamCount*responseCost)
	checkEcho(t, conn)
}

func TestUnreadRequestBlocksNoOtherCaller(t *testing.T) {
	t.Parallel()
	edge := startEdge(t, 128<<20)
	conn := connect(t, edge)
	checkEcho(t, conn) // leaves a connection to the replica that both callers could use
	go func() { _, _ = call(t.Context(), conn, "/unread", endlessBody{}) }()
	awaitStalled(t, edge, stall.RequestWindow)
	checkEcho(t, connect(t, edge))
}

func TestCallIsRefusedBeforeNewerResponseIsReset(t *testing.T) {
	t.Parallel()
	edge := startEdge(t, stall.RequestWindow)
	conn := connect(t, edge)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
	defer cancel()
	refusals := make(chan *http.Response, 1)
	go func() {
		resp, _ := call(ctx, conn, "/unread", endlessBody{})
		refusals <- resp
	}()
	awaitStalled(t, edge, stall.RequestWindow)
	feed, err := call(ctx, connect(t, edge), "/feed", strings.NewReader("x"))
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Body.Close()
	if resp := <-refusals; resp == nil || resp.Header.Get("Grpc-Status") != "14" ||
		!strings.Contains(resp.Header.Get("Grpc-Message"), "EDGE_MAX_STALLED_BYTES") {
		t.Errorf("the call without a response got %v", resp)
	}
	if _, err := io.CopyN(io.Discard, feed.Body, 1<<20); err != nil {
		t.Errorf("the response: %v", err)
	}
}
