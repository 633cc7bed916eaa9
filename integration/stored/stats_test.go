package stored

import (
	"fmt"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/stats"
)

// TestStatisticsOfEarlierReleasesAreIntact reads the statistics in a fixture, and then adds to them. They are
// visible only in the week after they were recorded, so the programs run with the clock of that time.
func TestStatisticsOfEarlierReleasesAreIntact(t *testing.T) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("the clock of a binary can be patched only on linux/amd64")
	}
	harness.LimitedParallel(t)
	const fixture = "testdata/e8beddc-stopped" // a stack that is killed loses the last minute of statistics
	dir, index := newFixtureDir(t), readIndex(t, fixture+".json")
	if err := unpackFixture(fixture+".tar.zst", dir); err != nil {
		t.Fatal(err)
	}
	writtenAt := index.CAKeptUntil.AddDate(-8, 0, 7).Add(clockOffset) // see writeFixture
	binDir := copyWithClockOffset(t, cluster.Bin(), time.Until(writtenAt.Add(5*time.Minute)))
	s := startStack(t, binDir, dir, newFakeFunctions(t), 3)

	// Each of these functions got two calls, which are not attempted again. The means are those that the
	// release itself reports.
	for function, wantMeanMs := range map[string]float64{fnReturns400: 13.0674, fnStoresResult: 9.4283} {
		for _, timeRange := range []string{"hour", "week"} {
			total := harness.ReadStats[stats.History](s.Cluster, "/history/"+function+"?range="+timeRange).Total
			if total.Calls != 2 || total.CallMs != wantMeanMs || total.CallSamples != 0 {
				t.Errorf("%s in the last %s: %+v, want 2 calls of %v ms", function, timeRange, total, wantMeanMs)
			}
		}
	}

	status, body, err := s.Get(0, "/function/"+fnStoresResult+"/")
	if err := harness.CheckStatus(status, http.StatusCreated, body, err); err != nil {
		t.Fatal(err)
	}
	s.Eventually(30*time.Second, "the new call is added with its histogram", func() error {
		total := harness.ReadStats[stats.History](s.Cluster, "/history/"+fnStoresResult+"?range=week").Total
		if total.Calls != 3 || total.CallSamples != 1 || total.CallP95Ms <= 0 {
			return fmt.Errorf("%+v", total)
		}
		return nil
	})
}
