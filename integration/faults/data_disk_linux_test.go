package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDataWritesReportFullDisk(t *testing.T) {
	harness.LimitedParallel(t)
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	state, err := os.MkdirTemp("", "slimfaas-test-")
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(state) })
	dir := filepath.Join(state, "queue-0")
	testkit.NewFragileDisk(t, dir)
	c := cluster.Start(t, cluster.Options{State: state, Queues: 1, Functions: "  {}"})
	data := harness.DataClient{T: t, Cluster: c, Edge: 0}
	data.Expect("POST sets/kept", "x", http.StatusOK, harness.AnyBody)

	filler, err := os.Create(filepath.Join(dir, "filler"))
	harness.Must(t, err)
	defer filler.Close()
	size := int64(0)
	c.Eventually(30*time.Second, "a write reports the full disk", func() error {
		var space syscall.Statfs_t // the node frees its ballast file, so keep refilling to 98 %
		harness.Must(t, syscall.Statfs(dir, &space))
		if more := (int64(space.Bavail) - int64(space.Blocks)/50) * space.Bsize; more > 0 {
			size += more
			harness.Must(t, syscall.Fallocate(int(filler.Fd()), 0, 0, size))
		}
		if got := data.Do("DELETE sets/other", ""); !strings.Contains(got.Body, "the disk of the queue node queue-0 is") {
			return fmt.Errorf("%w: %v", harness.ErrConditionNotMet, got)
		}
		return nil
	})
	data.Expect("POST sets/counter/incr", "", http.StatusServiceUnavailable, "% full")
	data.Expect("GET sets/kept", "", http.StatusOK, "x")

	harness.Must(t, filler.Truncate(0))
	c.Eventually(30*time.Second, "writes work again", func() error {
		if got := data.Do("POST sets/counter/incr", ""); got.Body != "1" {
			return fmt.Errorf("%w: %v", harness.ErrConditionNotMet, got)
		}
		return nil
	})
}
