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

const repository = "../../.."

// page is a page of the documentation, of which every command line has to be run, or said why not.
type page struct {
	path     string
	text     string
	dir      string          // the reader's working directory, with deploy and bin as in the repository
	commands map[string]bool // true: run
	words    *strings.Replacer
}

var (
	inBlock = regexp.MustCompile(`(?m)^ {4,}((?:\(umask|kubectl|curl|helm|make|bin/slimfaas|deploy/\S+\.sh) .*)$`)
	inLine  = regexp.MustCompile("`((?:kubectl|helm) [^` ]+ [^`]+)`")
	comment = regexp.MustCompile(`\s+#.*$`)
)

// open reads a page. The words are what a reader replaces: placeholders, and names of images that are not here.
func open(t *testing.T, path, from, to string, words ...string) *page {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(repository, path))
	if err != nil {
		t.Fatal(err)
	}
	text := string(raw)
	if from != "" {
		_, text, _ = strings.Cut(text, from)
		text, _, _ = strings.Cut(text, to)
	}
	p := &page{path: path, text: text, commands: map[string]bool{}, words: strings.NewReplacer(append([]string{"http://<node>:30021", entry()}, words...)...)}
	p.dir = t.TempDir()
	for _, name := range []string{"deploy", "bin"} {
		target, err := filepath.Abs(filepath.Join(repository, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(target, filepath.Join(p.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, found := range append(inBlock.FindAllStringSubmatch(text, -1), inLine.FindAllStringSubmatch(text, -1)...) {
		p.commands[comment.ReplaceAllString(found[1], "")] = false
	}
	return p
}

// run types a line of the page.
func (p *page) run(t *testing.T, line string) string {
	t.Helper()
	out, err := p.try(t, line)
	if err != nil {
		explain(t)
		t.Fatalf("%s: %s: %v\n%s", p.path, line, err, out)
	}
	return out
}

func (p *page) try(t *testing.T, line string) (string, error) {
	t.Helper()
	if _, known := p.commands[line]; !known {
		t.Fatalf("%s has no line %q", p.path, line)
	}
	p.commands[line] = true
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", p.words.Replace(line))
	command.Dir, command.Env = p.dir, append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"))
	var out bytes.Buffer
	command.Stdout, command.Stderr = &out, &out
	err := command.Run()
	return out.String(), err
}

// says runs a line until its output has a text.
func (p *page) says(t *testing.T, line, text string) {
	t.Helper()
	eventually(t, 60*time.Second, fmt.Sprintf("%q says %q", line, text), func() error {
		out, err := p.try(t, line)
		if err == nil && !strings.Contains(out, text) {
			err = errNotYet
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// leave marks a line that another test runs, or that cannot be run here.
func (p *page) leave(line, _ string) { p.commands[line] = true }

// block is the first block of the page that contains a text, without its indentation.
func (p *page) block(t *testing.T, contains string) string {
	t.Helper()
	for block := range strings.SplitSeq(p.text, "\n\n") {
		if strings.HasPrefix(block, "    ") && strings.Contains(block, contains) {
			var out strings.Builder
			for line := range strings.Lines(block) {
				out.WriteString(strings.TrimPrefix(line, "    "))
			}
			return out.String() + "\n"
		}
	}
	t.Fatalf("%s has no block with %q", p.path, contains)
	return ""
}

// runBlock types every line of the first block that contains a text.
func (p *page) runBlock(t *testing.T, contains string) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(p.block(t, contains))) {
		p.run(t, comment.ReplaceAllString(strings.TrimSpace(line), ""))
	}
}

// writeFile saves the block that starts with the comment "# name" under that name.
func (p *page) writeFile(t *testing.T, name string) {
	t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(p.words.Replace(p.block(t, "# "+name))), 0o600); err != nil {
		t.Fatal(err)
	}
}

// editOverlay changes the reader's kustomization.yaml.
func (p *page) editOverlay(t *testing.T, edit func(string) string) {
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

var yamlList = regexp.MustCompile(`(?m)^(\w+:\n)((?:  .*\n)+)`)

// addToOverlay adds the items of each list in snippet to the list of that name in the reader's kustomization.yaml.
func (p *page) addToOverlay(t *testing.T, snippet string) {
	t.Helper()
	p.editOverlay(t, func(text string) string {
		for _, list := range yamlList.FindAllStringSubmatch(snippet, -1) {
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

// done fails the test for each line that was not run.
func (p *page) done(t *testing.T) {
	t.Helper()
	for _, line := range slices.Sorted(maps.Keys(p.commands)) {
		if !p.commands[line] {
			t.Errorf("%s: nobody has tried %q", p.path, line)
		}
	}
}

// TestReadmeLineByLine runs the README's section.
func TestReadmeLineByLine(t *testing.T) {
	needsCluster(t)
	p := open(t, "README.md", "## On Kubernetes\n", "\n## ")
	p.run(t, "kubectl apply -k deploy/kubernetes/overlays/demo")
	p.run(t, "kubectl -n slimfaas-demo rollout status deployment/slimfaas-edge")
	p.run(t, "kubectl apply -f deploy/kubernetes/examples/functions.yaml")
	p.says(t, "curl http://<node>:30021/function/hello/hello/world", "Hello world")
	p.says(t, "curl -i -X POST http://<node>:30021/async-function/hello/hello/world", "202 Accepted")
	for function, pods := range map[string]int{"reader-a": 2, "reader-b": 1, "reader-c": 2} {
		ready(t, function, pods)
	}
	p.says(t, `curl -i -X POST http://<node>:30021/publish-event/news/events -d '{"a":1}'`, "204 No Content")
	var heard int
	for ip := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l", "app in (reader-a, reader-b, reader-c)", "-o", "jsonpath={.items[*].status.podIP}")) {
		eventually(t, 10*time.Second, "the pod has heard the event", func() error {
			answer, err := client.Get("http://" + ip + ":8080/events")
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			if err == nil && !strings.Contains(string(body), `{\"a\":1}`) {
				err = fmt.Errorf("%w: %s", errNotYet, body)
			}
			return err
		})
		heard++
	}
	if heard != 5 {
		t.Errorf("%d pods have heard the event, want 5", heard)
	}
	p.says(t, "curl -i http://<node>:30021/function/secret/hello/world", "404 Not Found")
	p.says(t, "bin/slimfaas -n slimfaas-demo ls", "reader-c")
	p.says(t, "kubectl -n slimfaas-demo get deployment hello", "0/0")
	p.says(t, "bin/slimfaas -n slimfaas-demo wake hello", "hello wakes")
	eventually(t, 5*time.Second, "hello is woken", func() error {
		if wanted, _ := replicas(t, "deployment", "hello"); wanted != 1 {
			return errNotYet
		}
		return nil
	})
	p.done(t)
}

// TestMigrationLineByLine: an upstream SlimFaas is replaced beside its functions.
func TestMigrationLineByLine(t *testing.T) {
	needsCluster(t)
	if !full() {
		t.Skip("installs again and again: make e2e-kube-full has it")
	}
	p := open(t, "docs/migrate-from-slimfaas.md", "", "")
	removeOurs(t, overlay)
	kubectl(t, "create", "namespace", namespace)
	// Upstream's own, of which only the names matter: its image is not here.
	apply(t, `---
apiVersion: v1
kind: Service
metadata: {name: slimfaas}
spec: {selector: {app: slimfaas}, ports: [{name: http, port: 5000}, {name: slimfaas, port: 3262}]}
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas-nodeport}
spec: {type: NodePort, selector: {app: slimfaas}, ports: [{name: http, port: 5000, targetPort: 5000, nodePort: 30021}]}
`+strings.Replace(strings.Replace(fn("StatefulSet", "slimfaas"), "slimfaas/demo-function:dev", "axaguildev/slimfaas:latest", 1), `SlimFaas/Function: "true"`, `x: "y"`, 1)+
		fn("Deployment", "asleep", "TimeoutSecondBeforeSetReplicasMin", "600")+strings.Replace(fn("Deployment", "awake", "TimeoutSecondBeforeSetReplicasMin", "600"), "replicas: 0", "replicas: 1", 1))
	p.run(t, "kubectl -n slimfaas-demo delete statefulset slimfaas")
	p.run(t, "kubectl -n slimfaas-demo delete service slimfaas")
	p.writeFile(t, "my-overlay/kustomization.yaml")
	p.run(t, "kubectl apply -k my-overlay")
	rolledOutIn(t, namespace, 3)
	for function, want := range map[string]int{"awake": 1, "asleep": 0} {
		if got, _ := replicas(t, "deployment", function); got != want {
			t.Errorf("%s has %d replicas", function, got)
		}
		eventually(t, 30*time.Second, function+" answers", func() error { return get("/function/" + function + "/hello/x") })
	}
	p.done(t)
}

// removeOurs takes an installation away, and waits until its namespace is gone.
func removeOurs(t *testing.T, path string) {
	t.Helper()
	kubectl(t, "delete", "-k", path, "--ignore-not-found", "--timeout=120s")
}

// openKubernetesPage opens docs/kubernetes.md and writes the reader's overlay. Only placeholders are replaced.
func openKubernetesPage(t *testing.T) *page {
	t.Helper()
	p := open(t, "docs/kubernetes.md", "", "", "your/http-server", "slimfaas/demo-function:dev", "registry.example.com/slimfaas/", "slimfaas/", "your-tag", "next")
	p.writeFile(t, "my-overlay/kustomization.yaml")
	return p
}

// TestDocumentedOverlaysBuild builds the overlays of the guides where the guides put them. It needs no cluster.
func TestDocumentedOverlaysBuild(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("needs kubectl")
	}
	build := func(p *page, want ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "kubectl", "kustomize", filepath.Join(p.dir, "my-overlay")).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", p.path, err, out)
		}
		for _, text := range want {
			if !strings.Contains(string(out), text) {
				t.Errorf("the overlay of %s lacks %q", p.path, text)
			}
		}
		if strings.Contains(string(out), "EDGE_WORKERS_OPEN") || strings.Contains(string(out), "Data__DefaultVisibility") {
			t.Errorf("the overlay of %s opens what the demo opens", p.path)
		}
		return string(out)
	}
	migration := open(t, "docs/migrate-from-slimfaas.md", "", "")
	migration.writeFile(t, "my-overlay/kustomization.yaml")
	build(migration, "name: slimfaas-jobs")

	p := openKubernetesPage(t)
	build(p, "image: slimfaas/edge:next", "name: slimfaas-certs-next", "EDGE_TRUSTED_PROXIES")
	p.writeFile(t, "my-overlay/shop/kustomization.yaml")
	p.addToOverlay(t, p.block(t, "components/selected-namespaces"))
	p.addToOverlay(t, p.block(t, "components/five-queue-nodes"))
	out := build(p, "replicas: 5", "slimfaas-queue-4=", "QUEUE_JOIN", "value: shop\n", "namespace: shop\n")
	for document := range strings.SplitSeq(out, "\n---\n") {
		if strings.Contains(document, "\nkind: ClusterRoleBinding\n") && strings.Contains(document, "ServiceAccount") {
			t.Errorf("the scaler keeps a cluster-wide permission:\n%s", document)
		}
	}
}

// TestKubernetesPageLineByLine types the commands of docs/kubernetes.md, and the procedures of docs/operations.md, with kustomize.
// TestHelmInProduction in ../helm does the same with the chart.
func TestKubernetesPageLineByLine(t *testing.T) {
	needsCluster(t)
	if !full() {
		t.Skip("installs again and again: make e2e-kube-full has it")
	}
	const system, status = "slimfaas-system", "kubectl -n slimfaas-system exec slimfaas-queue-0 -- /queue status"
	p := openKubernetesPage(t)
	for line := range p.commands {
		if strings.HasPrefix(line, "helm ") || strings.Contains(line, " create secret ") || strings.HasPrefix(line, "kubectl create namespace ") {
			p.leave(line, "TestHelmInProduction has it")
		}
	}
	for _, line := range []string{"kubectl delete pod", "kubectl set env", "kubectl delete -k"} {
		p.leave(line, "prose")
	}
	p.leave("kubectl apply edit-last-applied deployment/NAME", "it opens an editor")
	p.leave("kubectl drain <node> --ignore-daemonsets --delete-emptydir-data", "the only node cannot be drained")
	removeOurs(t, overlay)

	// One installation after the other: two scalers over the same functions would fight.
	singleNode := filepath.Join(repository, "deploy/kubernetes/overlays/single-node")
	t.Cleanup(func() {
		removeOurs(t, singleNode)
		removeOurs(t, filepath.Join(p.dir, "my-overlay"))
		kubectl(t, "delete", "namespace", "shop", "--ignore-not-found")
	})
	kubectl(t, "apply", "-k", singleNode)
	rolledOutIn(t, "slimfaas", 1)
	removeOurs(t, singleNode)

	// This cluster has one node for all queue nodes.
	p.addToOverlay(t, "patches:\n  - {target: {kind: StatefulSet}, patch: '[{op: remove, path: /spec/template/spec/affinity}]'}\n")
	applyOverlay := func(queueNodes int) {
		t.Helper()
		p.run(t, "kubectl apply -k my-overlay")
		p.runBlock(t, "rollout status deployment/slimfaas-scaler")
		rolledOutIn(t, system, queueNodes)
	}
	callHello := func() {
		t.Helper()
		url := "http://" + kubectl(t, "get", "service", "slimfaas", "-n", system, "-o", "jsonpath={.spec.clusterIP}") + ":5000/function/hello.shop/"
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
	p.run(t, "kubectl create namespace shop")
	p.run(t, "kubectl label namespace shop slimfaas.io/functions=true")
	p.runBlock(t, "create deployment hello")
	callHello()

	p.says(t, "bin/slimfaas -n slimfaas-system explain hello.shop", "hello.shop ")
	p.runBlock(t, "get lease slimfaas-scaler")
	p.run(t, "kubectl -n slimfaas-system create job --from=cronjob/slimfaas-certs-renew renew-now")
	kubectl(t, "wait", "-n", system, "--for=condition=complete", "--timeout=60s", "job/renew-now")

	// Leaving out replicas, as "GitOps" advises, keeps the current number.
	manifest := strings.Replace(fn("Deployment", "gitops", "TimeoutSecondBeforeSetReplicasMin", "600"), "\n  replicas: 0", "", 1)
	applyInShop := func(manifest string, flags ...string) {
		t.Helper()
		if _, err := try(t.Context(), manifest, append([]string{"apply", "-n", "shop", "-f", "-"}, flags...)...); err != nil {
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

	operations := open(t, "docs/operations.md", "## On Kubernetes\n", "\n## ")
	operations.words = strings.NewReplacer("<installation id>", strings.Fields(operations.run(t, status))[1])
	operations.runBlock(t, "/queue backup")
	operations.runBlock(t, "create configmap slimfaas-queue-rejoin")
	operations.says(t, status, "leader")
	operations.runBlock(t, "restore-queue.sh")
	operations.says(t, status, "leader")
	operations.done(t)

	// Both changes must survive the next apply.
	p.writeFile(t, "my-overlay/shop/kustomization.yaml")
	p.addToOverlay(t, p.block(t, "components/selected-namespaces"))
	p.addToOverlay(t, p.block(t, "components/five-queue-nodes"))
	p.run(t, "kubectl apply -k my-overlay")
	p.runBlock(t, "/queue add")
	applyOverlay(5)
	p.says(t, status, "slimfaas-queue-4")
	for ns, want := range map[string]string{"shop": "yes", "default": "no"} {
		got, _ := try(t.Context(), "", "auth", "can-i", "list", "pods", "-n", ns, "--as=system:serviceaccount:"+system+":slimfaas-scaler") // "no" is exit status 1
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
	if out := p.run(t, status); strings.Contains(out, "slimfaas-queue-4") {
		t.Errorf("still a member: %s", out)
	}

	kubectl(t, "scale", "-n", "shop", "deployment/hello", "--replicas=0")
	p.runBlock(t, "/edge wake-all")
	p.run(t, "kubectl delete -k my-overlay --ignore-not-found -l 'app.kubernetes.io/component!=namespace'")
	if got := kubectl(t, "get", "-n", "shop", "deployment/hello", "-o", "jsonpath={.status.readyReplicas}"); got != "1" {
		t.Errorf("hello has %q ready replicas after the removal", got)
	}
	kinds := "deployments,statefulsets,services,cronjobs,hpa,pdb,networkpolicies,roles,clusterroles,clusterrolebindings,validatingadmissionpolicies"
	if left := kubectl(t, "get", kinds, "-n", system, "-o", "name"); strings.Contains(left, "slimfaas") {
		t.Errorf("removed, yet there is %s", left)
	}
	applyOverlay(3) // on the Secrets and volumes that stayed
	callHello()
	p.run(t, "kubectl delete -k my-overlay --ignore-not-found")
	p.done(t)
}

func rolledOutIn(t *testing.T, ns string, nodes int) {
	t.Helper()
	for _, part := range []string{"statefulset/slimfaas-queue", "deployment/slimfaas-scaler", "deployment/slimfaas-edge"} {
		if _, err := try(t.Context(), "", "rollout", "status", "-n", ns, part, "--timeout=120s"); err != nil {
			t.Log(kubectl(t, "get", "pods,events", "-n", ns))
			t.Fatal(err)
		}
	}
	if got := kubectl(t, "get", "statefulset", "slimfaas-queue", "-n", ns, "-o", "jsonpath={.status.readyReplicas}"); got != fmt.Sprint(nodes) {
		t.Errorf("%s nodes of the queue are ready, want %d", got, nodes)
	}
}
