package cli_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestListOfRunsSaysWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		started, queued int
		wantNote        string
	}{
		{job.ListedRuns - 1, job.ListedRuns - 1, ""},
		{job.ListedRuns, 0, "Only the newest 1000 started runs are listed.\n"},
		{1, job.ListedRuns, "Only the next 1000 queued runs are listed.\n"},
	} {
		var runs []statusview.ListedRun
		for position := -c.started; position < c.queued; position++ {
			runs = append(runs, statusview.ListedRun{PositionInQueue: position})
		}
		edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(runs)
		}))
		t.Cleanup(edge.Close)
		for _, args := range [][]string{{"jobs", "report"}, {"jobs", "report", "--json"}} {
			status, out, note := runCommand(t, edge.URL, args...)
			if status != 0 || note != c.wantNote || strings.Contains(out, "listed") {
				t.Errorf("%v with %d started and %d queued runs: exit status %d and standard error %q, want 0 and %q",
					args, c.started, c.queued, status, note, c.wantNote)
			}
		}
	}
}
