package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestDeletedAndCancelledRuns uses a job that needs a second after SIGTERM to save its work, and then exits with 0.
func TestDeletedAndCancelledRuns(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	applyManifest(t, strings.Replace(jobManifest("billing", 3, "[work, 1s]"),
		"terminationGracePeriodSeconds: 1", "terminationGracePeriodSeconds: 30", 1))
	operatorURL := forwardOperatorPort(t)
	start := func(backoffLimit string) (id, name string) {
		id = startJob(t, "billing", `{"BackoffLimit":`+backoffLimit+`}`)
		name = waitForJobState(t, operatorURL, "billing", id, "Running").Name
		return id, name
	}
	cancelled, _ := start("0")
	once, onceName := start("0")
	retried, retriedName := start("1")

	for _, wantStatus := range []int{http.StatusOK, http.StatusConflict} {
		status, resp, _, err := sendRequest(http.MethodPost, "/job/billing/"+cancelled+"/cancel", nil, "")
		if err != nil || status != wantStatus {
			t.Errorf("response to the cancellation = %d %s, %v, want %d", status, resp, err, wantStatus)
		}
		if run := waitForJobState(t, operatorURL, "billing", cancelled, "Cancelled"); run.Output != "working\nsaved\n" {
			t.Errorf("Output of the cancelled run = %q, want what it printed before and after SIGTERM", run.Output)
		}
	}

	// A new scaler adopts the runs.
	pod, err := leaderPod(t)
	if err != nil {
		t.Fatal(err)
	}
	kubectl(t, "delete", "pod", "-n", namespace, pod)
	waitForJobState(t, operatorURL, "billing", startJob(t, "billing", `{"Args":["echo","next"]}`), "Succeeded")
	if run := waitForJobState(t, operatorURL, "billing", once, "Running", "Failed"); run.State != "Running" {
		t.Errorf("after the scaler's restart, the run is %+v, want it running", run)
	}

	kubectl(t, "delete", "job", "-n", namespace, onceName, retriedName)
	if run := waitForJobState(t, operatorURL, "billing", once, "Failed"); run.Attempts != 1 {
		t.Errorf("the run without retries is %+v, want one attempt", run)
	}
	eventually(t, time.Minute, "the run with a retry has its second attempt", func() error {
		if run := waitForJobState(t, operatorURL, "billing", retried, "Running"); run.Attempts != 2 {
			return fmt.Errorf("it is %+v", run)
		}
		return nil
	})
	kubectl(t, "delete", "job", "-n", namespace, retriedName)
	if run := waitForJobState(t, operatorURL, "billing", retried, "Failed"); run.Attempts != 2 {
		t.Errorf("the run with one retry is %+v, want two attempts", run)
	}
	kubectl(t, "delete", "cronjob", "-n", namespace, "billing")
}
