package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const previewsPage = "docs/guides/preview-environments.md"

// TestPreviews follows docs/guides/preview-environments.md, and then creates and deletes previews beside production.
func TestPreviews(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs the addresses and processes of the local cluster")
	}
	ingressPort := freePort(t)
	p := openDocPage(t, previewsPage, "", "", "15m", "8s", // so that the test sees the preview sleep
		"curl ", "curl -s --connect-to ::127.0.0.1:"+ingressPort+" ")
	installForPreviews(t, p)
	applyJobsIn(t, "production", namespaceManifest("production", `SlimFaas/ReplicasMin: "1"`)+previewApp)
	awaitPreviewResponse(t, "GET /function/api.production/", "", 200, "Hello")

	t.Run("the page", func(t *testing.T) { followPreviewsPage(t, p, ingressPort) })
	t.Run("reserved host", testPreviewGetsNoReservedHost)
	t.Run("late address", testLateAddress)
	t.Run("recreated", testRecreatedNamespaces)
	t.Run("without the permission", testPreviewsWithoutPermission)
	t.Run("many", testManyPreviews)
}

func followPreviewsPage(t *testing.T, p *docPage, ingressPort string) {
	startIngressController(t, ingressPort)
	p.saveBlockAsFile(t, "preview-ingress.yaml")
	p.saveBlockAsFile(t, "namespace.yaml")
	if err := os.WriteFile(filepath.Join(p.dir, "app.yaml"), []byte(previewApp), 0o600); err != nil {
		t.Fatal(err)
	}
	p.runCommand(t, "kubectl apply -f preview-ingress.yaml")
	if out := p.runCommand(t, "slimfaas validate namespace.yaml"); strings.Contains(out, "warning") {
		t.Errorf("validate printed %q, want no warning", out)
	}
	p.runCommand(t, "kubectl apply -f namespace.yaml")
	p.runCommand(t, "kubectl apply -n pr-7 -f app.yaml")
	const visit = "curl http://shop-pr-7.preview.example.com/hello/preview"
	awaitReplicas := func(want string) {
		t.Helper()
		eventually(t, time.Minute, "web and api have the replicas "+want, func() error {
			if got := kubectl(t, "get", "deployments", "-n", "pr-7", "-o", "jsonpath={.items[*].spec.replicas}"); got != want {
				return fmt.Errorf("they have %s", got)
			}
			return nil
		})
	}
	p.waitForOutput(t, visit, "Hello preview")
	awaitReplicas("1 1")
	awaitReplicas("0 0")
	p.waitForOutput(t, visit, "Hello preview")
	awaitReplicas("1 1")
	for _, host := range []string{"api-pr-7", "shop-pr-8"} {
		for _, path := range []string{"/", "/function/api.production/", "/status-functions"} {
			status, body := requestByHost(t, "http://127.0.0.1:"+ingressPort+path, host+".preview.example.com")
			if status != 404 || !strings.Contains(body, "urn:slimfaas") {
				t.Errorf("%s%s = %d %s, want the edge's 404", host, path, status, body)
			}
		}
	}
	awaitPreviewResponse(t, "GET /hosts", "", 200, `{"Host":"shop.example.com","Function":"web.production"`)

	awaitEventOnWeb(t, "pr-7", "Serves shop-pr-7.preview.example.com")

	listPods := []string{"get", "pods", "-n", "pr-7", "--field-selector=status.phase=Running", "-l", "app=web", "-o", "name"}
	p.runCommand(t, "kubectl annotate namespace pr-7 --overwrite SlimFaas/IdleTimeout=5m")
	p.waitForOutput(t, visit, "Hello preview")
	pods := kubectl(t, listPods...)
	p.waitForOutput(t, "slimfaas -n slimfaas-system explain web.pr-7", "SlimFaas/IdleTimeout=5m")
	kubectl(t, "annotate", "namespace", "pr-7", "SlimFaas/ReplicasMin=many")
	awaitPreviewDoctor(t, `SlimFaas/ReplicasMin="many"`)
	eventually(t, time.Minute, "the Namespace has an Event", func() error {
		if events := kubectl(t, "get", "events", "-n", "pr-7"); !strings.Contains(events, "namespace/pr-7") {
			return errors.New(events)
		}
		return nil
	})
	if after := kubectl(t, listPods...); !strings.Contains(pods, after) {
		t.Errorf("pods after the changes = %q, want those from before, %q", after, pods)
	}

	storeWork(t, "pr-7")
	p.runCommand(t, "kubectl delete namespace pr-7")
	checkDuration(t, "previews: erased after", awaitErased(t, "pr-7"), 10*time.Second)

	applyJobsIn(t, "old-staging", namespaceManifest("old-staging", "")+previewApp)
	storeWork(t, "old-staging")
	kubectl(t, "delete", "namespace", "old-staging")
	awaitPreviewDoctor(t, "without a function or job: old-staging")
	p.waitForOutput(t, "slimfaas -n slimfaas-system namespaces", "old-staging")
	t.Log(p.runCommand(t, "slimfaas -n slimfaas-system namespaces rm old-staging"))
	awaitErased(t, "old-staging")
	p.checkAllCovered(t)
}

// awaitEventOnWeb waits until kubectl describes the Deployment web with a text.
func awaitEventOnWeb(t *testing.T, namespace, want string) {
	t.Helper()
	eventually(t, time.Minute, "web in "+namespace+" has the Event "+want, func() error {
		if out := kubectl(t, "describe", "deployment", "web", "-n", namespace); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

func testPreviewGetsNoReservedHost(t *testing.T) {
	app := strings.ReplaceAll(previewApp, "shop.example.com", "wiki.example.com")
	applyJobsIn(t, "wiki", namespaceManifest("wiki", "")+app)
	awaitPreviewResponse(t, "GET /hosts", "", 200, `{"Host":"wiki.example.com","Function":"web.wiki"`)
	applyJobsIn(t, "pr-3", namespaceManifest("pr-3", `SlimFaas/Preview: "true"`)+app)
	awaitEventOnWeb(t, "pr-3", "it belongs to web.wiki")
	kubectl(t, "delete", "deployment", "web", "-n", "wiki")
	awaitEventOnWeb(t, "pr-3", "wiki.example.com is reserved for web.wiki")
	runPreviewCommand(t, "hosts", "release", "wiki.example.com")
	awaitEventOnWeb(t, "pr-3", "Serves wiki.example.com")

	applyJobsIn(t, "pr-4", namespaceManifest("pr-4", `SlimFaas/Preview: "true"`)+app)
	kubectl(t, "delete", "namespace", "pr-3")
	awaitEventOnWeb(t, "pr-4", "Serves wiki.example.com") // a preview's name is free for the next one
	kubectl(t, "delete", "namespace", "pr-4", "wiki")
}

func testRecreatedNamespaces(t *testing.T) {
	preview := namespaceManifest("pr-1", `SlimFaas/Preview: "true", SlimFaas/ReplicasMin: "1"`) + previewApp
	applyJobsIn(t, "pr-1", preview)
	for _, situation := range []struct {
		name                   string
		before, between, after func(*testing.T)
	}{
		{name: "at once"},
		{
			name:   "with the scalers stopped",
			before: func(t *testing.T) { setScalers(t, 0) },
			after:  func(t *testing.T) { setScalers(t, 2) },
		},
		{name: "while the queue's leader is killed", between: killPreviewQueueLeader},
	} {
		t.Run(situation.name, func(t *testing.T) {
			run := func(step func(*testing.T)) {
				if step != nil {
					step(t)
				}
			}
			storeWork(t, "pr-1")
			run(situation.before)
			kubectl(t, "delete", "namespace", "pr-1")
			run(situation.between)
			applyJobsIn(t, "pr-1", preview)
			run(situation.after)
			expectEmptyStart(t, "pr-1")
		})
	}
	kubectl(t, "delete", "namespace", "pr-1", "--wait=false")

	t.Run("production", func(t *testing.T) {
		storeWork(t, "production")
		before := storedIn(t)["production"]
		kubectl(t, "delete", "namespace", "production")
		awaitErased(t, "pr-1") // so the eraser has run since
		applyJobsIn(t, "production", namespaceManifest("production", `SlimFaas/ReplicasMin: "1"`)+previewApp)
		expectNothingLost(t, "production", before)
	})
}

func testPreviewsWithoutPermission(t *testing.T) {
	for _, name := range []string{"pr-2", "demo"} {
		applyJobsIn(t, name, namespaceManifest(name, `SlimFaas/Preview: "true"`)+previewApp)
		storeWork(t, name)
	}
	role := kubectl(t, "get", "clusterrole", "slimfaas-functions", "-o", "jsonpath={.rules}")
	setRules := func(rules string) {
		setScalers(t, 0)
		kubectl(t, "patch", "clusterrole", "slimfaas-functions", "--type=merge", "-p", `{"rules":`+rules+"}")
		setScalers(t, 2)
	}
	setRules(strings.Replace(role, `"namespaces"`, `"limitranges"`, 1))
	before := storedIn(t)
	kubectl(t, "delete", "namespace", "pr-2", "demo")
	applyJobsIn(t, "demo", namespaceManifest("demo", "")+previewApp) // no preview, and served in spite of the old one
	awaitPreviewDoctor(t, "denied access to namespaces")
	awaitPreviewResponse(t, "GET /explain/api.demo", "", 200, "")
	if got := storedIn(t)["pr-2"]; got.Calls != before["pr-2"].Calls || got.DataItems != 1 {
		t.Errorf("pr-2 has %+v while Namespaces may not be listed, want %+v", got, before["pr-2"])
	}
	setRules(role)
	awaitErased(t, "pr-2")
	expectNothingLost(t, "demo", before["demo"])
	kubectl(t, "delete", "namespace", "demo", "--wait=false")
}

func testManyPreviews(t *testing.T) {
	count := 20
	if isFullRun() {
		count = 200
	}
	stopTraffic := startProductionTraffic(t)
	var names []string
	var manifests strings.Builder
	for i := range count {
		name := fmt.Sprint("pr-", 100+i)
		names = append(names, name)
		manifests.WriteString(namespaceManifest(name, `SlimFaas/Preview: "true", SlimFaas/Host: "{namespace}.preview.example.com"`))
		manifests.WriteString(objectNamePattern.ReplaceAllString(previewApp, "$0, namespace: "+name))
	}
	if _, err := tryKubectl(t.Context(), manifests.String(), "create", "-f", "-"); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		storeWork(t, name)
	}
	kubectl(t, append([]string{"delete", "namespace", "--timeout=15m"}, names...)...)
	t.Logf("figure previews: the last of %d was erased %v after its Namespace", count, awaitErased(t, names...))
	t.Logf("figure previews: production served %d requests meanwhile", stopTraffic())
	if report := runPreviewCommand(t, "doctor"); strings.Contains(report, "pr-1") {
		t.Errorf("doctor names a deleted preview:\n%s", report)
	}
}

var objectNamePattern = regexp.MustCompile(`(?m)^metadata: \{name: \w+`)

// installForPreviews replaces the demo with the overlay production, which gets the page's settings and may run jobs.
func installForPreviews(t *testing.T, p *docPage) {
	t.Helper()
	values := p.findBlock(t, "watchNamespaces")
	edgeEnv := regexp.MustCompile(`\{name: .*\}`).FindAllString(values, -1)
	edgeEnv = append(edgeEnv, "{name: EDGE_INTERNAL_CIDRS, value: 10.244.0.1/32}", "{name: EDGE_OPERATOR_CIDRS, value: 10.244.0.1/32}")
	defaultNamespace := regexp.MustCompile(`defaultNamespace: (.*)`).FindStringSubmatch(values)[1]
	dir := filepath.Join(p.dir, "overlay")
	files := map[string]string{
		"kustomization.yaml": fmt.Sprintf(`resources: [../deploy/kubernetes/overlays/production, more.yaml]
patches:
  - target: {kind: StatefulSet, name: slimfaas-queue}
    patch: '[{"op": "remove", "path": "/spec/template/spec/affinity"}]'
  - patch: |
      {apiVersion: apps/v1, kind: Deployment, metadata: {name: slimfaas-edge, namespace: slimfaas-system},
       spec: {template: {spec: {containers: [{name: edge, env: [%s]}]}}}}
  - patch: |
      {apiVersion: apps/v1, kind: Deployment, metadata: {name: slimfaas-scaler, namespace: slimfaas-system},
       spec: {template: {spec: {containers: [{name: scaler, env: [{name: SCALER_DEFAULT_NAMESPACE, value: %s}]}]}}}}
`, strings.Join(edgeEnv, ", "), defaultNamespace),
		"more.yaml": `apiVersion: v1
kind: Service
metadata: {name: slimfaas-test, namespace: slimfaas-system}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: slimfaas}
  ports: [{name: internal, port: 5001, targetPort: internal, nodePort: 30088}, {name: http, port: 5000, nodePort: 30087}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: previews-jobs}
rules: [{apiGroups: [batch], resources: [cronjobs, jobs], verbs: [get, list, watch, create, delete]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: previews-jobs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: previews-jobs}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: slimfaas-system}]
`,
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	uninstallOverlay(t, demoOverlayDir) // two installations would compete for the same functions
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(kubectl(t, "logs", "-n", "slimfaas-system", "-l", "app.kubernetes.io/component in (scaler, queue)", "--tail=40", "--prefix"))
		}
		kubectl(t, "delete", "namespace", "-l", previewTestLabel, "--wait=false")
		uninstallOverlay(t, dir)
	})
	kubectl(t, "apply", "-k", dir)
	waitForInstallation(t, "slimfaas-system", 3)
	t.Setenv("SLIMFAAS_URL_E2E", "http://10.244.0.1:30088")
}

// startIngressController runs Traefik on the node.
func startIngressController(t *testing.T, port string) {
	t.Helper()
	path, err := exec.LookPath("traefik")
	if err != nil {
		t.Skip("Traefik is not installed (conda-forge has it)")
	}
	traefik := exec.Command(path, "--entrypoints.web.address=127.0.0.1:"+port, "--providers.kubernetesingress",
		"--global.checknewversion=false", "--global.sendanonymoususage=false")
	traefik.Env = append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"))
	if err := traefik.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = traefik.Process.Kill()
		_ = traefik.Wait()
	})
}

func setScalers(t *testing.T, replicas int) {
	t.Helper()
	kubectl(t, "scale", "-n", "slimfaas-system", "deployment/slimfaas-scaler", fmt.Sprint("--replicas=", replicas))
	if replicas == 0 {
		kubectl(t, "wait", "-n", "slimfaas-system", "--for=delete", "pods", "-l", "app.kubernetes.io/component=scaler", "--timeout=2m")
		return
	}
	kubectl(t, "rollout", "status", "-n", "slimfaas-system", "deployment/slimfaas-scaler", "--timeout=2m")
}

func killPreviewQueueLeader(t *testing.T) {
	t.Helper()
	cluster := awaitPreviewResponse(t, "GET /cluster", "", 200, `"Leader":"slimfaas-queue-`)
	pid, err := podPIDInNamespace(t, "slimfaas-system", regexp.MustCompile(`"Leader":"(slimfaas-queue-\d)`).FindStringSubmatch(cluster)[1])
	if err == nil {
		err = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// runPreviewCommand returns the output of a command in an edge's pod, whatever its exit status.
func runPreviewCommand(t *testing.T, args ...string) string {
	out, err := tryKubectl(t.Context(), "",
		append([]string{"exec", "-n", "slimfaas-system", "deployment/slimfaas-edge", "--", "/edge"}, args...)...)
	return cmp.Or(out, fmt.Sprint(err))
}

func awaitPreviewDoctor(t *testing.T, text string) {
	t.Helper()
	eventually(t, time.Minute, "doctor prints "+text, func() error {
		if report := runPreviewCommand(t, "doctor"); !strings.Contains(strings.Join(strings.Fields(report), " "), text) {
			return errors.New(report)
		}
		return nil
	})
}

// awaitPreviewResponse is awaitJobResponse without an idempotency key.
func awaitPreviewResponse(t *testing.T, request, body string, wantStatus int, wantText string) (response string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	eventually(t, time.Minute, fmt.Sprintf("%s returns %d %s", request, wantStatus, wantText), func() error {
		status, text, _, err := sendRequest(method, path, http.Header{}, body)
		if err == nil && (status != wantStatus || !strings.Contains(text, wantText)) {
			err = fmt.Errorf("%d %s", status, text)
		}
		response = text
		return err
	})
	return response
}
