package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

// edgeExplainOutput runs `edge explain --json` in the proxy's pod. The output says why the function is in its
// current state, and which port it is called on.
func edgeExplainOutput(t *testing.T, function string) string {
	t.Helper()
	out, _ := tryKubectl(t.Context(), "", "exec", "-n", namespace, "deploy/slimfaas-edge", "--", "/edge", "explain",
		"--json", function)
	return out
}

// portlessManifest returns a Deployment that listens on port 8080 without declaring it.
func portlessManifest(name string) string {
	return strings.NewReplacer(
		"ports: [{containerPort: 8080}]", "env: []",
		"readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 10}", "",
	).Replace(functionManifest("Deployment", name, "ReplicasMin", "1"))
}

// TestServiceTargetPortIsUsed checks that a workload reachable through its Service is also reachable through
// SlimFaas, whatever ports its containers declare.
func TestServiceTargetPortIsUsed(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	const serviceTemplate = `---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {selector: {app: %[1]s}, ports: [{name: metrics, port: 9090, targetPort: 9}, {name: web, port: 80, targetPort: 8080}]}
`
	// All three workloads listen on port 8080. "silent" declares no container port, "stale" declares the
	// wrong port 80, and "meshed" has a service mesh sidecar whose port is declared first.
	applyManifest(t, portlessManifest("silent")+fmt.Sprintf(serviceTemplate, "silent")+
		strings.Replace(portlessManifest("stale"), "env: []", "ports: [{containerPort: 80}]",
			1)+fmt.Sprintf(serviceTemplate, "stale")+
		strings.NewReplacer(
			"      containers:\n",
			"      containers:\n        - {name: proxy, image: \"slimfaas/pause:1\", ports: [{containerPort: 4143}]}\n",
			"[{containerPort: 8080}]", "[{name: web, containerPort: 8080}]",
		).Replace(functionManifest("Deployment", "meshed", "ReplicasMin", "1")))
	t.Cleanup(func() {
		kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/silent", "deployment/stale", "deployment/meshed",
			"service/silent", "service/stale")
	})
	for function, wantText := range map[string]string{
		"silent": "8080 (port web of Service silent)", "stale": "8080 (port web of Service stale)",
		"meshed": "8080 (port web of container demo)",
	} {
		eventually(t, 60*time.Second, function+" responds", func() error {
			return getExpecting200("/function/" + function + "/hello/x")
		})
		if out := edgeExplainOutput(t, function); !strings.Contains(out, wantText) {
			t.Errorf("%q is not in %s", wantText, out)
		}
	}
}

// TestSidecarPortSurvivesAScalerRestart checks that calls never bypass a login proxy. A scaler that starts gets the pod
// in a streaming list, and not as a change.
func TestSidecarPortSurvivesAScalerRestart(t *testing.T) {
	requireCluster(t)
	ensureInstalled(t)
	const streamingList = "/api/v1/namespaces?watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan" +
		"&allowWatchBookmarks=true&timeoutSeconds=2"
	if events := kubectl(t, "get", "--raw", streamingList); !strings.Contains(events, "k8s.io/initial-events-end") {
		t.Fatalf("a streaming list has no end, so the cluster does not serve them: %s", events)
	}
	const sidecar = `      initContainers:
        - {name: login, image: "slimfaas/pause:1", restartPolicy: Always, ports: [{name: login, containerPort: 4180}]}
      containers:
`
	applyManifest(t, strings.Replace(functionManifest("Deployment", "wiki", "ReplicasMin", "1"), "      containers:\n", sidecar, 1)+`---
apiVersion: v1
kind: Service
metadata: {name: wiki}
spec: {selector: {app: wiki}, ports: [{name: web, port: 80, targetPort: login}]}
`)
	t.Cleanup(func() { kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/wiki", "service/wiki") })
	awaitSidecarPort := func(when string) {
		eventually(t, time.Minute, "calls go to the sidecar "+when, func() error {
			if out := edgeExplainOutput(t, "wiki"); !strings.Contains(out, "4180 (port web of Service wiki)") {
				return fmt.Errorf("%w: %s", errNotYet, out)
			}
			return nil
		})
	}
	waitForRollout(t, "deployment/wiki")
	awaitSidecarPort("at first")
	kubectl(t, "delete", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=scaler")
	waitForRollout(t, "deployment/slimfaas-scaler")
	awaitSidecarPort("after the restart")
}

// TestInvalidWorkloadsDoNotAffectOthers checks that each invalid workload gets an actionable explanation
// while a valid one keeps working.
func TestInvalidWorkloadsDoNotAffectOthers(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	maxLengthName := "l" + strings.Repeat("o", 60) + "ng" // 63 characters
	duplicateNameManifest := functionManifest("Deployment", "twice") + functionManifest("StatefulSet", "twice")
	// "wrong" has a ReplicasMin that is not a number, "portless" declares no port, "unpulled" names an image
	// that is not in the registry, and "twice" is the name of both a Deployment and a StatefulSet.
	applyManifest(t, functionManifest("Deployment", "good", "ReplicasMin", "1")+
		functionManifest("Deployment", "wrong", "ReplicasMin", "many")+
		portlessManifest("portless")+
		strings.ReplaceAll(functionManifest("Deployment", "unpulled", "ReplicasMin", "1"), "slimfaas/demo-function:dev",
			"slimfaas/comes-later:1")+
		strings.Replace(functionManifest("Deployment", "sidecar", "ReplicasMin", "1"), "      containers:\n",
			"      containers:\n        - {name: side, image: \"slimfaas/pause:1\"}\n", 1)+
		functionManifest("Deployment", maxLengthName, "ReplicasMin", "1")+duplicateNameManifest)
	t.Cleanup(func() {
		kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/wrong", "deployment/portless",
			"deployment/unpulled", "deployment/"+maxLengthName, "deployment/twice", "statefulset/twice", "deployment/sidecar")
	})
	waitForReplicas(t, "good", 1)
	for function, wantText := range map[string]string{
		"wrong": "SlimFaas/ReplicasMin", "portless": "SlimFaas/Port", "unpulled": "Pull", "twice": "same name",
	} {
		eventually(t, 30*time.Second, function+" is explained", func() error {
			if out := edgeExplainOutput(t, function) + functionStatus(function); !strings.Contains(out, wantText) {
				return fmt.Errorf("%q is not in %s", wantText, out)
			}
			return nil
		})
	}
	for _, function := range []string{"sidecar", maxLengthName} {
		eventually(t, 60*time.Second, function+" responds", func() error {
			return getExpecting200("/function/" + function + "/hello/x")
		})
	}
	if dir := os.Getenv("E2E_CLUSTER_DIR"); dir != "" {
		t.Run("an image that comes later", func(t *testing.T) {
			if err := cluster.PushImage(t.Context(), "slimfaas/comes-later:1",
				filepath.Join("..", "..", "..", "bin", "demo-function")); err != nil {
				t.Fatal(err)
			}
			eventually(t, 120*time.Second, "unpulled responds", func() error {
				return getExpecting200("/function/unpulled/hello/x")
			})
		})
	}
	t.Run("deleted while a call waits", func(t *testing.T) {
		applyManifest(t,
			strings.ReplaceAll(functionManifest("Deployment", "doomed"), "slimfaas/demo-function:dev", "slimfaas/never:1"))
		eventually(t, 10*time.Second, "doomed is known", func() error { return getExpecting200("/status-function/doomed") })
		result := make(chan string, 1)
		go func() {
			status, body, _, err := sendRequest(http.MethodGet, "/function/doomed/hello/x", nil, "")
			result <- fmt.Sprintf("%d %s %v", status, body, err)
		}()
		eventually(t, 20*time.Second, "it is woken", func() error {
			if desiredReplicas, _ := replicaCounts(t, "deployment", "doomed"); desiredReplicas != 1 {
				return errNotYet
			}
			return nil
		})
		kubectl(t, "delete", "-n", namespace, "deployment/doomed")
		select {
		case got := <-result:
			t.Log(got)
			if !strings.HasPrefix(got, "404") && !strings.HasPrefix(got, "503") {
				t.Errorf("the waiting call got %s", got)
			}
		case <-time.After(60 * time.Second):
			t.Error("the waiting call got no response")
		}
	})
	t.Run("SlimFaas for .NET in the same namespace", func(t *testing.T) {
		applyManifest(t, strings.Replace(strings.ReplaceAll(functionManifest("StatefulSet", "slimfaas"),
			"slimfaas/demo-function:dev", "axaguildev/slimfaas:latest"), `SlimFaas/Function: "true"`, `x: "y"`, 1))
		eventually(t, 20*time.Second, "explain says why nothing is scaled", func() error {
			if out := edgeExplainOutput(t, "good"); !strings.Contains(out, "SlimFaas for .NET") {
				return fmt.Errorf("%w: %s", errNotYet, out)
			}
			return nil
		})
		kubectl(t, "delete", "-n", namespace, "statefulset/slimfaas")
		eventually(t, 20*time.Second, "all is as before", func() error {
			if out := edgeExplainOutput(t, "good"); strings.Contains(out, "SlimFaas for .NET") {
				return errNotYet
			}
			return nil
		})
	})
	if err := getExpecting200("/function/good/hello/x"); err != nil {
		t.Error(err)
	}
}

func functionStatus(function string) string {
	_, body, _, _ := sendRequest(http.MethodGet, "/status-function/"+function, nil, "")
	return body
}
