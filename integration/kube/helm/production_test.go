package helm

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"helm.sh/helm/v3/pkg/chartutil"
	"sigs.k8s.io/yaml"
)

const (
	kubernetesPage  = "docs/operations/kubernetes.md"
	maintenancePage = "docs/operations/kubernetes-maintenance.md"
	uninstallPage   = "docs/operations/uninstall.md"
	operationsPage  = "docs/operations/queue.md"
	recoveryPage    = "docs/operations/queue-recovery.md"
	kubectlSystem   = "kubectl -n slimfaas-system "
	queueStatusCmd  = kubectlSystem + "exec slimfaas-queue-0 -- /queue status"
	apiKey          = "test-key-of-a-caller"
	edgeHost        = "functions.example.com"
)

// TestHelmInProduction follows the docs through the lifecycle of a production installation,
// with a three-tier application under load.
func TestHelmInProduction(t *testing.T) {
	if os.Getenv("KUBECONFIG_E2E") == "" || os.Getenv("HELM") == "" {
		t.Skip("needs a cluster (KUBECONFIG_E2E) and helm (HELM): make e2e-kube-full has both")
	}
	op := newOperator(t)
	op.editValues("queue: {podAntiAffinityPreset: soft}") // this cluster has one node
	op.install()
	op.runShell("kubectl label namespace slimfaas-system pod-security.kubernetes.io/enforce=restricted")
	op.runShell("kubectl apply -f " + op.repoRoot + "/integration/kube/helm/testdata/shop.yaml")

	edge := &edgeClient{
		url:    "http://" + op.runShell(kubectlSystem+"get service slimfaas -o jsonpath={.spec.clusterIP}") + ":5000",
		client: &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	op.waitFor("the edges refuse a call without a key", func() error {
		_, err := edge.call(http.MethodGet, "/function/frontend.shop/", "", http.StatusUnauthorized)
		return err
	})
	const readyReplicasCmd = "kubectl -n shop get deployments,statefulsets -o jsonpath={.items[*].status.readyReplicas}"
	op.waitForOutput(readyReplicasCmd, "")
	if _, err := edge.call(http.MethodGet, "/function/frontend.shop/", apiKey, http.StatusOK); err != nil {
		t.Fatalf("cold call: %v", err)
	}
	if pods := op.runShell("kubectl -n shop get pods -o name"); strings.Count(pods, "pod/") != 3 {
		t.Fatalf("the cold call did not start all three tiers:\n%s", pods)
	}

	load := startLoad(t, edge)
	op.editValues("tag: next")
	op.upgradeRelease()
	// changes the pod of the Job that the first upgrade has created, which stays for an hour
	op.editValues("nodeSelector: {kubernetes.io/os: linux}")
	op.upgradeRelease()
	op.runDocBlock(maintenancePage, "rollout status deployment/slimfaas-scaler")
	op.waitForQueue(3) // the last pod can be ready before it has caught up

	const healthyContainerIDsCmd = kubectlSystem +
		"get pods slimfaas-queue-0 slimfaas-queue-2 -o jsonpath={.items[*].status.containerStatuses[0].containerID}"
	const volumeNameCmd = kubectlSystem + "get pvc data-slimfaas-queue-1 -o jsonpath={.spec.volumeName}"
	containers, oldVolume := op.runShell(healthyContainerIDsCmd), op.runShell(volumeNameCmd)
	op.placeholders = strings.NewReplacer("<installation id>", strings.Fields(op.runShell(queueStatusCmd))[1])
	op.runDocBlock(recoveryPage, "create configmap slimfaas-queue-rejoin")
	op.waitForQueue(3)
	if op.runShell(healthyContainerIDsCmd) != containers {
		t.Error("replacing one volume restarted another node")
	}
	if op.runShell(volumeNameCmd) == oldVolume {
		t.Error("the node still has its old volume")
	}
	op.waitForOutput("kubectl get pv "+oldVolume+" -o jsonpath={.status.phase}", "Released")

	op.editValues("queue: {replicas: 5}")
	if _, err := op.tryShell(op.upgradeCommand()); err == nil || !strings.Contains(err.Error(), "queue.join") {
		t.Fatalf("growing without queue.join: %v", err)
	}
	op.editValues(op.findBlock(maintenancePage, "# change in my-values.yaml"))
	op.upgradeRelease()
	op.runDocBlock(maintenancePage, "/queue add")
	op.upgradeRelease() // must keep the five nodes
	op.waitForQueue(5)
	load.stopAndCheck(op)

	startedAt := time.Now()
	op.runShell(kubectlSystem + "delete --timeout=30s $(" + kubectlSystem +
		"get pods -l app.kubernetes.io/component=edge -o name | head -1)")
	t.Logf("figure an idle edge exits after %v", time.Since(startedAt).Round(100*time.Millisecond))

	enqueueDelayed := func() string {
		header, err := edge.call(http.MethodPost, "/async-function/frontend.shop/hello/later", apiKey, http.StatusAccepted,
			"SlimFaas-Delay", "1h")
		if err != nil {
			t.Fatal(err)
		}
		return "/async-calls/" + header.Get("SlimFaas-Element-Id")
	}
	callInBackup := enqueueDelayed()
	op.runDocBlock(operationsPage, "-- /queue backup")
	callAfterBackup := enqueueDelayed()
	op.runDocBlock(operationsPage, "restore-queue.sh")
	op.waitForQueue(5)
	for path, status := range map[string]int{callInBackup: http.StatusOK, callAfterBackup: http.StatusNotFound} {
		op.waitFor("the queue has the calls of the backup", func() error {
			_, err := edge.call(http.MethodGet, path, apiKey, status)
			return err
		})
	}

	op.waitForOutput("kubectl -n shop get deployments,statefulsets -o jsonpath={.items[*].spec.replicas}", "0 0 0")
	op.runDocBlock(uninstallPage, "helm uninstall")
	op.waitForOutput(
		kubectlSystem+"get deployments,statefulsets,jobs,configmaps -l app.kubernetes.io/part-of=slimfaas -o name", "")
	op.waitForOutput(kubectlSystem+"get pods -l app.kubernetes.io/component=scaler -o name", "")
	op.waitForOutput(readyReplicasCmd, "1 1 1")
	op.waitForOutput("kubectl -n blog get deployment blog -o jsonpath={.status.readyReplicas}", "2")
	if remaining := op.runShell("kubectl get roles,rolebindings,validatingadmissionpolicies -A -o name"); strings.Contains(
		remaining, ".slimfaas-system") {
		t.Errorf("the uninstall left permissions behind:\n%s", remaining)
	}
}

// operator runs shell commands as a cluster operator would, in a directory that contains deploy/ and
// my-values.yaml.
type operator struct {
	t             *testing.T
	dir, repoRoot string
	values        map[string]any
	placeholders  *strings.Replacer
}

func newOperator(t *testing.T) *operator {
	t.Helper()
	repository, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	op := &operator{t: t, dir: t.TempDir(), repoRoot: repository, placeholders: strings.NewReplacer()}
	for name, target := range map[string]string{"deploy": filepath.Join(repository, "deploy"), "helm": os.Getenv("HELM")} {
		if err := os.Symlink(target, filepath.Join(op.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	op.values, err = chartutil.ReadValuesFile(filepath.Join(repository, "deploy/helm/examples/production.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	op.runShell("kubectl delete namespace slimfaas-system shop blog --ignore-not-found") // waits for an earlier cleanup
	t.Cleanup(func() {
		if t.Failed() {
			out, err := op.tryShell(`kubectl get pods,pvc,jobs -A; kubectl get events -A --field-selector type=Warning | tail -30
				kubectl -n slimfaas-system logs -l app.kubernetes.io/part-of=slimfaas --prefix --tail=15`)
			t.Log(out, err)
		}
		op.runShell("helm uninstall slimfaas -n slimfaas-system --no-hooks --ignore-not-found")
		// If an edge is left, Kubernetes checks the namespace again only after half of its grace period, or 136 s.
		op.waitForText(kubectlSystem+"delete pods --all --now", "No resources found")
		op.runShell("kubectl delete namespace slimfaas-system shop blog --ignore-not-found --wait=false")
	})
	return op
}

func (op *operator) tryShell(command string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(op.t.Context()), 6*time.Minute)
	defer cancel()
	out, err := runCommand(ctx, "", "bash", "-ec", `cd "$0"; PATH=$0:$PATH; `+command, op.dir)
	return strings.TrimSpace(out), err
}

func (op *operator) runShell(command string) string {
	op.t.Helper()
	out, err := op.tryShell(command)
	if err != nil {
		op.t.Fatal(err)
	}
	return out
}

var codeBlockPattern = regexp.MustCompile("(?ms)^```(\\w*)[^\n]*\n(.*?)^```$")

// findBlock returns the first sh or yaml code block of a page that contains a text.
func (op *operator) findBlock(page, substring string) string {
	op.t.Helper()
	text, err := os.ReadFile(filepath.Join(op.repoRoot, page))
	if err != nil {
		op.t.Fatal(err)
	}
	for _, match := range codeBlockPattern.FindAllStringSubmatch(string(text), -1) {
		language, block := match[1], match[2]
		if (language == "sh" || language == "yaml") && strings.Contains(block, substring) {
			return block
		}
	}
	op.t.Fatalf("%s has no block with %q", page, substring)
	return ""
}

// runDocBlock runs the first code block of a page that contains the given text.
func (op *operator) runDocBlock(page, substring string) {
	op.t.Helper()
	startedAt := time.Now()
	out := op.runShell(op.placeholders.Replace(op.findBlock(page, substring)))
	op.t.Logf("figure %s: %v\n%s", substring, time.Since(startedAt).Round(100*time.Millisecond), out)
}

func (op *operator) upgradeCommand() string {
	return op.findBlock(maintenancePage, "helm upgrade")
}

func (op *operator) upgradeRelease() {
	op.t.Helper()
	op.runShell(op.upgradeCommand())
}

func (op *operator) writeFile(name, content string) {
	op.t.Helper()
	if err := os.WriteFile(filepath.Join(op.dir, name), []byte(content), 0o600); err != nil {
		op.t.Fatal(err)
	}
}

// editValues merges changes into my-values.yaml.
func (op *operator) editValues(changes string) {
	op.t.Helper()
	op.values = chartutil.CoalesceTables(parseValues(op.t, changes), op.values)
	text, err := yaml.Marshal(op.values)
	if err != nil {
		op.t.Fatal(err)
	}
	op.writeFile("my-values.yaml", string(text))
}

// writeCertificate writes a self-signed tls.crt and its tls.key.
func (op *operator) writeCertificate() {
	op.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		op.t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: edgeHost}, // curl rejects an empty issuer
		DNSNames:  []string{edgeHost},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(24 * time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		op.t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		op.t.Fatal(err)
	}
	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	op.writeFile("tls.crt", string(certificatePEM))
	op.writeFile("tls.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
}

func (op *operator) waitFor(description string, check func() error) {
	op.t.Helper()
	if err := poll(2*time.Minute, 500*time.Millisecond, check); err != nil {
		op.t.Fatalf("timed out waiting until %s: %v", description, err)
	}
}

func (op *operator) waitForOutput(command, want string) {
	op.t.Helper()
	op.waitFor(fmt.Sprintf("`%s` prints %q", command, want), func() error {
		out, err := op.tryShell(command)
		if err == nil && out != want {
			err = fmt.Errorf("it prints %q", out)
		}
		return err
	})
}

// waitForQueue waits until `queue status` reports a healthy cluster with the given number of members.
func (op *operator) waitForQueue(members int) {
	op.t.Helper()
	op.waitForOutput("set -o pipefail; "+queueStatusCmd+" | grep -c ^slimfaas-queue-", fmt.Sprint(members))
}
