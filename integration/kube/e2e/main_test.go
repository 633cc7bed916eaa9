// Package e2e tests SlimFaas on a real Kubernetes cluster. `make e2e-kube` starts a local one; set
// KUBECONFIG_E2E to use an external cluster instead. Log lines that start with "figure" report measurements.
package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

const (
	namespace      = "slimfaas-demo"
	demoOverlayDir = "../../../deploy/kubernetes/overlays/demo"
)

// publicURL returns the edge's public URL: $SLIMFAAS_URL_E2E if it is set, or else the demo overlay's
// NodePort.
func publicURL() string {
	if url := os.Getenv("SLIMFAAS_URL_E2E"); url != "" {
		return url
	}
	return "http://10.244.0.1:30021"
}

var client = &http.Client{Timeout: 60 * time.Second}

func requireCluster(t *testing.T) {
	t.Helper()
	if os.Getenv("KUBECONFIG_E2E") == "" {
		t.Skip("needs a real cluster: make e2e-kube starts one, KUBECONFIG_E2E names another")
	}
}

func tryKubectl(ctx context.Context, stdin string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, "kubectl",
		append([]string{"--kubeconfig", os.Getenv("KUBECONFIG_E2E")}, args...)...)
	command.Stdin = strings.NewReader(stdin)
	var out, stderr bytes.Buffer
	command.Stdout = &out
	command.Stderr = &stderr
	if err := command.Run(); err != nil {
		return out.String(), fmt.Errorf("kubectl %s: %w: %s", strings.Join(args, " "), err, stderr.String())
	}
	return out.String(), nil
}

func kubectl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryKubectl(context.WithoutCancel(t.Context()), "", args...) // must also work during cleanup
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func applyManifest(t *testing.T, manifest string) {
	t.Helper()
	if _, err := tryKubectl(t.Context(), manifest, "apply", "-n", namespace, "-f", "-"); err != nil {
		t.Fatal(err)
	}
}

// enforcesLimits, checkDuration and timeoutFor match EnforcesLimits, CheckDuration and Timeout in testkit, on which
// this module does not depend.
func enforcesLimits() bool { return isFullRun() || os.Getenv("SLIMFAAS_LIMITS") != "" }

// skipIfShort leaves a test out of `.ci/run slow`.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}

func checkDuration(t *testing.T, label string, measured, limit time.Duration) {
	t.Helper()
	t.Logf("figure %s %v (want ≤ %v)", label, measured.Round(time.Millisecond), limit)
	if enforcesLimits() && measured > limit {
		t.Errorf("%s %v, want ≤ %v", label, measured.Round(time.Millisecond), limit)
	}
}

func timeoutFor(limit time.Duration) time.Duration {
	if enforcesLimits() {
		return limit
	}
	return limit + time.Minute
}

// eventually polls check until it succeeds and returns how long that took. After timeoutFor(limit) it fails the test
// with diagnostics.
func eventually(t *testing.T, limit time.Duration, description string, check func() error) time.Duration {
	t.Helper()
	timeout := timeoutFor(limit)
	startedAt := time.Now()
	var err error
	if !cluster.Poll(timeout, func() bool {
		err = check()
		return err == nil
	}) {
		dumpDiagnostics(t)
		t.Fatalf("timed out after %v waiting until %s: %v", timeout, description, err)
	}
	return time.Since(startedAt)
}

// dumpDiagnostics logs the workloads, events and recent logs of the installation.
func dumpDiagnostics(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 30*time.Second)
	defer cancel()
	for _, args := range [][]string{
		{"get", "pods,deployments,statefulsets,jobs,lease", "-n", namespace, "-o", "wide"},
		{"get", "events", "-n", namespace, "--sort-by=.lastTimestamp"},
		{"logs", "-n", namespace, "-l", "app.kubernetes.io/component=scaler", "--tail=40", "--prefix"},
		{"logs", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "--tail=40", "--prefix"},
		{"logs", "-n", namespace, "-l", "app.kubernetes.io/component=queue", "--tail=20", "--prefix"},
		{"logs", "-n", namespace, "-l", "app.kubernetes.io/component=certs", "--tail=20", "--prefix"},
	} {
		out, err := tryKubectl(ctx, "", args...)
		t.Logf("kubectl %s: %v\n%s", strings.Join(args, " "), err, out[max(len(out)-6000, 0):])
	}
}

func sendRequest(method, path string, header http.Header, body string) (int, string, http.Header, error) {
	request, err := http.NewRequest(method, publicURL()+path, strings.NewReader(body))
	if err != nil {
		return 0, "", nil, err
	}
	for key, values := range header {
		request.Header[key] = values
	}
	resp, err := client.Do(request)
	if err != nil {
		return 0, "", nil, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw), resp.Header, err
}

// getExpecting200 sends a GET request for path to the edge, and returns an error unless the status is 200.
func getExpecting200(path string) error {
	status, body, _, err := sendRequest(http.MethodGet, path, nil, "")
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("GET %s: %d %s", path, status, body)
	}
	return err
}

// replicaCounts returns a workload's spec.replicas and the number of its pods.
func replicaCounts(t *testing.T, kind, name string) (desiredReplicas, pods int) {
	t.Helper()
	var workload struct{ Spec struct{ Replicas int } }
	if err := json.Unmarshal([]byte(kubectl(t, "get", kind, name, "-n", namespace, "-o", "json")), &workload); err != nil {
		t.Fatal(err)
	}
	return workload.Spec.Replicas,
		len(strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app="+name, "-o", "name")))
}

var errNotYet = errors.New("not yet")
