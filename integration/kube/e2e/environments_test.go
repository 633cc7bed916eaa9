package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const chartDir = "../../../deploy/helm/slimfaas"

var (
	// originReceivers are the manifests of everything that gets requests in an environment.
	originReceivers = originDeployment("api",
		`SlimFaas/SubscribeEvents: paid, SlimFaas/SubscribeStream: "orders,Private:refunds"`, originContainer("[serve]")) +
		originDeployment("batch", `SlimFaas/DefaultVisibility: Private`, `{name: main, image: "slimfaas/demo-function:dev", `+
			`args: [--ws-mode, --ws-url, "ws://slimfaas.`+chartNamespace+`:5003/ws", --function-name, pdf]}`) + `---
apiVersion: batch/v1
kind: CronJob
metadata: {name: payout, annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}}
spec:
  suspend: true
  schedule: "0 0 * * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [` + originContainer("[]") + `]}}}}
`
	// originSenders are a function and an ordinary pod that keep sending, and a Job that sends as it starts.
	originSenders = originDeployment("web", `SlimFaas/DefaultVisibility: Public`,
		originContainer("[repeat, sync, async, callback, event, stream, private, worker]")) +
		originDeployment("tool", "", originContainer("[repeat, event, stream, sync, worker]")) +
		originJob("seed", "event, stream, sync, async, worker, job")
)

// startEnvironment deploys the same manifests as in every other environment.
func startEnvironment(t *testing.T, name string) {
	t.Helper()
	deployIn(t, name, originReceivers)
	awaitEdgeOutput(t, "pdf."+name, "ls")
	awaitEdgeOutput(t, "refunds@"+name, "streams")
	awaitOneReplica(t, "api."+name)
	deployIn(t, name, originSenders)
}

// awaitOneReplica waits until a function takes calls.
func awaitOneReplica(t *testing.T, function string) {
	t.Helper()
	awaitJobResponse(t, "GET /status-function/"+function, "", 200, `"NumberReady":1`)
}

// verifyEnvironment checks that a namespace has got all of its own requests and of outside, and no others.
func verifyEnvironment(t *testing.T, name string, outside []string) {
	t.Helper()
	kubectl(t, "wait", "-n", name, "--for=condition=Complete", "jobs", "--all", "--timeout=120s")
	var sent []string
	eventually(t, time.Minute, name+" has sent every kind of request", func() error {
		sent = readRequestLog(t, name).sent
		for kind := range strings.FieldsSeq("sync async callback event stream private worker job") {
			if !slices.ContainsFunc(sent, func(id string) bool { return strings.Contains(id, "_"+kind+"_") }) {
				return fmt.Errorf("no %s; failed: %q", kind, readRequestLog(t, name).failed)
			}
		}
		return nil
	})
	l := awaitReceived(t, name, slices.Concat(sent, outside))
	if len(l.failed) > 0 {
		t.Errorf("%d requests of %s failed, want none; the first: %s", len(l.failed), name, l.failed[0])
	}
	for id := range l.got {
		if !strings.HasPrefix(id, name+"_") && !slices.Contains(outside, id) {
			t.Errorf("%s got %s, which was not for it", name, id)
		}
	}
	t.Logf("figure %s: %d requests of its own and %d from outside arrived", name, len(sent), len(outside))
}

// TestEnvironmentsStayApart runs the same manifests in production and staging, while previews come and go.
func TestEnvironmentsStayApart(t *testing.T) {
	previews := []string{"pr-1", "pr-2", "pr-3"}
	prepareEnvironments(t, append(previews, "production", "staging")...)
	helmInstall(t, chartDir, "tag=dev", "defaultNamespace=production")
	startEnvironment(t, "staging") // first, so that production finds every name in use
	startEnvironment(t, "production")
	stopWebhooks := sendFromOutside(t, "production", "/publish-event/paid/", "/publish-stream/orders/", "/async-function/pdf/")
	for _, name := range previews {
		startEnvironment(t, name)
		var named []string
		for _, route := range []string{
			"/publish-event/paid@%s/", "/publish-stream/orders@%s/", "/async-function/pdf.%s/", "/function/api.%s/",
		} {
			id, err := postFromOutside("named", fmt.Sprintf(route, name))
			if err != nil {
				t.Fatal(err)
			}
			named = append(named, id)
		}
		verifyEnvironment(t, name, named)
		kubectl(t, "delete", "namespace", name, "--wait=false")
	}

	// A pod names another namespace, which opens nothing private there.
	deployIn(t, "staging", originJob("visit", `":publish-event:paid@production:", ":publish-stream:orders@production:"`))
	kubectl(t, "wait", "-n", "staging", "--for=condition=Complete", "job/visit", "--timeout=120s")
	visits := slices.DeleteFunc(readRequestLog(t, "staging").sent, func(id string) bool { return !strings.Contains(id, "@") })
	if len(visits) != 2 {
		t.Errorf("accepted requests for production = %q, want 2", visits)
	}
	kubectl(t, "delete", "-n", "staging", "job/visit", "--cascade=foreground")
	if _, err := postFromOutside("named", "/publish-stream/refunds@production/"); err == nil {
		t.Error("an unassigned caller has published to a private stream")
	}
	kubectl(t, append([]string{"wait", "--for=delete", "--timeout=180s", "namespace"}, previews...)...)
	verifyEnvironment(t, "production", slices.Concat(stopWebhooks(), visits))
	verifyEnvironment(t, "staging", nil)
}

// TestEnvironmentsKeepBacklogsInUpgrade upgrades the base commit under traffic, while its shared and private streams
// have backlogs.
func TestEnvironmentsKeepBacklogsInUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_COMMIT")
	if base == "" {
		t.Skip("needs the images of an earlier commit: make e2e-kube BASE=REF")
	}
	prepareEnvironments(t, "production", "staging")
	dir := t.TempDir()
	extract := exec.CommandContext(t.Context(), "bash", "-c", `git -C ../../.. archive "$0" deploy/helm | tar -x -C "$1"`, base, dir)
	if out, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("extracting the chart of %s: %v\n%s", base, err, out)
	}
	helmInstall(t, filepath.Join(dir, "deploy/helm/slimfaas"), "tag=base")
	for name, streams := range map[string]string{"production": "orders,Private:refunds", "staging": "orders"} {
		deployIn(t, name, originDeployment("api", `SlimFaas/SubscribeStream: "`+streams+`"`, originContainer("[serve]")))
		awaitEdgeOutput(t, "api."+name, "streams")
		awaitEdgeOutput(t, "aused", "pause", "api."+name)
	}
	for name, kinds := range map[string]string{"production": "stream, private", "staging": "stream"} {
		deployIn(t, name, originDeployment("web", `SlimFaas/DefaultVisibility: Public`, originContainer("[repeat, "+kinds+"]")))
	}
	var forBoth []string
	for range 20 {
		id, err := postFromOutside("both", "/publish-stream/orders/")
		if err != nil {
			t.Fatal(err)
		}
		forBoth = append(forBoth, id)
	}
	stopWebhooks := sendFromOutside(t, "webhook", "/publish-stream/orders/")
	helmInstall(t, chartDir, "tag=dev", "defaultNamespace=production")
	awaitEdgeOutput(t, `share the stream "orders"`, "doctor")
	late, err := postFromOutside("late", "/publish-stream/orders/")
	if err != nil {
		t.Fatal(err)
	}
	outside := map[string][]string{"production": slices.Concat(forBoth, stopWebhooks(), []string{late}), "staging": forBoth}
	for name, other := range map[string]string{"production": "staging", "staging": "production"} {
		awaitEdgeOutput(t, "api."+name, "resume", "api."+name)
		awaitOneReplica(t, "api."+name)
		sent := readRequestLog(t, name).sent
		l := awaitReceived(t, name, slices.Concat(sent, outside[name]))
		if len(l.failed) > 0 {
			t.Errorf("%d requests of %s failed, want none; the first: %s", len(l.failed), name, l.failed[0])
		}
		for id := range l.got {
			if strings.HasPrefix(id, other+"_") || (id == late && name == "staging") {
				t.Errorf("%s got %s, which was not for it", name, id)
			}
		}
		t.Logf("figure %s: %d messages of its own and %d from outside arrived", name, len(sent), len(outside[name]))
	}
}
