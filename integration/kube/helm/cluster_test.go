package helm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	releaseName   = "slimfaas"
	helmNamespace = "slimfaas-helm"
)

// sleepingFunction is the manifest of a function with zero replicas.
const sleepingFunction = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  replicas: 0
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}, annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
`

// poll calls check every interval until it returns nil or timeout has passed, and returns the last result.
func poll(timeout, interval time.Duration, check func() error) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for deadline := time.Now().Add(timeout); ; <-ticker.C {
		if err := check(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func runCommand(ctx context.Context, stdin, program string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, program, args...)
	command.Env = append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"))
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// TestHelmInstallsUpgradesAndRollsBack runs the helm commands on a cluster and checks that a function
// responds after each.
func TestHelmInstallsUpgradesAndRollsBack(t *testing.T) {
	program := os.Getenv("HELM")
	if os.Getenv("KUBECONFIG_E2E") == "" || program == "" {
		// helm alone takes five minutes to build
		t.Skip("needs a cluster (KUBECONFIG_E2E) and helm (HELM): make e2e-kube-full has both")
	}
	chart, err := filepath.Abs("../../../deploy/helm/slimfaas")
	if err != nil {
		t.Fatal(err)
	}
	mustRun := func(name string, args ...string) string {
		t.Helper()
		startedAt := time.Now()
		out, err := runCommand(context.WithoutCancel(t.Context()), sleepingFunction, name, args...)
		if err != nil {
			pods, _ := runCommand(context.WithoutCancel(t.Context()), "", "kubectl", "get", "pods,jobs,events", "-n",
				helmNamespace,
				"-o", "wide")
			t.Fatalf("command failed: %v\npods, jobs and events:\n%s", err, pods)
		}
		if name == program {
			t.Logf("figure helm %s: %v", args[0], time.Since(startedAt).Round(100*time.Millisecond))
		}
		return out
	}
	t.Cleanup(func() { mustRun("kubectl", "delete", "namespace", helmNamespace, "--wait=false", "--ignore-not-found") })
	checkServing := func(image string) {
		t.Helper()
		if got := mustRun("kubectl", "get", "pods", "-n", helmNamespace, "-l", "app.kubernetes.io/component=edge", "-o",
			"jsonpath={.items[*].spec.containers[0].image}"); !strings.Contains(got, image) {
			t.Errorf("the edges run %s, want %s", got, image)
		}
		client := &http.Client{Timeout: 30 * time.Second}
		defer client.CloseIdleConnections()
		err := poll(30*time.Second, 100*time.Millisecond, func() error {
			ip, _, _ := strings.Cut(mustRun("kubectl", "get", "pods", "-n", helmNamespace, "-l",
				"app.kubernetes.io/component=edge", "--field-selector=status.phase=Running", "-o",
				"go-template={{range .items}}{{if not .metadata.deletionTimestamp}}{{.status.podIP}} {{end}}{{end}}"), " ")
			return callHello(client, "http://"+ip+":5000/function/hello/hello/x")
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	mustRun(program, "install", releaseName, chart, "-n", helmNamespace, "--create-namespace", "--set",
		"tag=dev", "--wait",
		"--timeout", "2m")
	mustRun("kubectl", "apply", "-n", helmNamespace, "-f", "-")
	checkServing("slimfaas/edge:dev")
	mustRun(program, "upgrade", releaseName, chart, "-n", helmNamespace, "--set", "tag=next", "--wait", "--timeout", "3m")
	checkServing("slimfaas/edge:next")
	mustRun(program, "rollback", releaseName, "1", "-n", helmNamespace, "--wait", "--timeout", "3m")
	checkServing("slimfaas/edge:dev")
	mustRun(program, "uninstall", releaseName, "-n", helmNamespace, "--wait", "--timeout", "2m")
	if remaining := mustRun("kubectl", "get", "deployments,statefulsets", "-n", helmNamespace, "-l",
		"app.kubernetes.io/part-of=slimfaas", "-o", "name"); strings.TrimSpace(remaining) != "" {
		t.Errorf("uninstalled, yet there is %s", remaining)
	}
	if remaining := mustRun("kubectl", "get", "deployment", "hello", "-n", helmNamespace, "-o", "name"); remaining == "" {
		t.Error("uninstalling SlimFaas removed the function")
	}
}

var errUnexpectedResponse = errors.New("unexpected response")

func callHello(client *http.Client, url string) error {
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), "Hello")) {
		err = fmt.Errorf("%w: %s %s", errUnexpectedResponse, resp.Status, body)
	}
	return err
}
