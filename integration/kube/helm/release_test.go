package helm

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"helm.sh/helm/v3/pkg/chart/loader"
)

// TestReleaseStartsOnCluster installs a release from its single manifest and from its chart. Images are
// pulled from the registry that those name.
func TestReleaseStartsOnCluster(t *testing.T) {
	dist := os.Getenv("SLIMFAAS_DIST")
	if os.Getenv("KUBECONFIG_E2E") == "" || dist == "" {
		t.Skip("`make e2e-release` makes a release and starts a cluster first")
	}
	charts, err := filepath.Glob(filepath.Join(dist, "slimfaas-*.tgz"))
	if err != nil || len(charts) != 1 {
		t.Fatalf("the charts of the release are %q, %v", charts, err)
	}
	released, err := loader.Load(charts[0])
	if err != nil {
		t.Fatal(err)
	}
	kubectl := func(input string, args ...string) string {
		t.Helper()
		out, err := run(context.WithoutCancel(t.Context()), input, "kubectl", args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for _, method := range []struct {
		name, namespace string
		install         func(namespace string)
	}{
		{"file", "slimfaas-demo", func(string) {
			kubectl("", "apply", "-f", filepath.Join(dist, "slimfaas-kubernetes.yaml"))
		}},
		{"chart", "slimfaas-chart", func(namespace string) {
			kubectl("", "create", "namespace", namespace)
			kubectl(renderChart(t, released, namespace, nil), "apply", "-n", namespace, "-f", "-")
		}},
	} {
		t.Run(method.name, func(t *testing.T) {
			began := time.Now()
			method.install(method.namespace)
			t.Cleanup(func() { kubectl("", "delete", "namespace", method.namespace, "--wait=false") })
			image := released.Values["registry"].(string) + "/demo-function:" + released.Metadata.AppVersion
			function := strings.Replace(sleepingFunction, "slimfaas/demo-function:dev", image, 1)
			kubectl(function, "apply", "-n", method.namespace, "-f", "-")
			kubectl("", "rollout", "status", "deployment/slimfaas-edge", "-n", method.namespace, "--timeout=3m")
			client := &http.Client{Timeout: 30 * time.Second}
			defer client.CloseIdleConnections()
			err := poll(time.Minute, 100*time.Millisecond, func() error {
				service := kubectl("", "get", "service", "slimfaas", "-n", method.namespace, "-o", "jsonpath={.spec.clusterIP}")
				return callHello(client, "http://"+service+":5000/function/hello/hello/x")
			})
			if err != nil {
				t.Fatalf("%v\n%s", err, kubectl("", "get", "pods,jobs,events", "-n", method.namespace, "-o", "wide"))
			}
			t.Logf("figure from apply to the first answer: %s", time.Since(began).Round(100*time.Millisecond))
		})
	}
}
