package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	repoRoot           = "../../.."
	gettingStartedPage = "docs/getting-started/kubernetes.md"
)

// docPage is a documentation page under test. Each of its commands must be either run or explicitly skipped.
type docPage struct {
	path         string
	blocks       []string        // the contents of the sh and yaml code blocks
	dir          string          // where commands run; links to the repository's deploy and bin
	covered      map[string]bool // by command line: whether it was run or skipped
	placeholders *strings.Replacer
}

var (
	codeBlockPattern    = regexp.MustCompile("(?ms)^```(\\w*)[^\n]*\n(.*?)^```$")
	commandPattern      = regexp.MustCompile(`(?m)^(?:\(umask|kubectl|curl|helm|make|slimfaas|deploy/\S+\.sh) .*$`)
	shellCommentPattern = regexp.MustCompile(`\s+#.*$`)
)

// openDocPage reads the part of a page between startMarker and endMarker, or all of it if startMarker is
// empty. replacements holds old/new pairs for the placeholders and image names that a reader would
// substitute.
func openDocPage(t *testing.T, path, startMarker, endMarker string, replacements ...string) *docPage {
	t.Helper()
	text := readRepoFile(t, path)
	if startMarker != "" {
		_, text, _ = strings.Cut(text, startMarker)
		text, _, _ = strings.Cut(text, endMarker)
	}
	p := &docPage{
		path:         path,
		covered:      map[string]bool{},
		placeholders: strings.NewReplacer(append([]string{"http://<node>:30021", publicURL()}, replacements...)...),
	}
	p.dir = t.TempDir()
	for _, name := range []string{"deploy", "bin"} {
		target, err := filepath.Abs(filepath.Join(repoRoot, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(target, filepath.Join(p.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	p.addBlocks(text)
	return p
}

func readRepoFile(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(repoRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// addBlocks records the sh and yaml code blocks of a text, and the commands in its sh blocks.
func (p *docPage) addBlocks(text string) {
	for _, match := range codeBlockPattern.FindAllStringSubmatch(text, -1) {
		language, block := match[1], match[2]
		if language == "sh" || language == "yaml" {
			p.blocks = append(p.blocks, block)
		}
		if language != "sh" {
			continue
		}
		for _, line := range commandPattern.FindAllString(block, -1) {
			p.covered[shellCommentPattern.ReplaceAllString(line, "")] = false
		}
	}
}

// runCommand runs a command that must appear on the page, and fails the test if it fails.
func (p *docPage) runCommand(t *testing.T, line string) string {
	t.Helper()
	out, err := p.tryCommand(t, line)
	if err != nil {
		dumpDiagnostics(t)
		t.Fatalf("%s: command %s failed: %v\n%s", p.path, line, err, out)
	}
	return out
}

func (p *docPage) tryCommand(t *testing.T, line string) (string, error) {
	t.Helper()
	if _, isOnPage := p.covered[line]; !isOnPage {
		t.Fatalf("%s has no line %q", p.path, line)
	}
	p.covered[line] = true
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute) // stopping all queue nodes alone takes 45 s
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", p.placeholders.Replace(line))
	command.Dir, command.Env = p.dir, append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"),
		"PATH="+filepath.Join(p.dir, "bin")+":"+os.Getenv("PATH"))
	var out bytes.Buffer
	command.Stdout = &out
	command.Stderr = &out
	err := command.Run()
	return out.String(), err
}

// waitForOutput reruns a command until its output contains text.
func (p *docPage) waitForOutput(t *testing.T, line, text string) {
	t.Helper()
	eventually(t, 60*time.Second, fmt.Sprintf("%q prints %q", line, text), func() error {
		out, err := p.tryCommand(t, line)
		if err == nil && !strings.Contains(out, text) {
			err = errNotYet
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// skipCommand marks a command that another test covers or that cannot run here. The second argument documents
// why.
func (p *docPage) skipCommand(line, _ string) { p.covered[line] = true }

// findBlock returns the first sh or yaml code block that contains the given text.
func (p *docPage) findBlock(t *testing.T, substring string) string {
	t.Helper()
	for _, block := range p.blocks {
		if strings.Contains(block, substring) {
			return block
		}
	}
	t.Fatalf("%s has no block with %q", p.path, substring)
	return ""
}

// runBlock runs every line of the first code block that contains the given text.
func (p *docPage) runBlock(t *testing.T, substring string) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(p.findBlock(t, substring))) {
		p.runCommand(t, shellCommentPattern.ReplaceAllString(strings.TrimSpace(line), ""))
	}
}

// saveBlockAsFile writes the code block that starts with the comment "# name" to a file of that name.
func (p *docPage) saveBlockAsFile(t *testing.T, name string) {
	t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(p.placeholders.Replace(p.findBlock(t, "# "+name))), 0o600); err != nil {
		t.Fatal(err)
	}
}

// editOverlay changes the example kustomization.yaml.
func (p *docPage) editOverlay(t *testing.T, edit func(string) string) {
	t.Helper()
	path := filepath.Join(p.dir, "my-overlay", "kustomization.yaml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(edit(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}
}

var yamlListPattern = regexp.MustCompile(`(?m)^(\w+:\n)((?:  .*\n)+)`)

// addToOverlay adds the items of each list in snippet to the list of that name in the example overlay.
func (p *docPage) addToOverlay(t *testing.T, snippet string) {
	t.Helper()
	p.editOverlay(t, func(text string) string {
		for _, list := range yamlListPattern.FindAllStringSubmatch(snippet, -1) {
			key := "\n" + list[1]
			if strings.Contains(text, key) {
				text = strings.Replace(text, key, key+list[2], 1)
			} else {
				text += list[0]
			}
		}
		return text
	})
}

// checkAllCovered fails the test for each command that was neither run nor skipped.
func (p *docPage) checkAllCovered(t *testing.T) {
	t.Helper()
	for _, line := range slices.Sorted(maps.Keys(p.covered)) {
		if !p.covered[line] {
			t.Errorf("%s: command not covered: %q", p.path, line)
		}
	}
}

// TestGettingStartedShowsExample checks that the Deployment on the page is the one that its commands apply.
func TestGettingStartedShowsExample(t *testing.T) {
	skipIfShort(t)
	const examplePath = "deploy/kubernetes/examples/functions.yaml"
	shown := openDocPage(t, gettingStartedPage, "", "").findBlock(t, "kind: Deployment")
	if !strings.Contains(readRepoFile(t, examplePath), shown) {
		t.Errorf("%s shows a Deployment that is not in %s:\n%s", gettingStartedPage, examplePath, shown)
	}
}

// TestGettingStartedCommands runs the commands of docs/getting-started/kubernetes.md.
func TestGettingStartedCommands(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	p := openDocPage(t, gettingStartedPage, "", "")
	// The example file also has a private function, which the page does not call.
	p.addBlocks("```sh\ncurl -i http://<node>:30021/function/secret/hello/world\n```")
	p.skipCommand("kubectl delete -k deploy/kubernetes/overlays/demo --ignore-not-found",
		"later tests use the installation")
	p.runCommand(t, "kubectl apply -k deploy/kubernetes/overlays/demo")
	p.runCommand(t, "kubectl -n slimfaas-demo rollout status deployment/slimfaas-edge")
	p.runCommand(t, "kubectl apply -f deploy/kubernetes/examples/functions.yaml")
	p.waitForOutput(t, "curl http://<node>:30021/function/hello/hello/world", "Hello world")
	p.waitForOutput(t, "curl -i -X POST http://<node>:30021/async-function/hello/hello/world", "202 Accepted")
	for function, pods := range map[string]int{"reader-a": 2, "reader-b": 1, "reader-c": 2} {
		waitForReplicas(t, function, pods)
	}
	p.waitForOutput(t, "curl -i http://<node>:30021/publish-event/news/events -d from-outside", "204 No Content")
	const fromPod = " --rm -i --restart=Never --image=curlimages/curl -- -si "
	p.waitForOutput(t, "kubectl run caller"+fromPod+
		"-X POST http://slimfaas.slimfaas-demo:5000/async-function/hello/hello/world", "202 Accepted")
	p.waitForOutput(t, "kubectl run publisher"+fromPod+
		"http://slimfaas.slimfaas-demo:5000/publish-event/news/events -d from-a-pod", "204 No Content")
	report := p.runCommand(t, "slimfaas -n slimfaas-demo publish news /events -d from-the-command")
	if strings.Count(report, " 204 ") != 5 {
		t.Errorf("the report does not list five deliveries:\n%s", report)
	}
	var podsWithEvent int
	for ip := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l",
		"app in (reader-a, reader-b, reader-c)", "-o", "jsonpath={.items[*].status.podIP}")) {
		eventually(t, 10*time.Second, "the pod has received the events", func() error {
			resp, err := client.Get("http://" + ip + ":8080/events")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			for _, event := range []string{"from-outside", "from-a-pod", "from-the-command"} {
				if err == nil && !strings.Contains(string(body), event) {
					err = fmt.Errorf("%w: %s lacks %s", errNotYet, body, event)
				}
			}
			return err
		})
		podsWithEvent++
	}
	if podsWithEvent != 5 {
		t.Errorf("%d pods received the event, want 5", podsWithEvent)
	}
	p.waitForOutput(t, "curl -i http://<node>:30021/function/secret/hello/world", "404 Not Found")
	p.waitForOutput(t, "slimfaas -n slimfaas-demo ls", "reader-c")
	p.waitForOutput(t, "kubectl -n slimfaas-demo get deployment hello", "0/0")
	p.waitForOutput(t, "slimfaas -n slimfaas-demo wake hello", "hello is waking up")
	eventually(t, 5*time.Second, "hello is woken", func() error {
		if desiredReplicas, _ := replicaCounts(t, "deployment", "hello"); desiredReplicas != 1 {
			return errNotYet
		}
		return nil
	})
	p.checkAllCovered(t)
}

// uninstallOverlay deletes an installation and waits until its namespace is gone.
func uninstallOverlay(t *testing.T, path string) {
	t.Helper()
	// If an edge is left, Kubernetes checks the namespace again only after half of its grace period, or 136 s.
	kubectl(t, "delete", "-k", path, "--ignore-not-found", "--timeout=120s", "-l", "app=slimfaas", "--cascade=foreground")
	kubectl(t, "delete", "-k", path, "--ignore-not-found", "--timeout=120s")
}

// openKubernetesPage opens docs/operations/kubernetes.md together with its maintenance page, and writes the example
// overlay. Only placeholders are replaced.
func openKubernetesPage(t *testing.T) *docPage {
	t.Helper()
	p := openDocPage(t, "docs/operations/kubernetes.md", "", "", "your/http-server", "slimfaas/demo-function:dev",
		"registry.example.com/slimfaas/", "slimfaas/", "your-tag", "next")
	p.addBlocks(readRepoFile(t, "docs/operations/kubernetes-maintenance.md"))
	p.addBlocks(readRepoFile(t, "docs/operations/uninstall.md"))
	p.saveBlockAsFile(t, "my-overlay/kustomization.yaml")
	return p
}

// TestDocumentedOverlaysBuild builds the overlays of the guides where the guides put them. It needs no cluster.
func TestDocumentedOverlaysBuild(t *testing.T) {
	skipIfShort(t)
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("needs kubectl")
	}
	buildOverlay := func(p *docPage, want ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "kubectl", "kustomize",
			filepath.Join(p.dir, "my-overlay")).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: kubectl kustomize my-overlay failed: %v\n%s", p.path, err, out)
		}
		for _, text := range want {
			if !strings.Contains(string(out), text) {
				t.Errorf("the overlay of %s lacks %q", p.path, text)
			}
		}
		if strings.Contains(string(out), "EDGE_WORKERS_OPEN") || strings.Contains(string(out), "Data__DefaultVisibility") {
			t.Errorf("the overlay of %s opens data or workers", p.path)
		}
		return string(out)
	}
	migrationPage := openDocPage(t, migrationPagePath, "", "")
	migrationPage.saveBlockAsFile(t, "my-overlay/kustomization.yaml")
	migrationPage.saveBlockAsFile(t, "my-overlay/ingress.yaml")
	buildOverlay(migrationPage, "name: slimfaas-jobs", "name: slimfaas-config", "EDGE_TRUSTED_PROXIES",
		`prometheus.io/port: "9090"`)

	p := openKubernetesPage(t)
	buildOverlay(p, "image: slimfaas/edge:next", "name: slimfaas-certs-next", "EDGE_TRUSTED_PROXIES")
	p.saveBlockAsFile(t, "my-overlay/shop/kustomization.yaml")
	p.addToOverlay(t, p.findBlock(t, "components/selected-namespaces"))
	p.addToOverlay(t, p.findBlock(t, "components/five-queue-nodes"))
	out := buildOverlay(p, "replicas: 5", "slimfaas-queue-4=", "QUEUE_JOIN", "value: shop\n", "namespace: shop\n")
	for document := range strings.SplitSeq(out, "\n---\n") {
		if strings.Contains(document, "\nkind: ClusterRoleBinding\n") && strings.Contains(document, "ServiceAccount") {
			t.Errorf("the scaler keeps a cluster-wide permission:\n%s", document)
		}
	}
}

// TestKubernetesGuideCommands runs the commands of docs/operations/kubernetes.md, its maintenance page and
// docs/operations/queue.md with kustomize. TestHelmInProduction in ../helm does the same with the chart.
func TestKubernetesGuideCommands(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if !isFullRun() {
		t.Skip("installs again and again: make e2e-kube-full has it")
	}
	const systemNamespace, queueStatusCommand = "slimfaas-system", "kubectl -n slimfaas-system exec slimfaas-queue-0 " +
		"-- /queue status"
	p := openKubernetesPage(t)
	for line := range p.covered {
		if strings.HasPrefix(line, "helm ") || strings.Contains(line, " create secret ") ||
			strings.HasPrefix(line, "kubectl create namespace ") {
			p.skipCommand(line, "TestHelmInProduction has it")
		}
	}
	p.skipCommand("kubectl drain <node> --ignore-daemonsets --delete-emptydir-data", "the only node cannot be drained")
	uninstallOverlay(t, demoOverlayDir)

	// Install one at a time, because two installations would compete for the same functions.
	singleNodeOverlay := filepath.Join(repoRoot, "deploy/kubernetes/overlays/single-node")
	t.Cleanup(func() {
		uninstallOverlay(t, singleNodeOverlay)
		uninstallOverlay(t, filepath.Join(p.dir, "my-overlay"))
		kubectl(t, "delete", "namespace", "shop", "--ignore-not-found")
	})
	kubectl(t, "apply", "-k", singleNodeOverlay)
	waitForInstallation(t, "slimfaas", 1)
	salvage := exec.CommandContext(t.Context(), repoRoot+"/deploy/kubernetes/restore-queue.sh", "slimfaas", "--salvage")
	salvage.Env = append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"))
	if out, err := salvage.CombinedOutput(); err != nil {
		t.Fatalf("salvaging the single node: %v\n%s", err, out)
	}
	uninstallOverlay(t, singleNodeOverlay)

	// The test cluster has a single Kubernetes node, so remove the anti-affinity that spreads the queue's
	// pods.
	p.addToOverlay(t, `patches:
  - {target: {kind: StatefulSet}, patch: '[{"op": "remove", "path": "/spec/template/spec/affinity"}]'}
`)
	applyOverlay := func(queueNodes int) {
		t.Helper()
		p.runCommand(t, "kubectl apply -k my-overlay")
		p.runBlock(t, "rollout status deployment/slimfaas-scaler")
		waitForInstallation(t, systemNamespace, queueNodes)
	}
	callHello := func() {
		t.Helper()
		url := "http://" + kubectl(t, "get", "service", "slimfaas", "-n", systemNamespace, "-o",
			"jsonpath={.spec.clusterIP}") + ":5000/function/hello.shop/"
		eventually(t, 60*time.Second, url, func() error {
			response, err := client.Get(url)
			if err != nil {
				return err
			}
			_ = response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return errors.New(response.Status)
			}
			return nil
		})
	}
	applyOverlay(3)
	p.runCommand(t, "kubectl create namespace shop")
	p.runCommand(t, "kubectl label namespace shop slimfaas.io/functions=true")
	p.runBlock(t, "create deployment hello")
	callHello()

	p.waitForOutput(t, "slimfaas -n slimfaas-system explain hello.shop", "hello.shop ")
	p.runBlock(t, "get lease slimfaas-scaler")
	p.runCommand(t, "kubectl -n slimfaas-system create job --from=cronjob/slimfaas-certs-renew renew-now")
	kubectl(t, "wait", "-n", systemNamespace, "--for=condition=complete", "--timeout=60s", "job/renew-now")

	// Leaving out replicas, as the GitOps section advises, keeps the current number.
	manifest := strings.Replace(functionManifest("Deployment", "gitops", "TimeoutSecondBeforeSetReplicasMin", "600"),
		"\n  replicas: 0", "", 1)
	applyInShop := func(manifest string, flags ...string) {
		t.Helper()
		if _, err := tryKubectl(t.Context(), manifest,
			append([]string{"apply", "-n", "shop", "-f", "-"}, flags...)...); err != nil {
			t.Fatal(err)
		}
	}
	applyInShop(manifest)
	kubectl(t, "scale", "-n", "shop", "deployment/gitops", "--replicas=2")
	applyInShop(strings.Replace(manifest, `"600"`, `"500"`, 1))
	applyInShop(manifest, "--server-side", "--force-conflicts", "--field-manager=another")
	if got := kubectl(t, "get", "-n", "shop", "deployment/gitops", "-o", "jsonpath={.spec.replicas}"); got != "2" {
		t.Errorf("%s replicas after it was applied again", got)
	}

	operationsPage := openDocPage(t, "docs/operations/queue.md", "## On Kubernetes\n", "\n## ")
	_, recovery, _ := strings.Cut(readRepoFile(t, "docs/operations/queue-recovery.md"),
		"### Replace a volume on Kubernetes\n")
	recovery, _, _ = strings.Cut(recovery, "\n## ")
	operationsPage.addBlocks(recovery)
	operationsPage.placeholders = strings.NewReplacer("<installation id>",
		strings.Fields(operationsPage.runCommand(t, queueStatusCommand))[1])
	operationsPage.runBlock(t, "slimfaas queue backup -n")
	operationsPage.runBlock(t, "-- /queue backup - >")
	operationsPage.runBlock(t, "create configmap slimfaas-queue-rejoin")
	operationsPage.waitForOutput(t, queueStatusCommand, "leader")
	operationsPage.runBlock(t, "restore-queue.sh")
	operationsPage.waitForOutput(t, queueStatusCommand, "leader")
	operationsPage.checkAllCovered(t)

	// The two components that are added here (selected namespaces, five queue nodes) must survive the next
	// apply.
	p.saveBlockAsFile(t, "my-overlay/shop/kustomization.yaml")
	p.addToOverlay(t, p.findBlock(t, "components/selected-namespaces"))
	p.addToOverlay(t, p.findBlock(t, "components/five-queue-nodes"))
	p.runCommand(t, "kubectl apply -k my-overlay")
	p.runBlock(t, "/queue add")
	p.skipCommand(strings.TrimSpace(p.findBlock(t, "/queue add slimfaas-queue-1=")), "TestHelmMaintenanceKeepsCalls")
	applyOverlay(5)
	p.waitForOutput(t, queueStatusCommand, "slimfaas-queue-4")
	for ns, want := range map[string]string{"shop": "yes", "default": "no"} {
		// "no" is exit status 1
		got, _ := tryKubectl(t.Context(), "", "auth", "can-i", "list", "pods", "-n", ns,
			"--as=system:serviceaccount:"+systemNamespace+":slimfaas-scaler")
		if strings.TrimSpace(got) != want {
			t.Errorf("may the scaler list pods in %s? %q, want %s", ns, got, want)
		}
	}
	kubectl(t, "scale", "-n", "shop", "deployment/hello", "--replicas=0")
	callHello()

	p.runBlock(t, "/queue remove")
	p.editOverlay(t, func(text string) string {
		return strings.Replace(text, "  - ../deploy/kubernetes/components/five-queue-nodes\n", "", 1)
	})
	applyOverlay(3)
	p.runBlock(t, "delete pvc")
	p.waitForOutput(t, queueStatusCommand, "leader") // the node that restarted last may still be catching up
	if out := p.runCommand(t, queueStatusCommand); strings.Contains(out, "slimfaas-queue-4") {
		t.Errorf("still a member: %s", out)
	}

	kubectl(t, "scale", "-n", "shop", "deployment/hello", "--replicas=0")
	p.runBlock(t, "/edge wake-all")
	p.runCommand(t, "kubectl delete -k my-overlay --ignore-not-found -l 'app.kubernetes.io/component!=namespace'")
	if got := kubectl(t, "get", "-n", "shop", "deployment/hello", "-o", "jsonpath={.status.readyReplicas}"); got != "1" {
		t.Errorf("hello has %q ready replicas after the removal", got)
	}
	kinds := "deployments,statefulsets,services,cronjobs,hpa,pdb,networkpolicies,roles,clusterroles,clusterrolebindings,validatingadmissionpolicies"
	if remaining := kubectl(t, "get", kinds, "-n", systemNamespace, "-o", "name"); strings.Contains(remaining,
		"slimfaas") {
		t.Errorf("removed, yet there is %s", remaining)
	}
	p.runBlock(t, "wait --for=delete pod -l")
	applyOverlay(3) // reuses the remaining Secrets and volumes
	callHello()
	p.runCommand(t, "kubectl delete -k my-overlay --ignore-not-found")
	p.checkAllCovered(t)
}

func waitForInstallation(t *testing.T, ns string, wantQueueNodes int) {
	t.Helper()
	for _, workload := range []string{
		"statefulset/slimfaas-queue", "deployment/slimfaas-scaler", "deployment/slimfaas-edge",
	} {
		if _, err := tryKubectl(t.Context(), "", "rollout", "status", "-n", ns, workload, "--timeout=120s"); err != nil {
			t.Log(kubectl(t, "get", "pods,events", "-n", ns))
			t.Fatal(err)
		}
	}
	if got := kubectl(t, "get", "statefulset", "slimfaas-queue", "-n", ns, "-o",
		"jsonpath={.status.readyReplicas}"); got != fmt.Sprint(wantQueueNodes) {
		t.Errorf("%s nodes of the queue are ready, want %d", got, wantQueueNodes)
	}
}
