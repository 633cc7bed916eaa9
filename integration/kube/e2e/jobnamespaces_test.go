package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestJobsStayInTheirNamespace follows the runs and schedules of two namespaces with the same jobs through the creation
// of namesakes and their deletion.
func TestJobsStayInTheirNamespace(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs a second NodePort of the local cluster")
	}
	installForJobNamespaces(t)
	annotate := func(manifest, annotation string) string {
		return strings.Replace(manifest, "SlimFaas/DefaultVisibility: Public", annotation, 1)
	}
	// With a start in the past, a schedule is due at once, and then not for a long time.
	const dueOnce = `{"Schedule":"0 0 29 2 *","Since":"2020-01-01T00:00:00Z"}`
	manifests := jobManifest("backup", 1, "[echo, done]") +
		annotate(jobManifest("migrate", 1, "[echo, done]"), "SlimFaas/Schedules: '["+dueOnce+"]'")
	applyJobsIn(t, "jobs-prod", manifests)
	running := startJob(t, "backup", `{"Args":["sleep","1h"]}`)
	queued := startJob(t, "backup", `{}`)
	const prodSchedule = `{"Schedule":"0 0 29 2 *","Args":["echo","prod"]}`
	created := awaitJobResponse(t, "POST /job-schedules/backup", prodSchedule, 201, "")
	runName := waitForJobState(t, publicURL(), "backup", running, "Running").Name
	awaitKubeJobs(t, "job=migrate", "jobs-prod")
	awaitJobResponse(t, "GET /job/backup.jobs-prod", "", 200, queued)
	awaitJobResponse(t, "GET /jobs/status", "", 200, `"Name":"backup"`)

	longName := strings.Repeat("long", 13)
	applyJobsIn(t, "jobs-dev", manifests+jobManifest(longName, 1, "[echo, done]")+jobManifest("with.dot", 1, "[]"))
	awaitKubeJobs(t, "job=migrate", "jobs-dev jobs-prod")
	awaitJobResponse(t, "GET /job/backup", "", 409, "backup.jobs-dev or backup.jobs-prod")
	awaitJobResponse(t, "POST /job/backup.jobs-system", `{}`, 404, "")
	awaitJobResponse(t, "POST /job/migrate.jobs-prod", `{}`, 404, "")
	awaitJobResponse(t, "POST /job-schedules/backup.jobs-prod", prodSchedule, 201, created)
	// To a run, the short name means the private job of its own namespace.
	caller := startJob(t, longName,
		`{"Args":["health","http://slimfaas.jobs-system:5000/job/migrate"],"RestartPolicy":"OnFailure","BackoffLimit":5}`)
	devRunning := startJob(t, "backup.jobs-dev", `{"Args":["sleep","1h"]}`)
	devQueued := startJob(t, "backup.jobs-dev", `{}`)
	awaitJobResponse(t, "POST /job-schedules/backup.jobs-dev", dueOnce, 201, "")
	awaitKubeJobs(t, "run="+devRunning, "jobs-dev")
	waitForJobState(t, publicURL(), longName, caller, "Succeeded")
	awaitEdgeCommand(t, "jobs-dev/with.dot", "doctor")
	awaitEdgeCommand(t, "NumberParallelJob", "explain", "job/backup.jobs-dev")

	kubectl(t, "delete", "cronjob", "-n", "jobs-dev", "backup")
	awaitJobResponse(t, "GET /jobs/status", "", 200, `"Name":"backup"`)
	awaitEdgeCommand(t, devRunning, "jobs", "rm", "backup.jobs-dev", devRunning)
	if run := waitForJobState(t, publicURL(), "backup", running, "Running"); run.Name != runName || run.Attempts != 1 {
		t.Errorf("the run %s became %+v", runName, run)
	}
	awaitJobResponse(t, "DELETE /job/backup/"+running, "", 200, "")
	waitForJobState(t, publicURL(), "backup", startJob(t, "backup", `{}`), "Succeeded")
	awaitKubeJobs(t, "run="+queued, "jobs-prod")
	awaitKubeJobs(t, "job=backup", "jobs-prod jobs-prod")
	if list := awaitJobResponse(t, "GET /job-schedules/backup", "", 200, `"prod"`); strings.Count(list, `"Id"`) != 1 {
		t.Errorf("the schedules of jobs-prod are %s", list)
	}

	applyJobsIn(t, "jobs-dev", manifests)
	awaitKubeJobs(t, "run="+devQueued, "jobs-dev")
	awaitKubeJobs(t, "job=backup", "jobs-dev jobs-dev jobs-prod jobs-prod")
}

// installForJobNamespaces installs a second SlimFaas, which watches jobs-dev and jobs-prod, and points publicURL at it.
func installForJobNamespaces(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	source, err := filepath.Abs("../../../deploy/kubernetes")
	if err == nil {
		source, err = filepath.Rel(dir, source)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "kustomization.yaml"), fmt.Appendf(nil, `namespace: jobs-system
resources: [%[1]s/overlays/single-node]
patches:
  - target: {kind: Service, name: slimfaas-nodeport}
    patch: '[{"op": "replace", "path": "/spec/ports/0/nodePort", "value": 30086}]'
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SCALER_NAMESPACES, value: "jobs-dev,jobs-prod"}
`, source), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	deleteNamespaces := []string{"delete", "namespace", "--ignore-not-found", "jobs-system", "jobs-dev", "jobs-prod"}
	kubectl(t, deleteNamespaces...) // those of an earlier test may still be terminating
	t.Cleanup(func() { kubectl(t, append(deleteNamespaces, "--wait=false")...) })
	for _, name := range []string{"jobs-dev", "jobs-prod"} {
		kubectl(t, "create", "namespace", name)
		kubectl(t, "create", "rolebinding", "scaler", "-n", name, "--clusterrole=cluster-admin",
			"--serviceaccount=jobs-system:slimfaas-scaler")
	}
	kubectl(t, "apply", "-k", dir)
	kubectl(t, "rollout", "status", "-n", "jobs-system", "deployment/slimfaas-edge", "--timeout=300s")
	t.Setenv("SLIMFAAS_URL_E2E", "http://10.244.0.1:30086")
}

func applyJobsIn(t *testing.T, namespace, manifest string) {
	t.Helper()
	if _, err := tryKubectl(t.Context(), manifest, "apply", "-n", namespace, "-f", "-"); err != nil {
		t.Fatal(err)
	}
}

// awaitJobResponse repeats a request, always with the same idempotency key, until the response is the wanted one.
func awaitJobResponse(t *testing.T, request, body string, wantStatus int, wantText string) (response string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	eventually(t, time.Minute, fmt.Sprintf("%s returns %d %s", request, wantStatus, wantText), func() error {
		status, text, _, err := sendRequest(method, path,
			http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {"nightly"}}, body)
		if err == nil && (status != wantStatus || !strings.Contains(text, wantText)) {
			err = fmt.Errorf("%d %s", status, text)
		}
		response = text
		return err
	})
	return response
}

// awaitKubeJobs waits until the Jobs with one of SlimFaas' labels are in exactly these namespaces.
func awaitKubeJobs(t *testing.T, label, wantNamespaces string) {
	t.Helper()
	eventually(t, time.Minute, "the Jobs with "+label+" are in "+wantNamespaces, func() error {
		got := kubectl(t, "get", "jobs", "-A", "-l", "slimfaas.io/runs-of=jobs-system,slimfaas.io/"+label,
			"-o", "jsonpath={.items[*].metadata.namespace}")
		if got != wantNamespaces {
			return fmt.Errorf("they are in %q", got)
		}
		return nil
	})
}

// awaitEdgeCommand repeats a command in the edge's pod until it prints wantText, whatever its exit status.
func awaitEdgeCommand(t *testing.T, wantText string, args ...string) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("%v prints %s", args, wantText), func() error {
		out, err := tryKubectl(t.Context(), "",
			append([]string{"exec", "-n", "jobs-system", "deployment/slimfaas-edge", "--", "/edge"}, args...)...)
		if !strings.Contains(out, wantText) {
			return fmt.Errorf("%s %w", out, cmp.Or(err, errNotYet))
		}
		return nil
	})
}
