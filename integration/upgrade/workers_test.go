package upgrade

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestWorkerNameRulesWorkDuringUpgrade exercises the rules for worker names while a queue node of the base
// commit is a member, and compares the nodes' state hashes.
func TestWorkerNameRulesWorkDuringUpgrade(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	u := upgrader{t: t, markerDir: t.TempDir()}
	for _, name := range []string{"edge-0", "queue-1", "queue-2", "scaler-0"} {
		harness.Must(t, os.WriteFile(filepath.Join(u.markerDir, name), nil, 0o600))
	}
	u.c = cluster.Start(t, cluster.Options{
		Programs:  baseBinDir,
		Prelude:   u.preExecScripts(),
		Functions: "  {}",
		Env:       harness.DepartedNameLimitEnv(t),
	})
	w, admin := harness.WorkerCluster{T: t, Cluster: u.c}, harness.NewQueueAdmin(t, u.c)
	makeLeader := func(node string) {
		if u.c.QueueLeader(0) != node {
			admin.MustRun("transfer", "--to", node)
		}
		harness.WaitForHealthyQueue(u.c, time.Minute)
	}
	makeLeader("queue-1")
	probeWorker := w.DialWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "probe"})
	if !w.WaitForWorker(probeWorker, "the first worker gets a response", func(h dialin.History) bool {
		return h.Connected || len(h.Closes) > 100
	}).Connected {
		t.Fatal("the worker was not accepted")
	}
	probeWorker.Stop()
	w.WaitForDepartedNames("probe")
	w.ExpectStatus(0, http.MethodDelete, "/workers/probe", nil, http.StatusOK)

	w.CheckNameLimitAndForgetCommand()
	accept := &wire.Accept{Id: []byte("0123456789abcdef"), Function: "absent", Payload: []byte("x")}
	result, err := u.c.Client(queueclient.Options{}).Do(t.Context(), &wire.Op{Op: &wire.Op_Accept{Accept: accept}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("storing a call of an absent workload: %v %v", result, err)
	}
	w.ExpectRejection(dialin.Config{URL: w.RoundRobinURLs(0), Name: "absent"}, "still stored")
	u.c.WaitForAgreement(time.Minute)

	// Our edge and scaler also work with the older node as leader.
	makeLeader("queue-0")
	partnerURL := w.WorkerURL(0) + "?key=" + harness.PartnerAPIKey
	w.StartWorker(dialin.Config{
		URL:  func() string { return partnerURL },
		From: harness.ExternalIP,
		Name: "reports-late",
	}).Stop()
	w.WaitForReadyWorkers("reports-late", harness.Exactly(0))
	u.c.WaitForAgreement(time.Minute)

	u.upgradeProcess("queue", "queue-0")
	w.WaitForDepartedNames("reports-late", "reports-live")
	u.c.WaitForAgreement(time.Minute)
}
