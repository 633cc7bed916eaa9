package dockeragent

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/localapi"
)

func TestMeasurementsReuseConnections(t *testing.T) {
	t.Setenv(client.EnvOverrideCertPath, "")
	t.Setenv(client.EnvOverrideAPIVersion, client.MaxAPIVersion) // saves the connection of a ping
	want := localapi.Reading{At: time.Unix(1e9, 0).UTC(), Memory: 100, Processor: time.Second}
	stats := container.StatsResponse{Read: want.At, MemoryStats: container.MemoryStats{Usage: 100}}
	stats.CPUStats.CPUUsage.TotalUsage = uint64(time.Second)
	var requests, connections atomic.Int32
	roundIsComplete := []chan struct{}{make(chan struct{}), make(chan struct{})}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	e := must[*engine](t)(newEngine(strings.Replace(server.URL, "http", "tcp", 1)))
	defer e.close()

	for range roundIsComplete {
		var wg sync.WaitGroup
		for range maxIdleConnections {
			wg.Go(func() {
				if got, err := e.readStats(t.Context(), "shop"); err != nil || got != want {
					t.Errorf("readStats() = %+v, %v; want %+v", got, err, want)
				}
			})
		}
		wg.Wait()
	}
	if got := connections.Load(); got != maxIdleConnections {
		t.Errorf("two rounds opened %d connections, want %d", got, maxIdleConnections)
	}
}
