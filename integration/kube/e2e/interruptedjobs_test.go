package e2e

import (
	"encoding/json"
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

// TestEvictedRuns uses jobs that need 3 s after SIGTERM to save their work, and then exit with 0.
func TestEvictedRuns(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	manifest := func(name string) string {
		return strings.Replace(jobManifest(name, 3, "[work, 3s]"),
			"terminationGracePeriodSeconds: 1", "terminationGracePeriodSeconds: 30", 1)
	}
	applyManifest(t, manifest("export")+
		strings.Replace(manifest("lenient"), "backoffLimit: 1", "backoffLimit: 1\n      podReplacementPolicy: Failed", 1))
	defer kubectl(t, "delete", "cronjob", "-n", namespace, "export", "lenient")
	operatorURL := forwardOperatorPort(t)
	podsOf := func(id string) []string {
		return strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "slimfaas.io/run="+id,
			"--field-selector", "status.phase!=Succeeded", "-o", "jsonpath={.items[*].metadata.name}"))
	}
	start := func(job, backoffLimit string) (id string) {
		id = startJob(t, job, `{"BackoffLimit":`+backoffLimit+`}`)
		waitForJobState(t, operatorURL, job, id, "Running")
		return id
	}
	evict := func(id string) {
		pod := podsOf(id)[0]
		eviction := `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "` + pod + `"}}`
		path := "/api/v1/namespaces/" + namespace + "/pods/" + pod + "/eviction"
		if out, err := tryKubectl(t.Context(), eviction, "create", "--raw", path, "-f", "-"); err != nil {
			t.Fatalf("evicting %s: %v: %s", pod, err, out)
		}
	}
	awaitAttempt := func(id string, want int) {
		eventually(t, time.Minute, fmt.Sprintf("the run has attempt %d", want), func() error {
			if pods := podsOf(id); len(pods) > 1 {
				t.Fatalf("pods that have not exited = %v, want at most one", pods)
			}
			var run jobRun
			_, resp, _, err := sendRequest(http.MethodGet, "/job/export/"+id, nil, "")
			if err != nil || json.Unmarshal([]byte(resp), &run) != nil || run.State != "Running" || run.Attempts != want {
				return fmt.Errorf("it is %s %w", resp, err)
			}
			return nil
		})
	}
	checkEnd := func(job, id, want string, wantAttempts int) {
		t.Helper()
		run := waitForJobState(t, operatorURL, job, id, "Succeeded", "Failed", "Cancelled")
		if run.State != want || run.Attempts != wantAttempts {
			t.Errorf("run of %s = %+v, want %s after %d attempts", job, run, want, wantAttempts)
		}
	}

	once, cancelled, retried, lenient := start("export", "0"), start("export", "1"), start("export", "2"), start("lenient", "1")
	evict(once)
	evict(lenient)
	evict(cancelled)
	if status, resp, _, err := sendRequest(http.MethodPost, "/job/export/"+cancelled+"/cancel", nil, ""); status != http.StatusOK {
		t.Errorf("response to the cancellation = %d %s, %v, want 200", status, resp, err)
	}
	evict(retried)
	awaitAttempt(retried, 2)
	checkEnd("export", once, "Failed", 1)
	checkEnd("export", cancelled, "Cancelled", 1)
	checkEnd("lenient", lenient, "Succeeded", 1)

	kubectl(t, "delete", "job", "-n", namespace, "-l", "slimfaas.io/run="+retried)
	awaitAttempt(retried, 3)

	// While no scaler watches, one pod is evicted, and another is deleted after it has finished.
	finished := startJob(t, "export", `{"Args":["sleep","20s"]}`)
	waitForJobState(t, operatorURL, "export", finished, "Running")
	scalers, _ := replicaCounts(t, "deployment", "slimfaas-scaler")
	scaleScalers := func(count int) {
		kubectl(t, "scale", "-n", namespace, "deployment/slimfaas-scaler", fmt.Sprint("--replicas=", count))
	}
	scaleScalers(0)
	defer waitForRollout(t, "deployment/slimfaas-scaler")
	defer scaleScalers(scalers)
	eventually(t, time.Minute, "no scaler is left", func() error {
		if pods := kubectl(t, "get", "pods", "-n", namespace, "-o", "name"); strings.Contains(pods, "slimfaas-scaler") {
			return fmt.Errorf("the pods are %s", pods)
		}
		return nil
	})
	evict(retried)
	both := "slimfaas.io/run in (" + retried + "," + finished + ")"
	kubectl(t, "wait", "job", "-n", namespace, "-l", both, "--for=condition=Complete", "--timeout=90s")
	kubectl(t, "delete", "pod", "-n", namespace, "-l", both)
	scaleScalers(scalers)
	checkEnd("export", retried, "Failed", 3)
	checkEnd("export", finished, "Succeeded", 1)
}

// TestRunEvictedByTheKubeletHasFailed makes the kubelet evict a run to admit a critical pod, which it does in the same
// way as at a node's shutdown. The program exits with 0.
func TestRunEvictedByTheKubeletHasFailed(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	const slot = "limits: {example.com/slot: 1}"
	node := kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=scaler",
		"-o", "jsonpath={.items[0].spec.nodeName}")
	kubectl(t, "patch", "node", node, "--subresource=status", "-p", `{"status": {"capacity": {"example.com/slot": "1"}}}`)
	applyManifest(t, strings.NewReplacer(
		"terminationGracePeriodSeconds: 1", "terminationGracePeriodSeconds: 30",
		"resources: {", "resources: {"+slot+", ",
	).Replace(jobManifest("preempted", 1, "[work, 1s]")))
	defer kubectl(t, "delete", "cronjob", "-n", namespace, "preempted")
	operatorURL := forwardOperatorPort(t)
	id := startJob(t, "preempted", `{"BackoffLimit":0}`)
	waitForJobState(t, operatorURL, "preempted", id, "Running")

	applyManifest(t, `---
apiVersion: v1
kind: Pod
metadata: {name: critical}
spec:
  nodeName: `+node+`
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "slimfaas/demo-function:dev", resources: {`+slot+`}}]
`)
	defer kubectl(t, "delete", "pod", "-n", namespace, "critical")
	run := waitForJobState(t, operatorURL, "preempted", id, "Succeeded", "Failed")
	if run.State != "Failed" || run.Attempts != 1 || run.Output != "working\nsaved\n" {
		t.Errorf("run = %+v, want it Failed after one attempt that saved its work", run)
	}
}
