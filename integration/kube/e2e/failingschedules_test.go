package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// awaitDoctor waits until doctor prints all texts.
func awaitDoctor(t *testing.T, limit time.Duration, texts ...string) {
	t.Helper()
	var report string
	eventually(t, limit, "doctor prints all that is expected", func() error {
		out, err := tryKubectl(t.Context(), "", "exec", "-n", namespace, "deploy/slimfaas-edge", "--", "/edge", "doctor")
		report = fmt.Sprint(out, err)
		for _, text := range texts {
			if !strings.Contains(report, text) {
				time.Sleep(5 * time.Second)
				return fmt.Errorf("no %q in:\n%s", text, report)
			}
		}
		return nil
	})
	t.Log("\n" + report)
}

// awaitRunningPod returns the first running pod of a job, as pod/NAME.
func awaitRunningPod(t *testing.T, job string) (pod string) {
	t.Helper()
	eventually(t, 2*time.Minute, "a pod of "+job+" is running", func() error {
		pod = strings.TrimSpace(kubectl(t, "get", "-n", namespace, "pods", "-l", "slimfaas.io/job="+job,
			"--field-selector=status.phase=Running", "-o", "name"))
		if !strings.HasPrefix(pod, "pod/") {
			return errNotYet
		}
		return nil
	})
	return pod
}

// TestDoctorReportsStoppedSchedules breaks scheduled jobs side by side, and repairs them.
func TestDoctorReportsStoppedSchedules(t *testing.T) {
	if !isFullRun() {
		t.Skip("it waits five minutes; make e2e-kube-full runs it")
	}
	requireCluster(t)
	ensureInstalled(t)
	const schedule = `SlimFaas/Schedules: '[{"Schedule": "* * * * *", "Since": "2020-01-01T00:00:00Z", ` +
		`"ConcurrencyPolicy": "Forbid", "BackoffLimit": 0}]', SlimFaas/Job:`
	job := func(name string, replacements ...string) string {
		return strings.NewReplacer(append(replacements, "SlimFaas/Job:", schedule)...).
			Replace(jobManifest("nightly-"+name, 1, "[echo, done]"))
	}
	withField := func(name, field string) string {
		return job(name, "restartPolicy:", field+"\n          restartPolicy:")
	}
	// These two start, and are then interrupted. Without a deadline, their second attempts would be reported as hung.
	sleeper := func(name string, replacements ...string) string {
		return strings.NewReplacer(`"BackoffLimit": 0`, `"BackoffLimit": 3`, "[echo, done]", "[sleep, 1h]",
			"SlimFaas/Job:", `SlimFaas/ActiveDeadlineSeconds: "3600", SlimFaas/Job:`).
			Replace(job(name, replacements...))
	}
	kubectl(t, "create", "-n", namespace, "secret", "generic", "nightly-token")
	applyManifest(t, sleeper("evicted", "args:", "envFrom: [{secretRef: {name: nightly-token}}], args:")+
		sleeper("retry", "restartPolicy:", "activeDeadlineSeconds: 3600\n          restartPolicy:"))
	evictedPod, retryPod := awaitRunningPod(t, "nightly-evicted"), awaitRunningPod(t, "nightly-retry")
	// The quota applies only to pods that have a deadline.
	applyManifest(t, `---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: nightly},
  spec: {hard: {pods: "0"}, scopes: [Terminating]}}`)
	eventually(t, time.Minute, "the quota is in force", func() error {
		if kubectl(t, "get", "-n", namespace, "resourcequota/nightly", "-o", "jsonpath={.status.hard}") == "" {
			return errNotYet
		}
		return nil
	})
	manifest := job("image", "demo-function:dev", "nowhere:dev") + job("command", "[/demo-function]", "[/mistyped]") +
		job("secret", "args:", "envFrom: [{secretRef: {name: nightly-credentials}}], args:") +
		job("volume", "args:", "volumeMounts: [{name: keys, mountPath: /keys}], args:",
			"restartPolicy:", "volumes: [{name: keys, secret: {secretName: nightly-keys}}]\n          restartPolicy:") +
		withField("quota", "activeDeadlineSeconds: 600") + withField("node", "nodeSelector: {nightly: here}") +
		withField("init", `initContainers: [{name: restore, image: "slimfaas/demo-function:dev", args: [sleep, 1h]}]`)
	applyManifest(t, manifest)
	kubectl(t, "delete", "-n", namespace, "secret/nightly-token", evictedPod)
	kubectl(t, "patch", "-n", namespace, retryPod, "-p", `{"spec": {"activeDeadlineSeconds": 1}}`) // which fails the pod
	t.Cleanup(func() {
		kubectl(t, "label", "nodes", "--all", "nightly-")
		kubectl(t, "delete", "-n", namespace, "--ignore-not-found", "resourcequota/nightly", "secret/nightly-credentials",
			"secret/nightly-keys", "secret/nightly-token")
		for _, name := range strings.Fields("image command secret volume quota node init evicted retry") {
			kubectl(t, "delete", "-n", namespace, "cronjob/nightly-"+name)
		}
		kubectl(t, "delete", "-n", namespace, "--wait=false", "jobs", "--all")
	})
	want := []string{
		"8 problems", "nightly-image is failing", "slimfaas/nowhere:dev",
		"nightly-command is failing", "/mistyped", "nightly-secret is failing", `secret "nightly-credentials" not found`,
		"nightly-volume is failing", `secret "nightly-keys" not found`, "nightly-quota is failing", "exceeded quota: nightly",
		"nightly-node is failing", "node affinity/selector", "nightly-evicted is failing",
		`secret "nightly-token" not found`, "nightly-retry is failing", "will be retried; cannot create a pod",
	}
	awaitDoctor(t, 7*time.Minute, want...)
	kubectl(t, "exec", "-n", namespace, "slimfaas-queue-0", "--", "/queue", "transfer")
	awaitDoctor(t, time.Minute, want...) // the new leader does not wait for another five minutes

	applyManifest(t, job("image")+job("command"))
	kubectl(t, "create", "-n", namespace, "secret", "generic", "nightly-credentials")
	kubectl(t, "create", "-n", namespace, "secret", "generic", "nightly-keys")
	kubectl(t, "create", "-n", namespace, "secret", "generic", "nightly-token")
	kubectl(t, "delete", "-n", namespace, "resourcequota/nightly")
	kubectl(t, "label", "nodes", "--all", "nightly=here")
	awaitDoctor(t, 5*time.Minute, "defined, none failing")
}
