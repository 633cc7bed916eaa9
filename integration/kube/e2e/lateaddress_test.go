package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// stuckPod is scheduled, and never gets an address.
const stuckPod = `apiVersion: v1
kind: Pod
metadata: {name: stuck}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "slimfaas/pause:1", volumeMounts: [{name: key, mountPath: /key}]}]
  volumes: [{name: key, secret: {secretName: missing}}]
`

// callingPod returns a pod that keeps calling the function api by its short name. It has no address in its status until
// its hook has ended.
func callingPod(name string, hookSeconds int) string {
	container := strings.NewReplacer(
		chartNamespace, "slimfaas-system",
		"{name: main,", fmt.Sprintf("{name: main, lifecycle: {postStart: {sleep: {seconds: %d}}},", hookSeconds),
	).Replace(originContainer(`[repeat, ":function:api:hello:"]`))
	return fmt.Sprintf("---\napiVersion: v1\nkind: Pod\nmetadata: {name: %s}\nspec: {containers: [%s]}\n", name, container)
}

// getFrom sends a request on a new connection from a source address, and returns the status and the body.
func getFrom(t *testing.T, source, url string, header http.Header) string {
	t.Helper()
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		return err.Error()
	}
	request.Header = header
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(body), " ", err)
}

// awaitSentCalls waits until a callingPod has had responses from the function, and returns its log.
func awaitSentCalls(t *testing.T, namespace, pod string) (log string) {
	t.Helper()
	eventually(t, 2*time.Minute, pod+" is served", func() (err error) {
		if log, err = tryKubectl(t.Context(), "", "logs", "-n", namespace, pod); err == nil && strings.Count(log, "sent ") < 3 {
			err = fmt.Errorf("%w: %s", errNotYet, log)
		}
		return err
	})
	return log
}

// testLateAddress checks that a preview's pod without an address does not reach production, while unassigned callers
// do.
func testLateAddress(t *testing.T) {
	// These are machines beside the cluster. Their addresses vanish with the cluster's bridge.
	const earlier, proxy, unknown = "192.168.77.1", "192.168.77.2", "192.168.77.3"
	for _, address := range []string{earlier, proxy, unknown} {
		if out, err := exec.CommandContext(t.Context(), "ip", "address", "replace", address, "dev", "kube0").CombinedOutput(); err != nil {
			t.Fatalf("adding %s: %v: %s", address, err, out)
		}
	}
	edge := "http://" + kubectl(t, "get", "pods", "-n", "slimfaas-system", "-l", "app.kubernetes.io/component=edge",
		"-o", "jsonpath={.items[0].status.podIP}") + ":5000"
	getFrom(t, earlier, edge+"/function/api.production/hello/x", nil)
	applyJobsIn(t, "pr-9", namespaceManifest("pr-9", `SlimFaas/Preview: "true", SlimFaas/ReplicasMin: "1"`)+previewApp)
	t.Cleanup(func() { kubectl(t, "delete", "namespace", "pr-9", "partner", "--ignore-not-found") })
	awaitPreviewResponse(t, "GET /function/api.pr-9/", "", 200, "Hello")

	applyJobsIn(t, "pr-9", stuckPod+callingPod("seed", 20))
	kubectl(t, "wait", "-n", "pr-9", "--for=condition=PodScheduled", "pod/stuck")
	applyJobsIn(t, "partner", namespaceManifest("partner", "")+callingPod("tool", 0))
	var callers sync.WaitGroup
	for _, c := range []struct {
		name, source, url string
		header            http.Header
		want              string
	}{
		{"the node", "10.244.0.1", "http://10.244.0.1:30087/function/api/hello/x", nil, "200 Hello"},
		{"an earlier caller", earlier, edge + "/function/api/hello/x", nil, "200 Hello"},
		{"a proxy", proxy, edge + "/function/api/hello/x", http.Header{"X-Forwarded-For": {"192.0.2.1"}}, "200 Hello"},
		{"a full name", unknown, edge + "/function/api.production/hello/x", nil, "200 Hello"},
		{"an unknown caller", unknown, edge + "/function/api/hello/x", nil, "urn:slimfaas:unknown-caller"},
	} {
		callers.Go(func() {
			for range 5 {
				if got := getFrom(t, c.source, c.url, c.header); !strings.Contains(got, c.want) {
					t.Errorf("the response to %s = %s, want %q in it", c.name, got, c.want)
				}
			}
		})
	}
	callers.Wait()
	if log := awaitSentCalls(t, "partner", "tool"); strings.Contains(log, "failed") {
		t.Errorf("a pod outside all environments has printed %q, want no failure", log)
	}
	firstCall, _, _ := strings.Cut(awaitSentCalls(t, "pr-9", "seed"), "\n")
	if want := "api.pr-9 or api.production"; !strings.Contains(firstCall, "503") || !strings.Contains(firstCall, want) {
		t.Errorf("the first call of the late pod = %q, want 503 with %q", firstCall, want)
	}
}
