package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFailedRestartKeepsOldPod breaks the ConfigMap from which new pods take their port.
func TestFailedRestartKeepsOldPod(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	setPort := func(port string) {
		applyManifest(t, fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: frail}\ndata: {PORT: %q}\n", port))
	}
	setPort("8080")
	applyManifest(t, strings.NewReplacer("periodSeconds: 10", "periodSeconds: 1", "replicas: 0", "replicas: 2").
		Replace(functionManifest("Deployment", "frail", "ReplicasMin", "2"))+
		"          envFrom: [{configMapRef: {name: frail}}]\n")
	t.Cleanup(func() { kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/frail", "configmap/frail") })
	waitForRollout(t, "deployment/frail")
	eventually(t, time.Minute, "it responds", func() error { return getExpecting200("/function/frail/") })

	setPort("invalid")
	restart := []string{"exec", "-n", namespace, "deploy/slimfaas-edge", "--", "/edge", "restart", "frail"}
	_, err := tryKubectl(t.Context(), "", restart...)
	t.Log(err)
	if err == nil || !strings.Contains(err.Error(), "still served by 1 old replica") {
		t.Error("want a failed restart that keeps an old pod")
	}
	if err := getExpecting200("/function/frail/"); err != nil {
		t.Error(err)
	}
	setPort("8080")
	kubectl(t, restart...)
}
