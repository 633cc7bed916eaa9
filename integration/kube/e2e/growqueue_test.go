package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestQueueGrowsWhileNewPodsStartLate follows docs/operations/kubernetes-maintenance.md from three queue nodes to five.
// The new pods cannot be scheduled during the first minute of `queue add`.
func TestQueueGrowsWhileNewPodsStartLate(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if !isFullRun() {
		t.Skip("needs an installation of its own: make e2e-kube-full has it")
	}
	const systemNamespace, podDelay = "slimfaas-system", time.Minute
	p := openKubernetesPage(t)
	uninstallOverlay(t, demoOverlayDir)
	t.Cleanup(func() {
		uninstallOverlay(t, filepath.Join(p.dir, "my-overlay"))
		kubectl(t, "delete", "namespace", "shop", "--ignore-not-found")
	})
	// The test cluster has a single Kubernetes node, and the test is an external caller.
	p.addToOverlay(t, `patches:
  - {target: {kind: StatefulSet}, patch: '[{"op": "remove", "path": "/spec/template/spec/affinity"}]'}
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: Data__DefaultVisibility, value: Public}}
`)
	p.runCommand(t, "kubectl apply -k my-overlay")
	waitForInstallation(t, systemNamespace, 3)
	p.runCommand(t, "kubectl create namespace shop")
	p.runCommand(t, "kubectl label namespace shop slimfaas.io/functions=true")
	p.runBlock(t, "create deployment hello")

	edge := "http://" + kubectl(t, "get", "service", "slimfaas", "-n", systemNamespace, "-o",
		"jsonpath={.spec.clusterIP}") + ":5000"
	for description, call := range map[string]func() error{
		"sync calls":    func() error { return getURL(edge + "/function/hello.shop/hello/x") },
		"async calls":   func() error { return postWithKey(edge+"/async-function/hello.shop/hello/x", "") },
		"ordered calls": func() error { return postWithKey(edge+"/async-function/hello.shop/hello/x", "SlimFaas-Ordering-Key") },
		"keyed writes":  func() error { return postWithKey(edge+"/data/sets/value", "Idempotency-Key") },
	} {
		eventually(t, time.Minute, "the first of the "+description, call)
		tick := time.Tick(200 * time.Millisecond)
		newCallerPool(t, description+" while the queue grows", func(int) error {
			<-tick
			return call()
		}).resize(1)
	}

	node := kubectl(t, "get", "pod", "slimfaas-queue-0", "-n", systemNamespace, "-o", "jsonpath={.spec.nodeName}")
	kubectl(t, "cordon", node)
	t.Cleanup(func() { kubectl(t, "uncordon", node) })
	p.addToOverlay(t, p.findBlock(t, "components/five-queue-nodes"))
	p.runCommand(t, "kubectl apply -k my-overlay")
	phases := make(chan string, 1)
	uncordon := time.AfterFunc(podDelay, func() {
		out, _ := tryKubectl(t.Context(), "", "get", "pod", "slimfaas-queue-3", "slimfaas-queue-4", "-n", systemNamespace,
			"-o", "jsonpath={.items[*].status.phase}")
		phases <- strings.TrimSpace(out)
		_, _ = tryKubectl(t.Context(), "", "uncordon", node) // after a failure, `queue add` times out
	})
	defer uncordon.Stop()
	p.runBlock(t, "/queue add")
	if got, want := <-phases, "Pending Pending"; got != want {
		t.Errorf("phases of the new pods after %v = %q, want %q", podDelay, got, want)
	}
	waitForInstallation(t, systemNamespace, 5)

	const statusCommand = "kubectl -n slimfaas-system exec slimfaas-queue-0 -- /queue status"
	p.waitForOutput(t, statusCommand, "slimfaas-queue-4")
	if out := p.runCommand(t, statusCommand); strings.Count(out, " voter ") != 4 {
		t.Errorf("queue status printed %s, want four voters beside the leader", out)
	}
}

// postWithKey sends a new key in the named header, if any, and returns an error unless the request succeeds.
func postWithKey(url, keyHeader string) error {
	request, err := http.NewRequest(http.MethodPost, url, strings.NewReader("x"))
	if err != nil {
		return err
	}
	if keyHeader != "" {
		request.Header.Set(keyHeader, rand.Text())
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}
