package faults

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// The only copy of each type of payload is damaged under a running node. Only those items fail.
func TestLostPayloadsHarmNothingElse(t *testing.T) {
	harness.LimitedParallel(t)
	const mark = "these-bytes-get-damaged"
	rec := harness.NewRecords(t)
	release := filepath.Join(t.TempDir(), "release")
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		NoRestart: true,
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "work",
			Annotations: map[string]string{
				"ReplicasMin": "1", "SubscribeStream": "orders", "Configuration": `{"DefaultAsync":{"TimeoutRetries":[0]}}`,
			},
		}),
		Extra: `jobs:
  wait:
    command: [sh, -c, 'until [ -e ` + release + ` ]; do sleep 0.1; done', sh]
    annotations: {SlimFaas/Job: "true", SlimFaas/NumberParallelJob: "1"}
`,
	})
	admin := harness.NewQueueAdmin(t, c)
	cli := harness.NewCLI(t, c)
	calls := harness.AsyncClient{T: t, Cluster: c, Records: rec}
	data := harness.DataClient{T: t, Cluster: c}
	jobs := harness.JobClient{T: t, Cluster: c}
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	jobs.WaitForJob("wait")
	orders.WaitForSubscribers("work")

	finished := calls.Submit("work", "kept", "&location="+mark, map[string]string{"SlimFaas-Keep-Result": "1h"})
	calls.WaitForFinalState(finished, "Succeeded")
	cli.Run("pause work", 0, "")
	large := strings.Repeat("x", 2<<20) + mark
	lostCall := calls.Submit("work", mark, "", nil)
	_, header, _, err := c.Send(0, http.MethodPost, "/async-function/work/work", nil, []byte(large))
	harness.Must(t, err)
	largeCall := header.Get("SlimFaas-Element-Id")
	intactCall := calls.Submit("work", "intact", "", nil)
	lostMessage := orders.Publish([]byte(mark))
	orders.Publish([]byte("intact"))
	data.Expect("POST sets/lost", mark, 200, harness.AnyBody)
	data.Expect("POST sets/intact", "intact", 200, harness.AnyBody)
	data.Expect("POST files?id=lost", large, 200, harness.AnyBody)
	jobs.WaitForRun("wait", jobs.StartRun("wait", `{"Args":["first"]}`), "Running")
	resumeScaler := c.Pause("scaler-0") // or it would read the request while it is intact
	lostRun := jobs.StartRun("wait", `{"Args":["`+mark+`"]}`)
	intactRun := jobs.StartRun("wait", `{"Args":["intact"]}`)

	backup := filepath.Join(t.TempDir(), "backup")
	admin.MustRun("backup", backup)   // moves all payloads into the state file
	resumeQueue := c.Pause("queue-0") // or it could move a page between the search and the damage
	damageEveryCopy(t, filepath.Join(nodeDir(c, "queue-0"), "state", "state.db"), mark)
	resumeQueue()
	out, err := admin.Run("backup", "--force", backup)
	for _, name := range []string{finished, lostCall, largeCall, lostMessage, lostRun, "/data/sets/lost", "/data/files/lost"} {
		if err == nil || !strings.Contains(out+err.Error(), name) {
			t.Errorf("the first backup does not name %s: %s %v", name, out, err)
		}
	}
	resumeScaler()
	admin.MustRun("backup", "--force", backup)
	admin.MustRun("inspect", backup)

	harness.Must(t, os.WriteFile(release, nil, 0o600))
	cli.Run("resume work", 0, "")
	calls.WaitForFinalState(intactCall, "Succeeded")
	for _, id := range []string{lostCall, largeCall} {
		if status := calls.WaitForFinalState(id, "Dead"); !strings.Contains(*status.LastError, "is lost") {
			t.Errorf("the dead letter says %q", *status.LastError)
		}
	}
	orders.WaitFor("work", "only the lost message fails", func(s harness.Subscription) bool {
		return s.FailedCount == 1 && s.Lag == 1
	})
	jobs.WaitForRun("wait", lostRun, "Failed")
	jobs.WaitForRun("wait", intactRun, "Succeeded")
	harness.ExpectProblem(t, c, http.MethodGet, "/async-calls/"+finished+"/result", nil, nil, 500)
	data.Expect("GET sets/lost", "", 500, "is lost")
	data.Expect("GET sets/intact", "", 200, "intact")
	if status, _, err := c.Get(0, "/data/files/lost"); status == http.StatusOK && err == nil {
		t.Error("the damaged file was served")
	}
	data.Expect("POST sets/lost", "again", 200, harness.AnyBody)
	data.Expect("GET sets/lost", "", 200, "again")
	if lost := harness.QueueNodeMetric(t, c, "queue-0", `slimfaas_queue_damaged_payloads_total{outcome="lost"}`); lost != 7 {
		t.Errorf("%g payloads were counted as lost", lost)
	}
}

// damageEveryCopy flips a bit wherever a file contains text.
func damageEveryCopy(t *testing.T, path, text string) {
	t.Helper()
	content, err := os.ReadFile(path)
	harness.Must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	harness.Must(t, err)
	defer f.Close()
	for i := bytes.Index(content, []byte(text)); i >= 0; i = bytes.Index(content, []byte(text)) {
		content[i] ^= 1
		_, err := f.WriteAt(content[i:i+1], int64(i))
		harness.Must(t, err)
	}
}
