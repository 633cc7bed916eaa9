package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// chartNamespace has the installation that the tests of environments make with the chart.
const chartNamespace = "environments-system"

// helmInstall installs or upgrades a release that watches all namespaces, and points publicURL at it.
func helmInstall(t *testing.T, chart string, values ...string) {
	t.Helper()
	args := []string{
		"upgrade", "--install", "slimfaas", chart, "-n", chartNamespace, "--create-namespace", "--wait", "--timeout=5m",
		"--kubeconfig", os.Getenv("KUBECONFIG_E2E"), "--set=watchNamespaces={*},jobs=true,nodePort=30089",
	}
	for _, value := range values {
		args = append(args, "--set="+value)
	}
	if out, err := exec.CommandContext(t.Context(), "helm", args...).CombinedOutput(); err != nil {
		t.Fatalf("helm %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	t.Setenv("SLIMFAAS_URL_E2E", "http://10.244.0.1:30089")
}

// prepareEnvironments skips a test that cannot run, and arranges for the removal of its installation and namespaces.
func prepareEnvironments(t *testing.T, namespaces ...string) {
	t.Helper()
	skipIfShort(t)
	requireCluster(t)
	if _, err := exec.LookPath("helm"); err != nil || os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs helm, and a second NodePort of the local cluster")
	}
	// An installation that watches all namespaces would scale the functions of the other tests too.
	remove := slices.Concat([]string{"delete", "namespace", "--ignore-not-found", chartNamespace}, namespaces)
	kubectl(t, append(remove, namespace)...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(kubectl(t, "get", "pods", "-A"),
				kubectl(t, "logs", "-n", chartNamespace, "-l", "app.kubernetes.io/part-of=slimfaas", "--prefix", "--tail=8"))
		}
		_ = exec.CommandContext(context.WithoutCancel(t.Context()), "helm", "uninstall", "slimfaas", "-n", chartNamespace,
			"--no-hooks", "--kubeconfig", os.Getenv("KUBECONFIG_E2E")).Run() // it may not be installed
		kubectl(t, "delete", "pods", "--all", "--now", "-n", chartNamespace)
		kubectl(t, append(remove, "--wait=false")...)
	})
}

// originContainer returns a container that runs the program origin.
func originContainer(args string) string {
	return `{name: main, image: "slimfaas/origin:dev", command: [/origin], args: ` + args +
		`, ports: [{containerPort: 8080}], resources: {requests: {cpu: 1m, memory: 8Mi}}, env: [` +
		`{name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, ` +
		`{name: SLIMFAAS_URL, value: "http://slimfaas.` + chartNamespace + `:5000"}]}`
}

// originDeployment returns a Deployment with one pod. It is a function if it has annotations.
func originDeployment(name, annotations, container string) string {
	if annotations != "" {
		annotations = `SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1", ` + annotations
	}
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, annotations: {%[2]s}}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s, part: origin}}
    spec: {terminationGracePeriodSeconds: 1, containers: [%[3]s]}
`, name, annotations, container)
}

// originJob returns an ordinary Job that sends one request of each kind as soon as it starts.
func originJob(name, kinds string) string {
	return fmt.Sprintf(`---
apiVersion: batch/v1
kind: Job
metadata: {name: %s}
spec:
  template:
    metadata: {labels: {part: origin}}
    spec: {restartPolicy: Never, containers: [%s]}
`, name, originContainer("[send, "+kinds+"]"))
}

func deployIn(t *testing.T, name, manifests string) {
	t.Helper()
	applyJobsIn(t, name, "apiVersion: v1\nkind: Namespace\nmetadata: {name: "+name+"}\n"+manifests)
	kubectl(t, "wait", "-n", name, "--for=condition=Available", "deployments", "--all", "--timeout=180s")
}

// requestLog is what the pods of one namespace have printed.
type requestLog struct {
	sent, failed []string
	got          map[string]int
}

var requestLinePattern = regexp.MustCompile(`(?m)^(sent|got|failed|async call of) "?/?([a-z0-9-]+_[^ "\n]+[A-Z0-9])(.*)$`)

func readRequestLog(t *testing.T, namespace string) requestLog {
	t.Helper()
	l := requestLog{got: map[string]int{}}
	text := kubectl(t, "logs", "-n", namespace, "-l", "part=origin", "--tail=-1", "--ignore-errors")
	for _, match := range requestLinePattern.FindAllStringSubmatch(text, -1) {
		switch match[1] {
		case "sent":
			l.sent = append(l.sent, match[2])
		case "failed":
			l.failed = append(l.failed, match[2]+match[3])
		default:
			l.got[match[2]]++
		}
	}
	return l
}

// awaitReceived waits until a namespace has received the requests, and returns its log.
func awaitReceived(t *testing.T, namespace string, ids []string) (l requestLog) {
	t.Helper()
	eventually(t, time.Minute, namespace+" has received its requests", func() error {
		l = readRequestLog(t, namespace)
		if missing := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return l.got[id] > 0 }); len(missing) > 0 {
			return fmt.Errorf("%d of %d are missing, such as %s", len(missing), len(ids), missing[0])
		}
		return nil
	})
	return l
}

// postFromOutside posts to a route that ends in a slash, and returns the request's ID.
func postFromOutside(origin, route string) (id string, err error) {
	id = origin + "_outside_" + rand.Text()
	status, body, _, err := sendRequest(http.MethodPost, route+id, nil, "")
	if err == nil && status >= http.StatusMultipleChoices {
		err = fmt.Errorf("POST %s = %d %s", route, status, body)
	}
	return id, err
}

// sendFromOutside posts to the routes again and again. stop returns the IDs, which name origin. No request may fail.
func sendFromOutside(t *testing.T, origin string, routes ...string) (stop func() []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	var ids []string
	sender.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			for _, route := range routes {
				if id, err := postFromOutside(origin, route); err != nil {
					t.Error(err)
				} else {
					ids = append(ids, id)
				}
			}
		}
	})
	stop = func() []string {
		cancel()
		sender.Wait()
		return ids
	}
	t.Cleanup(func() { stop() })
	return stop
}

// edgeCommand runs a command in an edge of the chart's installation, and returns its output whatever its exit status.
func edgeCommand(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryKubectl(t.Context(), "",
		append([]string{"exec", "-n", chartNamespace, "deployment/slimfaas-edge", "--", "/edge"}, args...)...)
	return fmt.Sprint(out, err)
}

func awaitEdgeOutput(t *testing.T, wantText string, args ...string) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("%v prints %s", args, wantText), func() error {
		if out := edgeCommand(t, args...); !strings.Contains(out, wantText) {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
}
