package e2e

import (
	"flag"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// sharedCluster is one cluster that many tests use at the same time, so that each does not pay for its own.
//
// A cluster's functions must be known when it starts. This works because `go test` runs every test up to its call of
// t.Parallel before it resumes any of them: tests register their functions before that call, the first test to resume
// starts the cluster, and the last to finish stops it.
type sharedCluster struct {
	functions    []harness.Function
	activeTests  atomic.Int32  // registered tests that have not finished
	waitingTests int           // tests that parallelAfterSharedCluster made parallel
	stopped      chan struct{} // closed when the last test has stopped the cluster

	startOnce sync.Once
	owner     clusterOwner
	cluster   *cluster.Cluster // nil if the start failed
	records   harness.Records
}

// currentSharedCluster is the cluster of the current test run. It is replaced after use, because -count runs
// the tests again.
var currentSharedCluster = newSharedCluster()

func newSharedCluster() *sharedCluster { return &sharedCluster{stopped: make(chan struct{})} }

// runOnSharedCluster runs test in parallel with the other tests that call it, on one cluster with a single queue
// node. It must be called from a top-level test. The names of functions must be unique among those tests, and a test
// must not disturb anything but its own functions.
func runOnSharedCluster(t *testing.T, functions []harness.Function, test func(*cluster.Cluster, harness.Records)) {
	t.Helper()
	s := currentSharedCluster
	s.functions = append(s.functions, functions...)
	s.activeTests.Add(1)
	t.Cleanup(func() { s.release(t) })
	t.Parallel()

	s.startOnce.Do(func() { s.start(t) })
	if s.cluster == nil {
		t.Fatal("the shared cluster did not start; see the test that failed first")
	}
	test(s.cluster.With(t), s.records)
}

func (s *sharedCluster) start(t *testing.T) {
	s.owner.TB = t
	s.records = harness.NewRecords(&s.owner)
	s.cluster = cluster.Start(&s.owner, cluster.Options{
		Queues:    1,
		Functions: s.records.FunctionsYAML(s.functions...),
		Env:       []string{"EDGE_MAX_ASYNC_BODY=1048576", "EDGE_ACCESS_LOG=true"},
	})
}

// release records that a test has finished. The last test stops the cluster, so leftover processes, race reports and
// the logs after any failure are reported under its name.
func (s *sharedCluster) release(t *testing.T) {
	if t.Failed() {
		s.owner.anyTestFailed.Store(true)
	}
	if s.activeTests.Add(-1) > 0 {
		return
	}
	defer close(s.stopped)
	currentSharedCluster = newSharedCluster()
	s.owner.TB = t
	for _, cleanup := range slices.Backward(s.owner.cleanups) {
		cleanup()
	}
}

// parallelAfterSharedCluster is harness.LimitedParallel for top-level tests that do not use the shared cluster. They
// never run beside that cluster, whose many tests keep a small machine busy.
func parallelAfterSharedCluster(t *testing.T) {
	t.Helper()
	s := currentSharedCluster
	// A waiting test counts towards -parallel. If waiting tests reached that limit, those that they wait for could
	// never run.
	maxParallel, _ := strconv.Atoi(flag.Lookup("test.parallel").Value.String())
	if !harness.ClustersRunInParallel() || s.waitingTests+1 >= maxParallel {
		return // the test runs alone, before the shared cluster starts
	}
	s.waitingTests++
	harness.LimitedParallel(t)
	if len(s.functions) > 0 {
		<-s.stopped
	}
}

// clusterOwner is the testing.TB that owns the shared cluster. It reports through one of the cluster's tests, but
// keeps the cleanups and temporary directories, which must outlive that test.
type clusterOwner struct {
	testing.TB
	cleanups      []func()
	anyTestFailed atomic.Bool
}

func (o *clusterOwner) Cleanup(cleanup func()) { o.cleanups = append(o.cleanups, cleanup) }

func (o *clusterOwner) Failed() bool { return o.anyTestFailed.Load() || o.TB.Failed() }

func (o *clusterOwner) TempDir() string {
	dir, err := os.MkdirTemp("", "slimfaas-shared-é 100%-")
	if err != nil {
		o.Fatal(err)
	}
	o.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
