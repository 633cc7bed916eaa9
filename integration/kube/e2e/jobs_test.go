package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// jobManifest returns a suspended CronJob that defines a SlimFaas job with the demo image.
func jobManifest(name string, maxParallelRuns int, args string) string {
	return fmt.Sprintf(`---
apiVersion: batch/v1
kind: CronJob
metadata: {name: %s, annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/NumberParallelJob: "%d"}}
spec:
  suspend: true
  schedule: "0 0 * * *"
  jobTemplate:
    spec:
      backoffLimit: 1
      ttlSecondsAfterFinished: 600
      template:
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 1
          containers:
            - {name: main, image: "slimfaas/demo-function:dev", command: [/demo-function], args: %s,
               resources: {requests: {cpu: 1m, memory: 8Mi}}}
`, name, maxParallelRuns, args)
}

type jobRun struct {
	Name, State, Reason, Output string
	Attempts                    int
	ExitCode                    *int
}

func startJob(t *testing.T, job, body string) (id string) {
	t.Helper()
	eventually(t, 60*time.Second, "a run of "+job+" is accepted", func() error {
		status, resp, _, err := sendRequest(http.MethodPost, "/job/"+job,
			http.Header{"Content-Type": {"application/json"}}, body)
		var accepted struct {
			ID string `json:"Id"`
		}
		if err != nil || status != http.StatusAccepted || json.Unmarshal([]byte(resp), &accepted) != nil {
			return fmt.Errorf("%d %s %w", status, resp, err)
		}
		id = accepted.ID
		return nil
	})
	return id
}

// awaitRefusedArgs waits until an anonymous caller's Args get 400 with a remedy.
func awaitRefusedArgs(t *testing.T, job, remedy string) {
	t.Helper()
	eventually(t, 60*time.Second, "the arguments for "+job+" are refused", func() error {
		status, resp, _, err := sendRequest(http.MethodPost, "/job/"+job,
			http.Header{"Content-Type": {"application/json"}}, `{"Args":["10"]}`)
		if err != nil || status != http.StatusBadRequest || !strings.Contains(resp, remedy) {
			return fmt.Errorf("response = %d %s, %w, want 400 with %q", status, resp, err, remedy)
		}
		return nil
	})
}

// waitForJobState polls the edge at edgeURL until the run is in one of the given states.
func waitForJobState(t *testing.T, edgeURL, job, id string, states ...string) (run jobRun) {
	t.Helper()
	eventually(t, 120*time.Second, fmt.Sprintf("run %s of %s is %v", id, job, states), func() error {
		resp, err := client.Get(edgeURL + "/job/" + job + "/" + id + "?wait=2s")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		run = jobRun{}
		if err := json.NewDecoder(resp.Body).Decode(&run); err != nil || !slices.Contains(states, run.State) {
			return fmt.Errorf("%s: it is %+v %w", resp.Status, run, err)
		}
		return nil
	})
	return run
}

// forwardOperatorPort runs kubectl port-forward to an edge's internal port and returns the local URL.
func forwardOperatorPort(t *testing.T) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), "kubectl", "--kubeconfig", os.Getenv("KUBECONFIG_E2E"), "-n", namespace,
		"port-forward", "deployment/slimfaas-edge", ":5001")
	stdout, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	line, err := bufio.NewReader(stdout).ReadString('\n') // Forwarding from 127.0.0.1:41263 -> 5001
	fields := strings.Fields(line)
	if err != nil || len(fields) < 3 {
		t.Fatalf("kubectl port-forward printed %q: %v", line, err)
	}
	return "http://" + fields[2]
}

// TestJobsReportResults checks the output, exit code and failure reason of runs that succeed, fail, are
// cancelled or are refused.
func TestJobsReportResults(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	applyManifest(t, functionManifest("Deployment", "vault", "DefaultVisibility", "Private")+jobManifest("talks", 2,
		"[echo, nothing]")+jobManifest("fails", 1, "[fail, no such book]")+jobManifest("endless", 1, `[sleep, "10m"]`)+
		strings.Replace(jobManifest("nowhere", 1, "[]"), "slimfaas/demo-function:dev", "slimfaas/nowhere:dev", 1)+
		strings.Replace(jobManifest("mighty", 1, "[]"), "          restartPolicy",
			"          hostPID: true\n          restartPolicy", 1))
	operatorURL := forwardOperatorPort(t)

	startedAt := time.Now()
	id := startJob(t, "talks", `{"Args":["echo","$(HOME)","a b"]}`)
	run := waitForJobState(t, operatorURL, "talks", id, "Succeeded")
	if run.Output != "$(HOME) a b\n" || run.Attempts != 1 || run.Reason != "" || *run.ExitCode != 0 {
		t.Errorf("unexpected run result: %+v", run)
	}
	t.Logf("figure job: its end and its output are known %v after it was asked for",
		time.Since(startedAt).Round(100*time.Millisecond))
	if publicView := waitForJobState(t, publicURL(), "talks", id, "Succeeded"); publicView.Output != "" {
		t.Errorf("an external caller can read the output %q", publicView.Output)
	}

	// A run may call private functions from its first attempt. Retries cover a busy node on which Kubernetes
	// reports the pod's address late.
	edgeIP := edgeIPs(t, namespace)[0]
	callingRun := waitForJobState(t, operatorURL, "talks", startJob(t, "talks", `{"Args":["health","http://`+edgeIP+
		`:5000/function/vault/hello/x"],"RestartPolicy":"OnFailure","BackoffLimit":5}`), "Succeeded")
	t.Logf("figure job: a private function answers it at attempt %d", callingRun.Attempts)

	failingID := startJob(t, "fails", `{}`)
	missingImageID := startJob(t, "nowhere", `{}`)
	privilegedID := startJob(t, "mighty", `{}`)
	if run := waitForJobState(t, operatorURL, "mighty", privilegedID, "Failed"); !strings.Contains(run.Reason,
		"may not use hostNetwork, hostPID or hostIPC") {
		t.Errorf("unexpected run result: %+v", run)
	}

	// Cancelling a run removes its pod before the next run starts.
	firstID := startJob(t, "endless", `{}`)
	run = waitForJobState(t, operatorURL, "endless", firstID, "Running")
	secondID := startJob(t, "endless", `{"Args":["echo","next"]}`)
	if status, resp, _, err := sendRequest(http.MethodDelete, "/job/endless/"+firstID, nil, ""); err != nil ||
		status != http.StatusOK {
		t.Errorf("deleting a run: %d %s %v", status, resp, err)
	}
	waitForJobState(t, operatorURL, "endless", firstID, "Cancelled")
	if remaining := kubectl(t, "get", "jobs,pods", "-n", namespace, "-l", "slimfaas.io/run="+firstID, "-o",
		"name"); remaining != "" {
		t.Errorf("of a cancelled run are left: %s", remaining)
	}
	waitForJobState(t, operatorURL, "endless", secondID, "Succeeded")
	timedOutID := startJob(t, "endless", `{"ActiveDeadlineSeconds":5}`)

	if run := waitForJobState(t, operatorURL, "fails", failingID,
		"Failed"); run.Output != "demo-function: no such book\n" ||
		run.Attempts != 2 || *run.ExitCode != 1 || run.Reason != "exit status 1" {
		t.Errorf("unexpected run result: %+v", run)
	}
	if run := waitForJobState(t, operatorURL, "nowhere", missingImageID, "Queued"); !strings.Contains(run.Reason,
		"slimfaas/nowhere:dev") {
		t.Errorf("without an image it is %+v", run)
	}
	if run := waitForJobState(t, operatorURL, "endless", timedOutID, "Failed"); !strings.Contains(run.Reason,
		"ActiveDeadlineSeconds") {
		t.Errorf("after its time it is %+v", run)
	}
	kubectl(t, "delete", "cronjob,deployment", "-n", namespace, "--ignore-not-found", "talks", "fails", "endless",
		"nowhere", "mighty", "vault")
}

// TestJobsSurviveLeaderCrash kills the leading scaler while runs are queued, starting and finishing. Each run
// must get exactly one pod, and the job's parallelism limit must hold.
func TestJobsSurviveLeaderCrash(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if !isFullRun() {
		t.Skip("waits until a Lease runs out: make e2e-kube-full has it")
	}
	ensureInstalled(t)
	const runs, maxParallelRuns = 9, 3
	applyManifest(t, jobManifest("steady", maxParallelRuns, "[sleep, 2s]"))
	var mu sync.Mutex
	pods := map[string]map[string]bool{} // pod names by run
	activePods, maxActivePods := map[string]bool{}, 0
	newAPIClient(t).watch(t, "/api/v1/namespaces/"+namespace+"/pods?watch=1&labelSelector=slimfaas.io/job=steady", func(
		_ time.Time, eventType string, raw json.RawMessage,
	) {
		var pod struct {
			Metadata struct {
				Name   string
				Labels map[string]string
			}
			Status struct{ Phase string }
		}
		if json.Unmarshal(raw, &pod) != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		run := pod.Metadata.Labels["slimfaas.io/run"]
		if pods[run] == nil {
			pods[run] = map[string]bool{}
		}
		pods[run][pod.Metadata.Name] = true
		if eventType == "DELETED" || pod.Status.Phase == "Succeeded" || pod.Status.Phase == "Failed" {
			delete(activePods, pod.Metadata.Name)
		} else {
			activePods[pod.Metadata.Name] = true
			maxActivePods = max(maxActivePods, len(activePods))
		}
	})
	var ids []string
	for range runs {
		ids = append(ids, startJob(t, "steady", `{}`))
	}
	waitForJobState(t, publicURL(), "steady", ids[0], "Running", "Succeeded")
	pod, err := leaderPod(t)
	if err != nil {
		t.Fatal(err)
	}
	killPod(t, pod)
	startedAt := time.Now()
	for _, id := range ids {
		if run := waitForJobState(t, publicURL(), "steady", id, "Succeeded", "Failed",
			"Cancelled"); run.State != "Succeeded" || run.Attempts != 1 {
			t.Errorf("run %s ended as %+v", id, run)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	for _, id := range ids {
		if len(pods[id]) != 1 {
			t.Errorf("run %s had the pods %v", id, pods[id])
		}
	}
	if len(pods) != runs || maxActivePods > maxParallelRuns {
		t.Errorf("%d of %d runs had pods, %d at the same time", len(pods), runs, maxActivePods)
	}
	t.Logf("figure jobs: %d runs ended %v after the leader's death, %d at the same time at most",
		runs, time.Since(startedAt).Round(100*time.Millisecond), maxActivePods)
	kubectl(t, "delete", "cronjob", "-n", namespace, "steady")
}

// TestJobsGuideCommands runs the Kubernetes example in docs/guides/jobs.md, with the demo image in place of busybox.
func TestJobsGuideCommands(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	p := openDocPage(t, "docs/guides/jobs.md", "## In Kubernetes\n", "\n## ")
	manifest := strings.NewReplacer("image: busybox", "image: slimfaas/demo-function:dev", "command: [echo, hello]",
		"command: [/demo-function, echo, hello]").Replace(p.findBlock(t, "kind: CronJob"))
	file := filepath.Join(t.TempDir(), "greet.yaml")
	if err := os.WriteFile(file, []byte(manifest), 0o600); err != nil {
		t.Fatal(err)
	}
	id := ""
	p.placeholders = strings.NewReplacer("http://<node>:30021", publicURL(), "greet.yaml", file)
	p.runCommand(t, "kubectl -n slimfaas-demo apply -f greet.yaml")
	eventually(t, 30*time.Second, "the job is known", func() error {
		out, err := p.tryCommand(t,
			`curl -X POST -H 'Content-Type: application/json' http://<node>:30021/job/greet -d '{"Args":["world"]}'`)
		if _, rest, found := strings.Cut(out, `{"Id":"`); found {
			id, _, _ = strings.Cut(rest, `"`)
			return err
		}
		return fmt.Errorf("%s %w", out, errNotYet)
	})
	p.placeholders = strings.NewReplacer("http://<node>:30021", publicURL(), "<that id>", id)
	p.waitForOutput(t, `curl "http://<node>:30021/job/greet/<that id>?wait=30s"`, `"State":"Succeeded"`)
	p.waitForOutput(t, "slimfaas -n slimfaas-demo logs greet", "hello world")
	if out := p.runCommand(t, "slimfaas -n slimfaas-demo run greet world --logs"); out != "hello world\n" {
		t.Errorf("the command printed %q", out)
	}
	p.checkAllCovered(t)
	kubectl(t, "delete", "cronjob", "-n", namespace, "greet")
}

// TestJobsFromDotNetDemo runs the CronJob from the demo of SlimFaas for .NET, with the command that the migration guide
// adds, and checks that the functions it depends on are woken.
func TestJobsFromDotNetDemo(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	demoDir := os.Getenv("UPSTREAM_DEMO")
	if demoDir == "" {
		t.Skip("UPSTREAM_DEMO must name the demo directory of SlimFaas for .NET")
	}
	ensureInstalled(t)
	for _, file := range []string{"deployment-mysql.yml", "deployment-functions.yml", "deployment-cron.yaml"} {
		kubectl(t, "apply", "-f", filepath.Join(demoDir, file))
	}
	awaitRefusedArgs(t, "fibonacci5", "command of the CronJob")
	kubectl(t, "patch", "cronjob", "-n", namespace, "fibonacci5", "--type=json", "-p",
		`[{"op": "add", "path": "/spec/jobTemplate/spec/template/spec/containers/0/command", "value": ["/fibonacci-batch"]}]`)
	id := startJob(t, "fibonacci5", `{"Args":["39"]}`)
	run := waitForJobState(t, forwardOperatorPort(t), "fibonacci5", id, "Succeeded")
	if run.Output != "fibonacci 39 is 63245986\n" {
		t.Errorf("unexpected run result: %+v", run)
	}
	for _, function := range []string{"fibonacci1", "fibonacci2"} {
		if desiredReplicas, _ := replicaCounts(t, "deployment", function); desiredReplicas == 0 {
			t.Errorf("%s sleeps", function)
		}
	}
}

// TestJobsNeedTheirComponent checks that the job routes name the missing permissions when the "jobs"
// kustomize component is absent, and work once it is applied.
func TestJobsNeedTheirComponent(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if !isFullRun() {
		t.Skip("restarts the scalers: make e2e-kube-full has it")
	}
	ensureInstalled(t)
	kubectl(t, "delete", "rolebinding", "slimfaas-jobs", "-n", namespace)
	kubectl(t, "rollout", "restart", "deployment/slimfaas-scaler", "-n", namespace)
	waitForRollout(t, "deployment/slimfaas-scaler")
	eventually(t, 60*time.Second, "jobs are refused with the reason", func() error {
		status, resp, _, err := sendRequest(http.MethodPost, "/job/talks",
			http.Header{"Content-Type": {"application/json"}}, `{}`)
		if err != nil || status != http.StatusServiceUnavailable || !strings.Contains(resp,
			"deploy/kubernetes/components/jobs") || !strings.Contains(resp, "verbs: [get, list, watch, create, delete]") {
			return fmt.Errorf("%d %s %w", status, resp, err)
		}
		return nil
	})
	ensureInstalled(t)
	applyManifest(t, jobManifest("talks", 1, "[echo, again]"))
	waitForJobState(t, publicURL(), "talks", startJob(t, "talks", `{}`), "Succeeded")
	kubectl(t, "delete", "cronjob", "-n", namespace, "talks")
}

// TestJobsAdmissionPolicy checks that the API server refuses dangerous Jobs from a compromised scaler.
func TestJobsAdmissionPolicy(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	create := func(labels, pod, container string) error {
		_, err := tryKubectl(t.Context(),
			fmt.Sprintf("apiVersion: batch/v1\nkind: Job\nmetadata: {name: bad, labels: {%s}}\n"+
				"spec: {template: {spec: {restartPolicy: Never, %s containers: [{name: c, image: x, %s}]}}}", labels,
				pod, container),
			"create", "--dry-run=server", "-n", namespace, "-f", "-", "--as=system:serviceaccount:"+namespace+":slimfaas-scaler")
		return err
	}
	const ownerLabel = "slimfaas.io/runs-of: " + namespace
	eventually(t, 30*time.Second, "a harmless one is allowed", func() error { return create(ownerLabel, "", "") })
	for _, testCase := range []struct{ labels, pod, container, wantErr string }{
		{"", "", "", "slimfaas.io/runs-of"},
		{"slimfaas.io/runs-of: other", "", "", "slimfaas.io/runs-of"},
		{ownerLabel, "hostNetwork: true,", "", "hostNetwork"},
		{ownerLabel, "", "securityContext: {privileged: true}", "privileged"},
		{ownerLabel, "", "securityContext: {capabilities: {add: [SYS_ADMIN]}}", "capabilities"},
		{ownerLabel, "initContainers: [{name: i, image: x, securityContext: {privileged: true}}],", "", "privileged"},
		{ownerLabel, "volumes: [{name: v, hostPath: {path: /}}],", "", "hostPath"},
		{ownerLabel, "volumes: [{name: v, persistentVolumeClaim: {claimName: data-slimfaas-queue-0}}],",
			"", "data of the queue"},
		{ownerLabel, "serviceAccountName: slimfaas-scaler,", "", "resourceNames: [slimfaas-scaler]"},
		{ownerLabel, "volumes: [{name: v, secret: {secretName: slimfaas-ca}}],", "", "Secrets of SlimFaas"},
		{ownerLabel, "volumes: [{name: v, projected: {sources: [{secret: {name: slimfaas-ca}}]}}],",
			"", "Secrets of SlimFaas"},
		{ownerLabel, "", "envFrom: [{secretRef: {name: slimfaas-bus}}]", "Secrets of SlimFaas"},
		{ownerLabel, "", "env: [{name: A, valueFrom: {secretKeyRef: {name: slimfaas-bus, key: k}}}]", "Secrets of SlimFaas"},
	} {
		if err := create(testCase.labels, testCase.pod, testCase.container); err == nil ||
			!strings.Contains(err.Error(), testCase.wantErr) {
			t.Errorf("a Job with %q %q %q: %v, want %q", testCase.labels, testCase.pod, testCase.container, err,
				testCase.wantErr)
		}
	}
	certJobs := strings.Fields(kubectl(t, "get", "jobs", "-n", namespace, "-l", "app.kubernetes.io/component=certs",
		"-o", "name"))
	for _, job := range certJobs {
		if _, err := tryKubectl(t.Context(), "", "delete", job, "-n", namespace, "--dry-run=server",
			"--as=system:serviceaccount:"+namespace+":slimfaas-scaler"); err == nil ||
			!strings.Contains(err.Error(), "that it created") {
			t.Errorf(`deleting %s as the scaler = %v, want a refusal with "that it created"`, job, err)
		}
	}
}
