package helm

import (
	"net/http"
	"os"
	"testing"
	"time"
)

// TestHelmMaintenanceKeepsCalls follows the docs to grow the queue from one node to three, to replace the internal
// Secrets, and to shrink the queue again. Every stored call must survive each step.
func TestHelmMaintenanceKeepsCalls(t *testing.T) {
	if os.Getenv("KUBECONFIG_E2E") == "" || os.Getenv("HELM") == "" {
		t.Skip("needs a cluster (KUBECONFIG_E2E) and helm (HELM): make e2e-kube-full has both")
	}
	op := newOperator(t)
	// An earlier test's namespace may still be terminating.
	op.waitForOutput("kubectl get namespace slimfaas-system --ignore-not-found -o name", "")
	op.values = nil // the chart's defaults
	op.editValues("{tag: dev, queue: {replicas: 1}}")
	op.runShell("helm install slimfaas deploy/helm/slimfaas -n slimfaas-system --create-namespace -f my-values.yaml")
	op.writeFile("hello.yaml", sleepingFunction)
	op.runShell(kubectlSystem + "apply -f hello.yaml")
	edge := &edgeClient{
		url:    "http://" + op.runShell(kubectlSystem+"get service slimfaas -o jsonpath={.spec.clusterIP}") + ":5000",
		client: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	var callIDs []string
	storeAndCheckCalls := func(voters string) {
		t.Helper()
		op.runDocBlock(maintenancePage, "rollout status deployment/slimfaas-scaler")
		op.waitForOutput(queueStatusCmd+" | grep -cE '^slimfaas-queue-. +(leader|voter) '", voters)
		op.waitFor("the queue accepts a call", func() error {
			header, err := edge.call(http.MethodPost, "/async-function/hello/", "", http.StatusAccepted, "SlimFaas-Delay", "1h")
			if err == nil {
				callIDs = append(callIDs, header.Get("SlimFaas-Element-Id"))
			}
			return err
		})
		for _, id := range callIDs {
			op.waitFor("the queue has the call "+id, func() error {
				_, err := edge.call(http.MethodGet, "/async-calls/"+id, "", http.StatusOK)
				return err
			})
		}
	}
	storeAndCheckCalls("1")

	op.editValues("queue: {replicas: 3, join: true}")
	op.upgradeRelease()
	op.waitForOutput(kubectlSystem+"get pod slimfaas-queue-1 slimfaas-queue-2 -o jsonpath={.items[*].status.phase}",
		"Running Running")
	op.runDocBlock(maintenancePage, "/queue add slimfaas-queue-1=")
	storeAndCheckCalls("3")

	op.runShell(kubectlSystem + "delete secret slimfaas-ca slimfaas-tls slimfaas-bus")
	op.runShell(kubectlSystem + "delete job --all")
	op.upgradeRelease()
	op.runShell(kubectlSystem + "wait job --all --for=condition=complete --timeout=2m")
	op.runShell(kubectlSystem + "delete pod -l app.kubernetes.io/part-of=slimfaas")
	storeAndCheckCalls("3")

	op.runShell(kubectlSystem + "exec slimfaas-queue-0 -- /queue remove slimfaas-queue-1 slimfaas-queue-2")
	op.editValues("queue: {replicas: 1, join: false}")
	op.upgradeRelease()
	storeAndCheckCalls("1")
}
