package helm

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

const thirdPartyPage = "docs/guides/kubernetes-applications.md"

// newHelm4Operator returns an operator that uses the helm on the PATH. It skips the test unless that is Helm 4.
func newHelm4Operator(t *testing.T) *operator {
	t.Helper()
	program, err := exec.LookPath("helm")
	if os.Getenv("KUBECONFIG_E2E") == "" || err != nil {
		t.Skip("needs a cluster (KUBECONFIG_E2E) and Helm 4 on the PATH")
	}
	if version, _ := runCommand(t.Context(), "", program, "version", "--short"); !strings.Contains(version, "v4.") {
		t.Skip("needs Helm 4 on the PATH, found ", version)
	}
	t.Setenv("HELM", program)
	t.Setenv("HELM_DATA_HOME", t.TempDir())
	op := newOperator(t)
	op.waitForOutput("kubectl get namespace slimfaas-system shop --ignore-not-found -o name", "")
	op.runShell("kubectl create namespace slimfaas-system; kubectl create namespace shop")
	op.values = nil // the chart's defaults
	op.editValues("{queue: {replicas: 1}, scaler: {replicas: 1}, watchNamespaces: [shop]}")
	return op
}

// TestHelm4PutsThirdPartyChartToSleep follows the guide with the chart of `helm create`, which is already running.
func TestHelm4PutsThirdPartyChartToSleep(t *testing.T) {
	op := newHelm4Operator(t)
	op.editValues("{routedServices: {namespaces: [shop]}, podSecurityContext: {runAsUser: 1000, fsGroup: 1000}}")
	op.runShell("helm install slimfaas deploy/helm/slimfaas -n slimfaas-system -f my-values.yaml")
	setTag := func(tag string) {
		op.writeFile("web-values.yaml",
			"{replicaCount: 2, service: {port: 8080}, image: {repository: slimfaas/demo-function, tag: "+tag+"}}")
	}
	setTag("dev")
	op.runShell("helm create web; helm install web ./web -n shop -f web-values.yaml")
	url := "http://" + op.runShell("kubectl -n shop get service web -o jsonpath={.spec.clusterIP}") + ":8080/"
	const replicasCmd = "kubectl -n shop get deployment web -o jsonpath={.spec.replicas}"

	// Annotations alone leave the selector in place.
	op.runShell("kubectl -n shop annotate service web SlimFaas/TargetFunction=web")
	op.runShell("kubectl -n shop annotate deployment web SlimFaas/Function=true")
	const edgeCmd = kubectlSystem + "exec deploy/slimfaas-edge -- /edge "
	op.waitForText(edgeCmd+"explain web", "its callers could not wake it")
	op.waitForText("! "+edgeCmd+"doctor", "shop/web has both a selector")

	op.runDocBlock(thirdPartyPage, "helm plugin install")
	upgrade := func(idleSeconds string) {
		op.writeFile("sleep.yaml", strings.Replace(op.findBlock(thirdPartyPage, "# sleep.yaml"), "600", idleSeconds, 1))
		op.runDocBlock(thirdPartyPage, "helm upgrade")
	}
	upgrade("1")
	op.waitForOutput("kubectl -n shop get pods -o name", "")
	setTag("next")
	upgrade("600")
	op.waitForOutput(replicasCmd, "0")
	if err := getOK(url, "", time.Minute); err != nil {
		t.Fatal(err)
	}
	op.waitForOutput("kubectl -n shop get pods -o jsonpath={.items[*].spec.containers[0].image}",
		"slimfaas/demo-function:next")
	upgrade("1") // the scaler owns the replicas now
	op.waitForOutput(replicasCmd, "0")

	op.waitForText(kubectlSystem+"get configmap slimfaas-sleeping -o jsonpath={.data}", "web")
	op.editValues("{watchNamespaces: [], routedServices: {namespaces: []}, edge: {autoscaled: true}}")
	if notes := op.runShell(op.upgradeCommand()); !strings.Contains(notes, "-n shop scale deployment/web --replicas=1") {
		t.Errorf("the notes do not name the workload that is left asleep:\n%s", notes)
	}
	const edgesCmd = kubectlSystem + "get deployment slimfaas-edge -o jsonpath={.spec.replicas}"
	op.waitForOutput(edgesCmd, "2")
	op.runShell(kubectlSystem + "scale deployment slimfaas-edge --replicas=3") // as an autoscaler does
	op.upgradeRelease()
	op.waitForOutput(edgesCmd, "3")
}

func TestHelm4RenderedChartAppliesAcrossVersions(t *testing.T) {
	op := newHelm4Operator(t)
	op.editValues("{jobs: true, jobServiceAccounts: {shop: [backup]}}")
	const render = "set -o pipefail; helm template slimfaas deploy/helm/slimfaas -n slimfaas-system -f my-values.yaml"
	t.Cleanup(func() { op.runShell(render + " | kubectl delete --ignore-not-found --wait=false -f -") })
	for _, change := range []string{"tag: dev", "tag: next", "podLabels: {team: a}", "{}"} {
		op.editValues(change)
		op.runShell(render + " | kubectl apply -f -")
	}
	op.runShell("kubectl -n shop auth can-i use serviceaccounts/backup " +
		"--as=system:serviceaccount:slimfaas-system:slimfaas-scaler")
	op.waitForOutput(kubectlSystem+"get pods -l app.kubernetes.io/component=uninstall -o name", "")
}
