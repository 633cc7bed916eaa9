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

// TestWorkerNamesNeedNotWaitForTheUpgrade uses the rules for names of workers while a queue node of another commit is a
// member, and compares the nodes' state hashes: `make upgrade BASE=REF`.
func TestWorkerNamesNeedNotWaitForTheUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	u := upgrade{t: t, done: t.TempDir()}
	for _, name := range []string{"edge-0", "queue-1", "queue-2", "scaler-0"} {
		must(t, os.WriteFile(filepath.Join(u.done, name), nil, 0o600))
	}
	u.c = cluster.Start(t, cluster.Options{Programs: base, Prelude: u.preludes(), Functions: "  {}", Env: cappedNamesEnv(t)})
	w, admin := crew{t, u.c}, newOperator(t, u.c)
	lead := func(node string) {
		if u.c.QueueLeader(0) != node {
			admin.must("transfer", "--to", node)
		}
		healthy(u.c, time.Minute)
	}
	lead("queue-1")
	probe := w.dial(dialin.Config{URL: w.at(0), Name: "probe"})
	if !w.until(probe, "the first worker is answered", func(h dialin.History) bool { return h.Connected || len(h.Closes) > 100 }).Connected {
		t.Skip("the other commit knows no workers")
	}
	probe.Stop()
	w.awaitDeparted("probe")
	w.want(0, http.MethodDelete, "/workers/probe", nil, http.StatusOK)

	w.checkCapAndForget()
	accept := &wire.Accept{Id: []byte("0123456789abcdef"), Function: "absent", Payload: []byte("x")}
	result, err := u.c.Client(queueclient.Options{}).Do(t.Context(), &wire.Op{Op: &wire.Op_Accept{Accept: accept}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("storing a call of an absent workload: %v %v", result, err)
	}
	w.refused(dialin.Config{URL: w.at(0), Name: "absent"}, "still stored")
	u.c.Agreed(time.Minute)

	// The older node leads: our scaler gets complete lists, and our edge's records have a field that the leader lacks.
	lead("queue-0")
	partner := w.url(0) + "?key=" + keyOfThePartner
	w.start(dialin.Config{URL: func() string { return partner }, From: outsider, Name: "reports-late"}).Stop()
	w.ready("reports-late", just(0))
	u.c.Agreed(time.Minute)

	u.replace("queue", "queue-0")
	w.awaitDeparted("reports-late", "reports-live")
	u.c.Agreed(time.Minute)
}
