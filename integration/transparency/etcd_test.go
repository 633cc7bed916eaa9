package transparency

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// TestEtcdServesDuringRestart has a watch and a lease, whose streams keep the restart waiting for the whole drain
// timeout. The limit for a get includes etcd's own stop and start.
func TestEtcdServesDuringRestart(t *testing.T) {
	etcd, err := exec.LookPath("etcd")
	if !isFullSize || err != nil {
		t.Skip("it runs with SLIMFAAS_FULL=1, and needs etcd and etcdctl")
	}
	t.Parallel()
	port := cluster.ReservePortRange(t, 2)
	c := cluster.Start(t, cluster.Options{
		Queues:   1,
		Programs: basePrograms,
		Env:      []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0", fmt.Sprint("EDGE_LISTEN_PORTS=", port)},
		Functions: fmt.Sprintf(`  etcd:
    command: [%q, --data-dir, %q, --listen-peer-urls, "http://127.0.0.1:%d",
      --listen-client-urls, "http://127.0.0.1:{port}", --advertise-client-urls, "http://127.0.0.1:{port}"]
    health: {path: /health}
    annotations: {SlimFaas/Listen: "%d"}
`, etcd, filepath.Join(t.TempDir(), "data"), port+1, port),
	})
	endpoint := fmt.Sprint("--endpoints=127.0.0.1:", port)
	etcdctl := func(args ...string) string {
		return runProgram(t, 0, "etcdctl", append([]string{endpoint, "--command-timeout=3m"}, args...)...)
	}
	metrics := func() string {
		_, body, _ := c.Get(0, "/function/etcd/metrics")
		return string(body)
	}
	startTime := func() string {
		_, rest, _ := strings.Cut(metrics(), "\nprocess_start_time_seconds ")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	awaitWatch := func() {
		c.Eventually(time.Minute, "the watch is open", func() error {
			if !strings.Contains(metrics(), "\netcd_debugging_mvcc_watcher_total 1\n") {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
	st := &stack{Cluster: c}
	st.operate(t, "POST", "/wake-function/etcd", "")
	harness.WaitForReadyReplicas(c, "etcd", 1)
	lease := strings.Fields(etcdctl("lease", "grant", "60"))[1]
	etcdctl("put", "key", "leased", "--lease="+lease)
	startProcess(t, "etcdctl", endpoint, "lease", "keep-alive", lease)
	startProcess(t, "etcdctl", endpoint, "watch", "key")
	awaitWatch()
	oldStartTime := startTime()

	st.operate(t, "POST", "/restart/etcd", "")
	deadline := time.Now().Add(drainTimeout + testkit.Deadline)
	var longestWait time.Duration
	for isRestarting := true; isRestarting; notify.Sleep(t.Context(), time.Second) {
		_, explanation, err := c.Get(0, "/explain/etcd")
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("the restart has not ended: %s %v", explanation, err)
		}
		isRestarting = strings.Contains(string(explanation), `"Restarting":true`)
		startedAt := time.Now()
		if got := etcdctl("get", "key"); !strings.Contains(got, "leased") {
			t.Fatalf("get returned %q", got)
		}
		longestWait = max(longestWait, time.Since(startedAt))
	}
	testkit.CheckDuration(t, "the longest get", longestWait, 15*time.Second)
	if startTime() == oldStartTime {
		t.Error("the old process still serves")
	}
	awaitWatch()
}
