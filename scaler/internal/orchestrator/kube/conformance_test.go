package kube

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

// namespaceManifest defines a test namespace with a pod that stands in for an edge. Its format argument is the
// namespace's name.
const namespaceManifest = `
apiVersion: v1
kind: Namespace
metadata: {name: %[1]s}
---
apiVersion: v1
kind: Pod
metadata: {name: edge-0, namespace: %[1]s, labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: edge, image: "slimfaas/demo-function:dev", imagePullPolicy: IfNotPresent}]
`

// deploymentManifest defines a sleeping function. It takes the namespace, name, ReplicasAtStart and readiness
// gates.
const deploymentManifest = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[2]s, namespace: %[1]s}
spec:
  replicas: 0
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {app: %[2]s}, annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "0", SlimFaas/ReplicasAtStart: "%[3]d"}}
    spec:
      terminationGracePeriodSeconds: 1
      readinessGates: [%[4]s]
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          imagePullPolicy: IfNotPresent
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1}
`

// readinessGate is a pod condition that keeps pods unready until the test sets it.
const readinessGate = "slimfaas.dev/admitted"

// createTestNamespace creates a namespace on the cluster of KUBECONFIG_E2E, with three sleeping functions:
// "single" wakes with one replica, "pair" with two, and "held" with two that stay unready until readinessGate
// is set. It skips the test if that variable is not set.
func createTestNamespace(t *testing.T) (namespace string, config *clientcmdapi.Config) {
	t.Helper()
	kubeconfig := os.Getenv("KUBECONFIG_E2E")
	if kubeconfig == "" {
		t.Skip("needs a real cluster: make e2e-kube starts one, KUBECONFIG_E2E names another")
	}
	namespace = "e2e-" + strings.ToLower(rand.Text()[:8])
	kubectl(t, fmt.Sprintf(namespaceManifest, namespace)+fmt.Sprintf(deploymentManifest, namespace, "single", 1,
		"")+fmt.Sprintf(deploymentManifest, namespace, "pair", 2, "")+
		fmt.Sprintf(deploymentManifest, namespace, "held", 2, "{conditionType: "+readinessGate+"}"), "apply", "-f", "-")
	t.Cleanup(func() {
		out, err := exec.Command("kubectl", "--kubeconfig", kubeconfig, "delete", "namespace", namespace,
			"--wait=false").CombinedOutput()
		if err != nil {
			t.Errorf("remove the namespace: %v: %s", err, out)
		}
	})
	config, err := clientcmd.LoadFromFile(kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	return namespace, config
}

// newClusterFixture returns a test namespace, and a driver that reaches the API server through a relay.
func newClusterFixture(t *testing.T) (fixture orchestratortest.Fixture, namespace string) {
	t.Helper()
	namespace, config := createTestNamespace(t)
	for _, c := range config.Clusters {
		server, err := url.Parse(c.Server)
		if err != nil {
			t.Fatal(err)
		}
		relay := orchestratortest.NewRelay(t, "tcp", server.Host)
		c.Server, c.TLSServerName = "https://"+relay.Address, server.Hostname()
		fixture.InterruptWatch = func() { relay.Cut(1500 * time.Millisecond) }
	}
	relayKubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*config, relayKubeconfig); err != nil {
		t.Fatal(err)
	}
	driver, err := New(Options{Kubeconfig: relayKubeconfig, OwnNamespace: namespace})
	if err != nil {
		t.Fatal(err)
	}
	fixture.Orchestrator = driver
	fixture.OneReplicaFunction = "single"
	fixture.TwoReplicaFunction = "pair"
	fixture.LiveComponentName = "edge-0"
	fixture.VictimsAreHints = true
	fixture.GatedFunction, fixture.OpenReadinessGate = "held", func(t *testing.T) {
		pods := strings.Fields(kubectl(t, "", "-n", namespace, "get", "pods", "-l", "app=held", "-o", "name"))
		for _, pod := range pods {
			kubectl(t, "", "-n", namespace, "patch", pod, "--subresource=status", "-p",
				`{"status":{"conditions":[{"type":"`+readinessGate+`","status":"True"}]}}`)
		}
	}
	return fixture, namespace
}

func kubectl(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), "kubectl",
		append([]string{"--kubeconfig", os.Getenv("KUBECONFIG_E2E")}, args...)...)
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("kubectl %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func TestConformance(t *testing.T) {
	orchestratortest.Run(t, func(t *testing.T) orchestratortest.Fixture {
		fixture, namespace := newClusterFixture(t)
		fixture.SharedFilesFunction = "writer"
		kubectl(t, strings.NewReplacer(
			"terminationGracePeriodSeconds: 1", "volumes: [{name: data, hostPath: {path: /tmp}}]",
			"          ports:", `          volumeMounts: [{name: data, mountPath: /data}]
          lifecycle: {preStop: {sleep: {seconds: 2}}}
          ports:`,
		).Replace(fmt.Sprintf(deploymentManifest, namespace, "writer", 1, "")), "apply", "-f", "-")
		return fixture
	})
}

func TestConformanceOfCauses(t *testing.T) {
	fixture, namespace := newClusterFixture(t)
	const indent = "\n          "
	add := func(lines ...string) [2]string {
		return [2]string{"ports:", strings.Join(lines, indent) + indent + "ports:"}
	}
	var manifests strings.Builder
	for name, change := range map[string][2]string{
		"exits":           add("command: [/demo-function, fail, broken]"),
		"missing-image":   {"demo-function:dev", "demo-function:missing"},
		"missing-command": add("command: [/missing]"),
		"out-of-memory":   add(`env: [{name: HOLD_MB, value: "200"}]`, "resources: {limits: {memory: 32Mi}}"),
		"wrong-port":      {"httpGet: {path: /health, port: 8080}", "tcpSocket: {port: 9}"},
		"unhealthy":       {"/health", "/crash-reports/health"},
	} {
		manifest := fmt.Sprintf(deploymentManifest, namespace, name, 1, "")
		manifests.WriteString(strings.Replace(manifest, change[0], change[1], 1))
	}
	kubectl(t, manifests.String(), "apply", "-f", "-")
	orchestratortest.RunCauseSuite(t, fixture.Orchestrator)
}

// cronJobManifest defines a job. It takes the namespace, the name and the demo function's arguments.
const cronJobManifest = `---
apiVersion: batch/v1
kind: CronJob
metadata: {name: %[2]s, namespace: %[1]s, annotations: {SlimFaas/Job: "true"}}
spec:
  suspend: true
  schedule: "0 0 * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 1
          containers: [{name: main, image: "slimfaas/demo-function:dev", command: [/demo-function, %[3]s]}]
`

func TestConformanceOfJobs(t *testing.T) {
	namespace, config := createTestNamespace(t)
	kubectl(t, fmt.Sprintf(cronJobManifest, namespace, "echoes", "echo")+fmt.Sprintf(cronJobManifest, namespace, "fails",
		"fail, no such book")+fmt.Sprintf(cronJobManifest, namespace, "endless", "sleep, 10m"), "apply", "-f", "-")
	file := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*config, file); err != nil {
		t.Fatal(err)
	}
	driver, err := New(Options{Kubeconfig: file, OwnNamespace: namespace})
	if err != nil {
		t.Fatal(err)
	}
	orchestratortest.RunJobSuite(t, orchestratortest.JobFixture{
		Runner:         driver,
		EchoJob:        "echoes",
		FailingJob:     "fails",
		LongRunningJob: "endless",
	})
}
