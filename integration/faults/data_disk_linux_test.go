package faults

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDataWritesReportFullDisk(t *testing.T) {
	harness.LimitedParallel(t)
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	stateDir, err := os.MkdirTemp("", "slimfaas-test-")
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(stateDir) })
	dir := filepath.Join(stateDir, "queue-0")
	testkit.NewFragileDisk(t, dir)
	c := cluster.Start(t, cluster.Options{State: stateDir, Queues: 1, Functions: "  {}"})
	data := harness.DataClient{T: t, Cluster: c, Edge: 0}
	data.Expect("POST sets/kept", "x", http.StatusOK, harness.AnyBody)

	filler, err := os.Create(filepath.Join(dir, "filler"))
	harness.Must(t, err)
	defer filler.Close()
	fillerSize := int64(0)
	c.Eventually(30*time.Second, "a write reports the full disk", func() error {
		var fsStats syscall.Statfs_t // the node frees its reserved space when the disk is full, so refill to 98 %
		harness.Must(t, syscall.Statfs(dir, &fsStats))
		if bytesToFill := (int64(fsStats.Bavail) - int64(fsStats.Blocks)/50) * fsStats.Bsize; bytesToFill > 0 {
			fillerSize += bytesToFill
			harness.Must(t, syscall.Fallocate(int(filler.Fd()), 0, 0, fillerSize))
		}
		if got := data.Do("POST sets/"+rand.Text(), "x"); !strings.Contains(got.Body, "Free or add disk space") {
			return fmt.Errorf("%w: %v", harness.ErrConditionNotMet, got)
		}
		return nil
	})
	data.Expect("POST sets/counter/incr", "", http.StatusRequestEntityTooLarge, "Free or add disk space")
	data.Expect("GET sets/kept", "", http.StatusOK, "x")
	data.Expect("DELETE sets/kept", "", http.StatusNoContent, "")

	harness.Must(t, filler.Truncate(0))
	c.Eventually(30*time.Second, "writes work again", func() error {
		if got := data.Do("POST sets/counter/incr", ""); got.Body != "1" {
			return fmt.Errorf("%w: %v", harness.ErrConditionNotMet, got)
		}
		return nil
	})
}
