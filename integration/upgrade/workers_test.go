package integration

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestWorkerNameRulesWorkDuringUpgrade exercises the rules for worker names while a queue node of the base
// commit is a member, and compares the nodes' state hashes.
func TestWorkerNameRulesWorkDuringUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no base commit to upgrade from: make upgrade BASE=REF")
	}
	u := upgrader{t: t, markerDir: t.TempDir()}
	for _, name := range []string{"edge-0", "queue-1", "queue-2", "scaler-0"} {
		must(t, os.WriteFile(filepath.Join(u.markerDir, name), nil, 0o600))
	}
	u.c = cluster.Start(t, cluster.Options{Programs: base, Prelude: u.preludes(), Functions: "  {}", Env: cappedNamesEnv(t)})
	w, admin := WorkerCluster{t, u.c}, NewQueueAdmin(t, u.c)
	makeLeader := func(node string) {
		if u.c.QueueLeader(0) != node {
			admin.mustRun("transfer", "--to", node)
		}
		waitForHealthyQueue(u.c, time.Minute)
	}
	makeLeader("queue-1")
	probe := w.dialWorker(dialin.Config{URL: w.edgeURLs(0), Name: "probe"})
	if !w.waitForWorker(probe, "the first worker gets a response", func(h dialin.History) bool { return h.Connected || len(h.Closes) > 100 }).Connected {
		t.Skip("the base commit does not support workers")
	}
	probe.Stop()
	w.waitForDeparted("probe")
	w.wantStatus(0, http.MethodDelete, "/workers/probe", nil, http.StatusOK)

	w.checkCapAndForget()
	accept := &wire.Accept{Id: []byte("0123456789abcdef"), Function: "absent", Payload: []byte("x")}
	result, err := u.c.Client(queueclient.Options{}).Do(t.Context(), &wire.Op{Op: &wire.Op_Accept{Accept: accept}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("storing a call of an absent workload: %v %v", result, err)
	}
	w.wantRejected(dialin.Config{URL: w.edgeURLs(0), Name: "absent"}, "still stored")
	u.c.Agreed(time.Minute)

	// With the older node as leader, our scaler gets complete lists, and our edge's records have a field that
	// the leader does not know.
	makeLeader("queue-0")
	partner := w.workerURL(0) + "?key=" + partnerKey
	w.startWorker(dialin.Config{URL: func() string { return partner }, From: externalIP, Name: "reports-late"}).Stop()
	w.waitForReadyWorkers("reports-late", exactly(0))
	u.c.Agreed(time.Minute)

	u.replace("queue", "queue-0")
	w.waitForDeparted("reports-late", "reports-live")
	u.c.Agreed(time.Minute)
}
