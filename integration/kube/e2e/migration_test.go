package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

const (
	migrationPagePath = "docs/operations/migrate-from-dotnet.md"
	dotnetStandInDir  = "testdata/dotnet"
)

// TestMigrationGuideCommands replaces a stand-in for SlimFaas for .NET and brings it back, while its functions stay
// deployed and callers use its Ingress.
func TestMigrationGuideCommands(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if !isFullRun() {
		t.Skip("installs again and again: make e2e-kube-full has it")
	}
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs the registry of the local cluster")
	}
	p := openDocPage(t, migrationPagePath, "", "")
	ingress := installDotNetStandIn(t, p)
	entrances := map[string]entrance{"the Ingress": ingress}
	for _, service := range []string{"slimfaas-http", "slimfaas-private"} {
		ip := kubectl(t, "get", "service", service, "-n", namespace, "-o", "jsonpath={.spec.clusterIP}")
		entrances[service] = entrance{"http://" + ip + ":5000", client}
	}
	awaitBackend(t, entrances, false)
	listOldVolumes := func() string {
		return kubectl(t, "get", "pvc", "-n", namespace, "-l", "app=slimfaas", "-o", "jsonpath={.items[*].metadata.uid}")
	}
	oldVolumes := listOldVolumes()

	p.saveBlockAsFile(t, "my-overlay/kustomization.yaml")
	p.saveBlockAsFile(t, "my-overlay/ingress.yaml")
	p.addToOverlay(t, `patches:
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: Data__DefaultVisibility, value: Public}}
`)
	p.runBlock(t, "kubectl kustomize")
	replacePodNames(t, p)
	for line := range strings.Lines(p.findBlock(t, "/metrics | grep")) {
		p.skipCommand(strings.TrimSpace(line), "the stand-in has no queue")
	}
	syncCalls := startTraffic(t, ingress, http.MethodGet, "/function/awake/hello/", http.StatusOK)
	// These callers do not stop as the guide says, so that the first calls which an edge accepts are checked too.
	asyncCalls := startTraffic(t, ingress, http.MethodPost, "/async-function/awake/events/", http.StatusAccepted)
	p.runBlock(t, "delete statefulset slimfaas")
	awaitBackend(t, entrances, true)
	waitForInstallation(t, namespace, 3)
	syncCalls.checkRecovered(t, "migration")
	checkNothingMoreIsExposed(t, ingress)
	// This Service stands for the callers in the namespace. It has the address that the test's helpers use.
	applyManifest(t, `apiVersion: v1
kind: Service
metadata: {name: tester}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: slimfaas}
  ports: [{port: 5000, nodePort: 30021}]
`)
	awaitBackend(t, map[string]entrance{"the test's NodePort": {publicURL(), client}}, true)
	checkMigrated(t, p, ingress)
	kubectl(t, "delete", "service", "-n", namespace, "tester")

	accepted := asyncCalls.stop()
	p.waitForOutput(t, "slimfaas -n slimfaas-demo calls", "No pending async calls.")
	p.runBlock(t, "slimfaas -n slimfaas-demo streams")
	p.runBlock(t, "kubectl delete -k my-overlay")
	entrances["the NodePort"] = entrance{publicURL(), client}
	awaitBackend(t, entrances, false)
	syncCalls.checkRecovered(t, "rollback")
	checkDelivered(t, accepted)
	if left := kubectl(t, "get", "deployments,statefulsets,jobs", "-n", namespace, "-o",
		"jsonpath={.items[*].metadata.name}"); left != "asleep awake slimfaas" {
		t.Errorf("workloads after the rollback = %q, want the functions and the old StatefulSet", left)
	}
	if got := kubectl(t, "get", "service", "slimfaas", "-n", namespace, "-o", "jsonpath={.spec.clusterIP}"); got != "None" {
		t.Errorf("cluster IP of the Service slimfaas after the rollback = %q, want None", got)
	}
	if got := listOldVolumes(); got != oldVolumes {
		t.Errorf("volumes after the rollback = %q, want %q", got, oldVolumes)
	}
	p.checkAllCovered(t)
}

// installDotNetStandIn installs the stand-in, two functions and Traefik, and puts the old manifests beside the page.
func installDotNetStandIn(t *testing.T, p *docPage) (ingress entrance) {
	t.Helper()
	traefikPath, err := exec.LookPath("traefik")
	if err != nil {
		t.Skip("Traefik is not installed (conda-forge has it)")
	}
	if err := cluster.PushImage(t.Context(), "slimfaas/traefik:dev", traefikPath); err != nil {
		t.Fatal(err)
	}
	if err := cluster.PushImage(t.Context(), "axaguildev/slimfaas:latest", filepath.Join(repoRoot, "bin", "recorder"),
		"HOST=0.0.0.0", "PORT=5000", "RECORD=/dev/null"); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(p.dir, os.DirFS(dotnetStandInDir)); err != nil {
		t.Fatal(err)
	}
	uninstallOverlay(t, demoOverlayDir)
	t.Cleanup(func() {
		kubectl(t, "delete", "-f", dotnetStandInDir+"/traefik.yml", "--ignore-not-found", "--wait=false")
		uninstallOverlay(t, demoOverlayDir)
	})
	kubectl(t, "create", "namespace", namespace)
	kubectl(t, "apply", "-f", dotnetStandInDir)
	headlessService := openDocPage(t, "docs/operations/reverse-proxy.md", "", "").findBlock(t, "name: traefik-pods")
	applyJobsIn(t, "traefik", headlessService)
	const idleTimeout = "TimeoutSecondBeforeSetReplicasMin"
	applyManifest(t, functionManifest("Deployment", "asleep", idleTimeout, "600")+
		strings.Replace(functionManifest("Deployment", "awake", idleTimeout, "600"), "replicas: 0", "replicas: 1", 1))
	kubectl(t, "rollout", "status", "-n", "traefik", "deployment/traefik", "--timeout=180s")
	waitForRollout(t, "statefulset/slimfaas")
	waitForRollout(t, "deployment/awake")

	address := kubectl(t, "get", "pods", "-n", "traefik", "-o", "jsonpath={.items[0].status.podIP}") + ":8443"
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // Traefik generates its default certificate
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, address)
		},
	}
	return entrance{"https://localhost", &http.Client{Transport: transport, Timeout: 10 * time.Second}}
}

// replacePodNames finds the name of a single pod with the guide's command, and replaces it as the guide says.
func replacePodNames(t *testing.T, p *docPage) {
	t.Helper()
	search := strings.TrimSpace(p.findBlock(t, "get configmaps"))
	p.waitForOutput(t, search, "ws://slimfaas-1.slimfaas.")
	path := filepath.Join(p.dir, "deployment-slimfaas.yml")
	manifest, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(string(manifest), "slimfaas-1.", "")), 0o600); err != nil {
		t.Fatal(err)
	}
	kubectl(t, "apply", "-f", path)
	if out, _ := p.tryCommand(t, search); out != "" {
		t.Errorf("the search after the replacement found %q, want nothing", out)
	}
}

// checkNothingMoreIsExposed checks that only function calls come in from outside the namespace. This cluster does not
// enforce NetworkPolicies, so it reads them.
func checkNothingMoreIsExposed(t *testing.T, ingress entrance) {
	t.Helper()
	for _, path := range []string{"/", "/status-functions", "/data/sets", "/job/fibonacci", "/health"} {
		if status, body, err := ingress.send(t.Context(), http.MethodGet, path); status != http.StatusNotFound {
			t.Errorf("GET %s through the Ingress = %d %q, %v, want 404", path, status, body, err)
		}
	}
	for _, c := range []struct{ what, kind, path, want string }{
		{"NodePort Services", "services", `{.items[?(@.spec.type=="NodePort")].metadata.name}`, ""},
		{"ports behind the Ingress", "ingresses", `{..backend.service.port.number}`, "5000 5000"},
		{"NetworkPolicies", "networkpolicies", `{.items[*].metadata.name}`, "slimfaas-edge slimfaas-queue slimfaas-scaler"},
	} {
		if got := kubectl(t, "get", c.kind, "-n", namespace, "-o", "jsonpath="+c.path); got != c.want {
			t.Errorf("%s = %q, want %q", c.what, got, c.want)
		}
	}
	rules := kubectl(t, "get", "networkpolicies", "-n", namespace, "-o", `jsonpath={range ..ingress[*]}{@}{"\n"}{end}`)
	for rule := range strings.Lines(rules) {
		isFromIngress := strings.Contains(rule, "namespaceSelector")
		if !strings.Contains(rule, `"from"`) || (isFromIngress && strings.Count(rule, `"port"`) != 1) {
			t.Errorf("a NetworkPolicy has the rule %s, want only the namespace, and the Ingress on one port", rule)
		}
	}
}

// checkMigrated checks what the guide promises to keep, and that the old RBAC objects are gone.
func checkMigrated(t *testing.T, p *docPage, ingress entrance) {
	t.Helper()
	for function, want := range map[string]int{"awake": 1, "asleep": 0} {
		if got, _ := replicaCounts(t, "deployment", function); got != want {
			t.Errorf("%s has %d replicas, want %d", function, got, want)
		}
	}
	p.waitForOutput(t, "slimfaas -n slimfaas-demo jobs", "0 0 29 2 *")
	awaitRefusedArgs(t, "fibonacci", "to a CronJob")
	// The test registry serves the demo function under the image's name.
	applyManifest(t, strings.Replace(p.findBlock(t, "kind: CronJob"), "[dotnet, FibonacciBatch.dll]", "[/fibonacci-batch]", 1))
	waitForJobState(t, publicURL(), "fibonacci", startJob(t, "fibonacci", `{"Args":["10"]}`), "Succeeded")
	kubectl(t, "delete", "cronjob", "-n", namespace, "fibonacci")
	if err := getExpecting200("/function/asleep/hello/x"); err != nil {
		t.Error(err)
	}
	if err := getExpecting200("/data/sets"); err != nil {
		t.Errorf("with Data__DefaultVisibility on the edges: %v", err)
	}
	_, echo, err := ingress.send(t.Context(), http.MethodGet, "/function/awake/echo")
	if !regexp.MustCompile(`"X-Forwarded-Proto":\s*\[\s*"https"`).MatchString(echo) {
		t.Errorf("the function behind the Ingress sees %s, %v, want X-Forwarded-Proto: https", echo, err)
	}
	eventually(t, time.Minute, "the pods' annotations lead to the queue's metrics", scrapeAnnotatedPods(t))
	eventually(t, time.Minute, "doctor misses only API keys and private data", func() error {
		out, _ := p.tryCommand(t, "slimfaas -n slimfaas-demo doctor") // it exits with an error for these two
		if !strings.Contains(out, "2 problems") || !strings.Contains(out, "No API keys") {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
	objects := kubectl(t, "get", "roles,rolebindings,serviceaccounts", "-n", namespace, "-o", "name")
	for _, old := range []string{"deployment-statefulset-manager\n", "endpoints-viewer\n", "serviceaccount/slimfaas\n"} {
		if strings.Contains(objects, old) {
			t.Errorf("RBAC objects = %q, want none named %q", objects, old)
		}
	}
}

// scrapeAnnotatedPods returns a check that reads the targets of a Prometheus which follows pod annotations.
func scrapeAnnotatedPods(t *testing.T) func() error {
	const targetTemplate = `jsonpath={range .items[?(@.metadata.annotations.prometheus\.io/scrape=="true")]}` +
		`http://{.status.podIP}:{.metadata.annotations.prometheus\.io/port}{.metadata.annotations.prometheus\.io/path} {end}`
	return func() error {
		targets := strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-o", targetTemplate))
		if len(targets) != 7 {
			return fmt.Errorf("the targets are %q, want two edges, two scalers and three queue nodes", targets)
		}
		var metrics string
		for _, target := range targets {
			status, body, err := entrance{target, client}.send(t.Context(), http.MethodGet, "")
			if status != http.StatusOK {
				return fmt.Errorf("GET %s = %d, %w, want 200", target, status, err)
			}
			metrics += body
		}
		for _, state := range []string{"ready", "in_flight", "retry_pending"} {
			if name := "slimfaas_function_queue_" + state + `_items{function="awake"}`; !strings.Contains(metrics, name) {
				return fmt.Errorf("no target has %s", name)
			}
		}
		return nil
	}
}

// checkDelivered checks that the function awake has received the calls with these markers.
func checkDelivered(t *testing.T, markers []string) {
	t.Helper()
	if len(markers) == 0 {
		t.Error("no async call was accepted, want some")
	}
	ip := kubectl(t, "get", "pods", "-n", namespace, "-l", "app=awake", "-o", "jsonpath={.items[0].status.podIP}")
	_, received, err := entrance{"http://" + ip + ":8080", client}.send(t.Context(), http.MethodGet, "/events")
	if err != nil {
		t.Fatal(err)
	}
	for _, marker := range markers {
		if !strings.Contains(received, "/"+marker+`"`) {
			t.Errorf("async call %s got 202, but the function has not received it", marker)
		}
	}
	t.Logf("figure async calls accepted before the rollback: %d", len(markers))
}

// An entrance is one way to reach whichever SlimFaas is installed.
type entrance struct {
	url    string
	client *http.Client
}

func (e entrance) send(ctx context.Context, method, path string) (status int, body string, err error) {
	request, err := http.NewRequestWithContext(ctx, method, e.url+path, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := e.client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw), err
}

// awaitBackend waits until each entrance leads to the edges or to the stand-in, ten times in a row. Only the edges
// forward the call to the function.
func awaitBackend(t *testing.T, entrances map[string]entrance, wantEdges bool) {
	t.Helper()
	for name, e := range entrances {
		eventually(t, 2*time.Minute, fmt.Sprintf("%s leads to the edges: %t", name, wantEdges), func() error {
			for range 10 {
				e.client.CloseIdleConnections()
				status, body, err := e.send(t.Context(), http.MethodGet, "/function/awake/hello/x")
				if status != http.StatusOK || strings.Contains(body, "Hello x") != wantEdges {
					return fmt.Errorf("it responds with %d %q, %w", status, body, err)
				}
			}
			return nil
		})
	}
}

// traffic sends four calls a second, each with its own marker at the end of its path.
type traffic struct {
	cancel  context.CancelFunc
	callers sync.WaitGroup

	mu                        sync.Mutex
	succeeded                 []string // the markers
	failures                  int
	firstFailure, lastFailure time.Time
	successesInARow           int
}

func startTraffic(t *testing.T, e entrance, method, path string, wantStatus int) *traffic {
	ctx, cancel := context.WithCancel(t.Context())
	tr := &traffic{cancel: cancel}
	t.Cleanup(func() { tr.stop() })
	tr.callers.Go(func() {
		ticker := time.NewTicker(250 * time.Millisecond)
		defer ticker.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			tr.callers.Go(func() {
				marker, sentAt := fmt.Sprint("call-", i), time.Now()
				status, _, _ := e.send(context.WithoutCancel(ctx), method, path+marker+"?ms=300")
				tr.record(marker, sentAt, status == wantStatus)
			})
			<-ticker.C
		}
	})
	return tr
}

func (tr *traffic) record(marker string, sentAt time.Time, hasSucceeded bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if hasSucceeded {
		tr.succeeded = append(tr.succeeded, marker)
		tr.successesInARow++
		return
	}
	if tr.failures == 0 {
		tr.firstFailure = sentAt
	}
	if sentAt.After(tr.lastFailure) {
		tr.lastFailure = sentAt
	}
	tr.failures++
	tr.successesInARow = 0
}

// checkRecovered waits until the calls succeed again, and reports for how long they have failed since the last check.
func (tr *traffic) checkRecovered(t *testing.T, step string) {
	t.Helper()
	eventually(t, time.Minute, "calls succeed after the "+step, func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if tr.successesInARow < 20 {
			return fmt.Errorf("only the last %d have succeeded", tr.successesInARow)
		}
		t.Logf("figure %s: %d sync calls failed within %v", step, tr.failures,
			tr.lastFailure.Sub(tr.firstFailure).Round(time.Second))
		tr.failures, tr.firstFailure, tr.lastFailure = 0, time.Time{}, time.Time{}
		return nil
	})
}

// stop waits for the open calls, and returns the markers of all that have succeeded.
func (tr *traffic) stop() []string {
	tr.cancel()
	tr.callers.Wait()
	return tr.succeeded
}
