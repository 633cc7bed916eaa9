package integration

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
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDataWritesReportFullDisk(t *testing.T) {
	LimitedParallel(t)
	state, err := os.MkdirTemp("", "slimfaas-test-") //nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(state) })
	dir := filepath.Join(state, "queue-0")
	testkit.NewFragileDisk(t, dir)
	c := cluster.Start(t, cluster.Options{State: state, Queues: 1, Functions: "  {}"})
	data := DataClient{t, c, 0}
	data.want("POST sets/kept", "x", http.StatusOK, anyBody)

	filler, err := os.Create(filepath.Join(dir, "filler"))
	must(t, err)
	defer filler.Close()
	size := int64(0)
	c.Eventually(30*time.Second, "a write names the disk", func() error {
		var space syscall.Statfs_t // the node frees its ballast file, so keep refilling to 98 %
		must(t, syscall.Statfs(dir, &space))
		if more := (int64(space.Bavail) - int64(space.Blocks)/50) * space.Bsize; more > 0 { //nolint:gosec // 1 GiB
			size += more
			must(t, syscall.Fallocate(int(filler.Fd()), 0, 0, size))
		}
		if got := data.do("DELETE sets/other", ""); !strings.Contains(got.body, "the disk of the queue node queue-0 is") {
			return fmt.Errorf("%w: %v", errNotYet, got)
		}
		return nil
	})
	data.want("POST sets/counter/incr", "", http.StatusServiceUnavailable, "% full")
	data.want("GET sets/kept", "", http.StatusOK, "x")

	must(t, filler.Truncate(0))
	c.Eventually(30*time.Second, "writes work again", func() error {
		if got := data.do("POST sets/counter/incr", ""); got.body != "1" {
			return fmt.Errorf("%w: %v", errNotYet, got)
		}
		return nil
	})
}
