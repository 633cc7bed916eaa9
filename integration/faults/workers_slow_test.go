package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
)

func TestWorkersWithSlowPeers(t *testing.T) {
	LimitedParallel(t)
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 2, Functions: "  {}",
		Prelude: map[string]string{"edge": "export TMPDIR=/nonexistent"},
	})}
	t.Run("slow caller", func(t *testing.T) { testSlowCallerDoesNotStallWorker(w.with(t)) })
	t.Run("slow link", func(t *testing.T) { testPongOvertakesLargeBody(w.with(t)) })
	t.Run("decoded path", func(t *testing.T) { testWorkerGetsDecodedPath(w.with(t)) })
}

func testSlowCallerDoesNotStallWorker(w WorkerCluster) {
	written := make(chan struct{}, 1)
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "reports", Sync: func(x *dialin.Exchange) {
		if x.Path == "large" {
			for range 256 {
				_, _ = x.Write(make([]byte, 256<<10))
			}
			written <- struct{}{}
		}
	}})
	for edge := range 2 {
		slow := w.post(edge, "/function/reports/large", nil)
		receive(w.t, written) // although the caller reads nothing
		w.wantStatus(edge, http.MethodGet, "/function/reports/small", nil, http.StatusOK)
		if n, err := io.Copy(io.Discard, slow.Body); err == nil {
			w.t.Errorf("edge %d: the slow caller takes %d bytes for the whole response", edge, n)
		}
		_ = slow.Body.Close()
	}
	if !strings.Contains(w.c.Log("edge-0"), "the slowest caller is disconnected") {
		w.t.Error("the log does not contain why a caller was disconnected")
	}
}

// The test counts the bytes that arrive before the pong. On a slow link they would translate into delay.
func testPongOvertakesLargeBody(w WorkerCluster) {
	ws := w.registerRaw("far")
	must(w.t, ws.NetConn().(interface{ SetReadBuffer(int) error }).SetReadBuffer(64<<10))
	w.waitForReadyWorkers("far", exactly(1))
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.c.URL(0)+"/function/far/",
		bytes.NewReader(make([]byte, 16<<20)))
	must(w.t, err)
	go func() {
		if response, err := http.DefaultClient.Do(request); err == nil {
			_ = response.Body.Close()
		}
	}()
	_, _, err = ws.ReadMessage()
	must(w.t, err)
	w.waitForReadyWorkers("far", exactly(0)) // by now the edge has filled all buffers
	errPong := errors.New("pong")
	ws.SetPongHandler(func(string) error { return errPong })
	go func() {
		for ctx.Err() == nil && ws.WriteControl(websocket.PingMessage, nil, time.Time{}) == nil {
			Sleep(100 * time.Millisecond)
		}
	}()
	w.waitForReadyWorkers("far", exactly(1)) // the edge has read a ping
	ahead := 0
	for err == nil {
		var message []byte
		_, message, err = ws.ReadMessage()
		ahead += len(message)
	}
	if !errors.Is(err, errPong) || ahead > 512<<10 {
		w.t.Errorf("%v after %d bytes", err, ahead)
	}
}

func testWorkerGetsDecodedPath(w WorkerCluster) {
	calls := make(chan dialin.Call, 1)
	w.startWorker(dialin.Config{
		URL: w.edgeURLs(0), Name: "users", Configuration: `{"subscribeEvents":["users"]}`,
		Sync:  func(x *dialin.Exchange) { calls <- x.Call },
		Async: func(c dialin.Call) int { calls <- c; return 200 },
		Event: func(c dialin.Call) { calls <- c },
	})
	for edge := range 2 {
		for route, status := range map[string]int{"function": 200, "async-function": 202, "publish-event": 204} {
			w.wantStatus(edge, http.MethodPost, "/"+route+"/users/jos%C3%A9%2Fa%2541?q=%20", nil, status)
			if c := receive(w.t, calls); c.Path != "josé%2Fa%41" || c.Query != "?q=%20" {
				w.t.Errorf("edge %d, %s: path %q, query %q", edge, route, c.Path, c.Query)
			}
		}
	}
}
