package faults

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestWorkersWithSlowPeers(t *testing.T) {
	harness.LimitedParallel(t)
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Edges:     2,
			Functions: "  {}",
			Prelude:   map[string]string{"edge": "export TMPDIR=/nonexistent"},
		}),
	}
	t.Run("slow caller", func(t *testing.T) { testSlowCallerDoesNotStallWorker(w.With(t)) })
	t.Run("slow link", func(t *testing.T) { testPongOvertakesLargeBody(w.With(t)) })
	t.Run("decoded path", func(t *testing.T) { testWorkerGetsDecodedPath(w.With(t)) })
}

func testSlowCallerDoesNotStallWorker(w harness.WorkerCluster) {
	responseWritten := make(chan struct{}, 1)
	w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "reports",
		Sync: func(x *dialin.Exchange) {
			if x.Path == "large" {
				for range 256 {
					_, _ = x.Write(make([]byte, 256<<10))
				}
				responseWritten <- struct{}{}
			}
		},
	})
	for edge := range 2 {
		unreadResponse := w.Post(edge, "/function/reports/large", nil)
		harness.Receive(w.T, responseWritten) // although the caller reads nothing
		w.ExpectStatus(edge, http.MethodGet, "/function/reports/small", nil, http.StatusOK)
		if n, err := io.Copy(io.Discard, unreadResponse.Body); err == nil {
			w.T.Errorf("edge %d: the slow caller takes %d bytes for the whole response", edge, n)
		}
		_ = unreadResponse.Body.Close()
	}
	waitForLog(w.Cluster, "edge-0", "the slowest caller is disconnected")
}

// The test counts the bytes that arrive before the pong. On a slow link they would translate into delay.
func testPongOvertakesLargeBody(w harness.WorkerCluster) {
	ws := w.RegisterRaw("far")
	harness.Must(w.T, ws.NetConn().(interface{ SetReadBuffer(int) error }).SetReadBuffer(64<<10))
	w.WaitForReadyWorkers("far", harness.Exactly(1))
	ctx, cancel := context.WithCancel(w.T.Context())
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.Cluster.URL(0)+"/function/far/",
		bytes.NewReader(make([]byte, 16<<20)))
	harness.Must(w.T, err)
	go func() {
		if response, err := http.DefaultClient.Do(request); err == nil {
			_ = response.Body.Close()
		}
	}()
	_, _, err = ws.ReadMessage()
	harness.Must(w.T, err)
	w.WaitForReadyWorkers("far", harness.Exactly(0)) // by now the edge has filled all buffers
	errPong := errors.New("pong")
	ws.SetPongHandler(func(string) error { return errPong })
	go func() {
		for ctx.Err() == nil && ws.WriteControl(websocket.PingMessage, nil, time.Time{}) == nil {
			harness.Sleep(100 * time.Millisecond)
		}
	}()
	w.WaitForReadyWorkers("far", harness.Exactly(1)) // the edge has read a ping
	bytesBeforePong := 0
	for err == nil {
		var message []byte
		_, message, err = ws.ReadMessage()
		bytesBeforePong += len(message)
	}
	if !errors.Is(err, errPong) || bytesBeforePong > 512<<10 {
		w.T.Errorf("%v after %d bytes", err, bytesBeforePong)
	}
}

func testWorkerGetsDecodedPath(w harness.WorkerCluster) {
	calls := make(chan dialin.Call, 1)
	w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(0),
		Name:          "users",
		Configuration: `{"subscribeEvents":["users"]}`,
		Sync:          func(x *dialin.Exchange) { calls <- x.Call },
		Async:         func(c dialin.Call) int { calls <- c; return 200 },
		Event:         func(c dialin.Call) { calls <- c },
	})
	for edge := range 2 {
		for route, status := range map[string]int{"function": 200, "async-function": 202, "publish-event": 204} {
			w.ExpectStatus(edge, http.MethodPost, "/"+route+"/users/jos%C3%A9%2Fa%2541?q=%20", nil, status)
			if c := harness.Receive(w.T, calls); c.Path != "josé%2Fa%41" || c.Query != "?q=%20" {
				w.T.Errorf("edge %d, %s: path %q, query %q", edge, route, c.Path, c.Query)
			}
		}
	}
}
