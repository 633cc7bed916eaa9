package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// RecorderPath is the path of the recorder binary, an HTTP server that logs every request. The tests deploy
// it as their function. Main sets the path.
var RecorderPath string

// Main builds the recorder, runs the tests and exits. Each suite calls it from TestMain.
func Main(m *testing.M) {
	dir, err := os.MkdirTemp("", "slimfaas-recorder-é 100%-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "making a directory for the recorder:", err)
		os.Exit(1)
	}
	RecorderPath = filepath.Join(dir, "recorder")
	if err := testkit.Build(RecorderPath, "github.com/slimfaas/slimfaas/integration/internal/recorder"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// clusterSemaphore limits how many test clusters run in parallel: $CLUSTERS, or one by default.
var clusterSemaphore = make(chan struct{}, maxParallelClusters())

func maxParallelClusters() int {
	n, err := strconv.Atoi(os.Getenv("CLUSTERS"))
	if err != nil {
		return 1
	}
	return max(n, 1)
}

// LimitedParallel is like t.Parallel for a test that starts its own cluster, but at most $CLUSTERS such tests
// run at once. By default, and whenever time limits are enforced, they run one after the other. Call it before
// starting the cluster. A waiting test counts against -parallel, so that flag must exceed the number of tests.
//
// A run that enforces time limits with -short skips the test; see [TimedParallel].
func LimitedParallel(t *testing.T) {
	t.Helper()
	if testkit.EnforcesLimits() && testing.Short() {
		t.Skip("with -short, only the tests that check time limits run")
	}
	TimedParallel(t)
}

// IdleParallel is like [LimitedParallel] for a test that needs little CPU time and waits a minute or more for a timer.
// It does not count against $CLUSTERS, so it starts first and delays no other test.
func IdleParallel(t *testing.T) {
	t.Helper()
	if cap(clusterSemaphore) == 1 || testkit.EnforcesLimits() {
		LimitedParallel(t)
		return
	}
	t.Parallel()
}

// TimedParallel is like [LimitedParallel] for a test that checks a time limit: it never skips the test.
func TimedParallel(t *testing.T) {
	t.Helper()
	if cap(clusterSemaphore) == 1 || testkit.EnforcesLimits() {
		return
	}
	t.Parallel()
	clusterSemaphore <- struct{}{}
	t.Cleanup(func() { <-clusterSemaphore }) // registered first, so it runs after the cluster's cleanup
}
