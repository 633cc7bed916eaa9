package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// testStoppingPodIsInternal checks that a pod can call a private function during its grace period, even after its
// Deployment or Job has been deleted and the scalers have been replaced.
func testStoppingPodIsInternal(t *testing.T, edgeURL string) {
	a := tenant{t, tenantA}
	runPod := startRunAndDeleteItsJob(t, "lingering")
	defer kubectl(t, "delete", "pod", runPod, "-n", namespace, "--force")
	a.applyManifest(strings.NewReplacer(
		"terminationGracePeriodSeconds: 5", "terminationGracePeriodSeconds: 300",
		"          ports:", "          lifecycle: {preStop: {sleep: {seconds: 300}}}\n          ports:",
	).Replace(functionManifest("Deployment", "leaving", "ReplicasMin", "1")))
	pod, _ := a.waitForPod("leaving")
	defer kubectl(t, "delete", "pod", pod, "-n", tenantA, "--force")
	waitForReplicas(t, "leaving."+tenantA, 1)
	kubectl(t, "delete", "deployment", "leaving", "-n", tenantA)
	kubectl(t, "wait", "pod", pod, "-n", tenantA, "--for=jsonpath={.metadata.deletionGracePeriodSeconds}=300")
	eventually(t, 30*time.Second, "the edge has removed the function", func() error {
		if status, _ := curl(t, nil, edgeURL+"/status-function/leaving."+tenantA); status != "404" {
			return fmt.Errorf("%w: %s", errNotYet, status)
		}
		return nil
	})
	expectInternal := func(when string) {
		if status, body := a.curlFromPod("leaving", edgeURL+"/function/vault."+tenantA+"/echo"); status != "200" {
			t.Errorf("%s, the stopping replica got %s %s", when, status, body)
		}
		home := tenant{t, namespace}
		if status, body := home.curlFromPod("lingering", edgeURL+"/data/sets/last-words", "-d", "x"); status != "200" {
			t.Errorf("%s, the stopping run got %s %s", when, status, body)
		}
	}
	expectInternal("after the deletion")

	kubectl(t, "delete", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=scaler")
	a.applyManifest(functionManifest("Deployment", "arriving"))
	eventually(t, 90*time.Second, "a new scaler leads", func() error {
		if status, _ := curl(t, nil, edgeURL+"/function/arriving."+tenantA+"/echo"); status != "200" {
			return fmt.Errorf("%w: %s", errNotYet, status)
		}
		return nil
	})
	expectInternal("under a new scaler")
}

// startRunAndDeleteItsJob returns the pod of a run that takes minutes to stop.
func startRunAndDeleteItsJob(t *testing.T, job string) (pod string) {
	applyManifest(t, strings.NewReplacer(
		"      template:\n", "      template:\n        metadata: {labels: {app: "+job+"}}\n",
		"terminationGracePeriodSeconds: 1", "terminationGracePeriodSeconds: 300",
		"resources:", "lifecycle: {preStop: {sleep: {seconds: 300}}}, resources:",
	).Replace(jobManifest(job, 1, "[sleep, 10m]")))
	startJob(t, job, "{}")
	pod, _ = tenant{t, namespace}.waitForPod(job)
	kubectl(t, "delete", "cronjob", job, "-n", namespace)
	kubectl(t, "delete", "jobs", "-l", "slimfaas.io/job="+job, "-n", namespace)
	return pod
}
