package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// testStoppingPodIsInternal checks that a pod can call a private function during its grace period, even after its
// Deployment has been deleted and the scalers have been replaced.
func testStoppingPodIsInternal(t *testing.T, edgeURL string) {
	a := tenant{t, tenantA}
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
	if status, body := a.curlFromPod("leaving", edgeURL+"/function/vault."+tenantA+"/echo"); status != "200" {
		t.Errorf("the stopping pod got %s %s", status, body)
	}

	kubectl(t, "delete", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=scaler")
	a.applyManifest(functionManifest("Deployment", "arriving"))
	eventually(t, 90*time.Second, "a new scaler leads", func() error {
		if status, _ := curl(t, nil, edgeURL+"/function/arriving."+tenantA+"/echo"); status != "200" {
			return fmt.Errorf("%w: %s", errNotYet, status)
		}
		return nil
	})
	if status, body := a.curlFromPod("leaving", edgeURL+"/function/vault."+tenantA+"/echo"); status != "200" {
		t.Errorf("under a new scaler, the stopping pod got %s %s", status, body)
	}
}
