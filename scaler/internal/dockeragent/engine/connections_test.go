package engine

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
)

func TestMeasurementsReuseConnectionsOfUnixSocket(t *testing.T) {
	t.Setenv(client.EnvOverrideCertPath, "")
	t.Setenv(client.EnvOverrideAPIVersion, client.MaxAPIVersion) // saves the connection of a ping
	t.Chdir(t.TempDir())                                         // the path of a socket must be short
	for _, c := range []struct {
		network, address     string
		minReused, maxReused int
	}{
		{"unix", "docker.sock", maxIdleConnections / 2, maxIdleConnections}, // net/http drops one whose writer stalls
		{"tcp", "127.0.0.1:0", 0, http.DefaultMaxIdleConnsPerHost},
	} {
		listener := must[net.Listener](t)((&net.ListenConfig{}).Listen(t.Context(), c.network, c.address))
		reused := 2*maxIdleConnections - connectionsOfTwoMeasurements(t, listener)
		if reused < c.minReused || reused > c.maxReused {
			t.Errorf("%s: %d connections were reused, want %d to %d", c.network, reused, c.minReused, c.maxReused)
		}
	}
}

// connectionsOfTwoMeasurements serves an engine's statistics on listener, reads them in two rounds of concurrent
// requests, and returns how many connections that took.
func connectionsOfTwoMeasurements(t *testing.T, listener net.Listener) int {
	t.Helper()
	want := agentapi.Reading{At: time.Unix(1e9, 0).UTC(), Memory: 100, Processor: time.Second}
	stats := container.StatsResponse{Read: want.At, MemoryStats: container.MemoryStats{Usage: 100}}
	stats.CPUStats.CPUUsage.TotalUsage = uint64(time.Second)
	var requests, connections atomic.Int32
	roundIsComplete := []chan struct{}{make(chan struct{}), make(chan struct{})}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := requests.Add(1)
		complete := roundIsComplete[(n-1)/maxIdleConnections]
		if n%maxIdleConnections == 0 {
			close(complete)
		}
		select {
		case <-complete: // every request of a round has its own connection
		case <-r.Context().Done():
		}
		json.NewEncoder(w).Encode(stats)
		http.NewResponseController(w).Flush() // as Docker does, so the end of the body arrives later
	})
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	e := must[*Client](t)(New(listener.Addr().Network() + "://" + listener.Addr().String()))
	defer e.Close()

	for range roundIsComplete {
		var wg sync.WaitGroup
		for range maxIdleConnections {
			wg.Go(func() {
				if got, err := e.ReadStats(t.Context(), "shop"); err != nil || got != want {
					t.Errorf("ReadStats() = %+v, %v; want %+v", got, err, want)
				}
			})
		}
		wg.Wait()
	}
	return int(connections.Load())
}
