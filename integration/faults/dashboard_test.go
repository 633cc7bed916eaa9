package faults

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Every edge's dashboard shows the activity of all edges, and the dashboards agree. While no dashboard is
// open, the edges request no dashboard data on the bus.
func TestDashboardShowsAllEdges(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "busy"}),
	})
	bus, err := busclient.Connect(t.Context(), busclient.Options{
		URLs:     []string{fmt.Sprintf("nats://127.0.0.1:%d", c.Ports()["queue-0"]["bus"])},
		Name:     "listener",
		Role:     "edge",
		SeedFile: filepath.Join(c.State, "secrets", "bus-edge.seed"),
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	var loadReports, loadRequests atomic.Int64
	for subject, count := range map[string]*atomic.Int64{
		wire.SubjectLoad: &loadReports, wire.SubjectLoadRequest: &loadRequests,
	} {
		if _, err := bus.Subscribe(subject, func([]byte, string) { count.Add(1) }); err != nil {
			t.Fatal(err)
		}
	}
	if status, _, err := c.Get(1, "/function/busy/"); err != nil || status != http.StatusOK {
		t.Fatalf("calling the function: %d, %v", status, err)
	}
	c.Eventually(time.Minute, "some reports of the edges", func() error {
		if n := loadReports.Load(); n < 6 {
			return fmt.Errorf("%d reports were received", n)
		}
		return nil
	})
	if n := loadRequests.Load(); n != 0 {
		t.Errorf("edges requested dashboard data %d times although no dashboard is open", n)
	}

	viewers := []*dashboardViewer{openDashboard(t, c.URL(0)), openDashboard(t, c.URL(1))}
	c.Eventually(time.Minute, "calls through one edge appear on both dashboards", func() error {
		if _, _, err := c.Get(1, "/function/busy/"); err != nil {
			return err
		}
		for i, viewer := range viewers {
			if row := viewer.rowFor("busy"); row.Calls < 1 || row.State != "Ready" {
				return fmt.Errorf("edge-%d shows %+v", i, row)
			}
		}
		return nil
	})
	if loadRequests.Load() == 0 {
		t.Error("no request was seen on the bus, so this test subscribes to the wrong subject")
	}

	ctx, cancelLongCall := context.WithCancel(t.Context())
	longCall, err := http.NewRequestWithContext(ctx, http.MethodGet, c.URL(1)+"/function/busy/?ms=600000", nil)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if resp, err := http.DefaultClient.Do(longCall); err == nil {
			_ = resp.Body.Close()
		}
	}()
	c.Eventually(time.Minute, "both see the call in flight", func() error {
		for i, viewer := range viewers {
			if row := viewer.rowFor("busy"); row.InFlight != 1 {
				return fmt.Errorf("edge-%d shows %+v", i, row)
			}
		}
		return nil
	})
	cancelLongCall()
	<-done
	c.Eventually(time.Minute, "both dashboards agree on an idle function and its sleep time", func() error {
		row0, row1 := viewers[0].rowFor("busy"), viewers[1].rowFor("busy")
		if row0 != row1 || row0.InFlight != 0 || row0.SleepsAt == 0 {
			return fmt.Errorf("%+v and %+v", row0, row1)
		}
		return nil
	})
}

// dashboardRow is the dashboard's data about one function. Takes is its typical start time in milliseconds.
type dashboardRow struct {
	Name, State     string
	InFlight        int
	Calls           float64
	SleepsAt, Takes int64
}

// dashboardViewer follows a dashboard's event stream, as a browser does.
type dashboardViewer struct {
	mu   sync.Mutex
	rows map[string]dashboardRow
}

func (v *dashboardViewer) rowFor(name string) dashboardRow {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rows[name]
}

func openDashboard(t *testing.T, edgeURL string) *dashboardViewer {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, edgeURL+"/live", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET /live: %v %v", resp, err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	v := &dashboardViewer{rows: map[string]dashboardRow{}}
	go func() {
		lines := bufio.NewScanner(resp.Body)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			data, ok := strings.CutPrefix(lines.Text(), "data: ")
			var update struct{ Functions []dashboardRow }
			if !ok || json.Unmarshal([]byte(data), &update) != nil {
				continue
			}
			v.mu.Lock()
			for _, row := range update.Functions {
				v.rows[row.Name] = row
			}
			v.mu.Unlock()
		}
	}()
	return v
}
