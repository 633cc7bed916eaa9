package projects

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Deleting an unfinished run cancels it, so only the finished runs of a name's earlier owner may be deleted.
func TestOnlyRunsThatEndedBeforeTheTakeoverAreDeleted(t *testing.T) {
	t.Parallel()
	const takeoverTicks = 639_028_224_000_000_000 // 2026-01-01 in .NET ticks
	takeover := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var runs []statusview.ListedRun
	for i, run := range []struct {
		job, status string
		endTicks    int64
	}{
		{"report", "Queued", 0},
		{"report", "Running", 0},
		{"report", "Pending", -1},
		{"report", "ended before", takeoverTicks - 1},
		{"report", "ended long before", takeoverTicks - 1e12},
		{"report", "ended after", takeoverTicks + 1},
		{"default", "of another job", takeoverTicks - 1},
	} {
		id := callid.ID{6: 0x70, 8: 0x80, 15: byte(i + 1)}
		runs = append(runs, statusview.ListedRun{
			ID:           id.String(),
			Name:         job.RunName(run.job, id),
			Status:       run.status,
			EndTimestamp: run.endTicks,
		})
	}
	var mu sync.Mutex
	mux := http.NewServeMux()
	mux.HandleFunc("GET /job/report", func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		_ = json.NewEncoder(w).Encode(runs)
	})
	mux.HandleFunc("DELETE /job/report/{id}", func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		runs = slices.DeleteFunc(runs, func(run statusview.ListedRun) bool { return run.ID == r.PathValue("id") })
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	edge, err := cli.NewEdge(server.URL, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()

	err = deleteRunsEndedBefore(t.Context(), edge, "report", takeover)
	mu.Lock()
	defer mu.Unlock()
	var got []string
	for _, run := range runs {
		got = append(got, run.Status)
	}
	want := []string{"Queued", "Running", "Pending", "ended after", "of another job"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("deleteRunsEndedBefore() = %v and leaves the runs %q, want nil and %q", err, got, want)
	}
}
