package kube

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// minimalRole lets the user %[1]s watch and scale workloads, and adds the rules %[2]s.
const minimalRole = `
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: scaler}
rules:
  - {apiGroups: [""], resources: [pods, services], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}%[2]s
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: scaler}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scaler}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: %[1]s}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: slimfaas-sleeping}
`

const optionalRules = `
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [slimfaas-sleeping], verbs: [get, patch]}`

// protectionTest is a namespace from createTestNamespace, and a kubeconfig for a user with limited
// permissions in it.
type protectionTest struct {
	t                     *testing.T
	namespace, kubeconfig string
}

func newProtectionTest(t *testing.T, rules string) *protectionTest {
	t.Helper()
	namespace, config := createTestNamespace(t)
	p := &protectionTest{t: t, namespace: namespace, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
	kubectl(t, fmt.Sprintf(minimalRole, namespace, rules), "-n", namespace, "apply", "-f", "-")
	for _, auth := range config.AuthInfos {
		auth.Impersonate = p.namespace
	}
	if err := clientcmd.WriteToFile(*config, p.kubeconfig); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *protectionTest) kubectl(args ...string) string {
	p.t.Helper()
	return kubectl(p.t, "", append([]string{"-n", p.namespace}, args...)...)
}

// startLeader runs a leading driver until stop is called or the test ends.
func (p *protectionTest) startLeader() (d *Driver, stop func()) {
	p.t.Helper()
	d, err := New(Options{Kubeconfig: p.kubeconfig, Own: p.namespace})
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	var work sync.WaitGroup
	stop = func() {
		cancel()
		work.Wait()
	}
	p.t.Cleanup(stop)
	recorder := &scaleRecorder{scales: map[string]orchestrator.Scaled{}, changed: make(chan struct{}, 1)}
	work.Go(func() { _ = d.Watch(ctx, recorder) })
	recorder.waitForFunction(p.t, "single")
	work.Go(func() { d.Maintain(ctx, func(string, string) bool { return false }) })
	return d, stop
}

func (p *protectionTest) wakeAndSleep(d *Driver, name string) {
	p.t.Helper()
	for _, replicas := range []int{1, 0} {
		if _, err := d.Scale(p.t.Context(), orchestrator.Request{Function: name, Replicas: replicas}); err != nil {
			p.t.Fatal(err)
		}
	}
}

// annotate replaces the annotations of a Deployment's pod template with a JSON object.
func (p *protectionTest) annotate(name, annotations string) {
	p.t.Helper()
	p.kubectl("patch", "deployment", name, "--type=json", "-p",
		`[{"op":"replace","path":"/spec/template/metadata/annotations","value":`+annotations+`}]`)
}

// waitFor waits until the text that read returns contains want.
func (p *protectionTest) waitFor(want string, read func() string) {
	p.t.Helper()
	var got string
	found := false
	defer func() {
		if !found {
			p.t.Logf("last read: %s", got)
		}
	}()
	testkit.Eventually(p.t, 30*time.Second, want, func() bool {
		got = read()
		found = strings.Contains(got, want)
		return found
	})
}

func (p *protectionTest) replicas() string {
	return p.kubectl("get", "deployments", "-o", "jsonpath={range .items[*]}{.metadata.name}={.spec.replicas} {end}")
}

func TestConformanceOfRestoreWhileNoScalerRuns(t *testing.T) {
	t.Parallel()
	p := newProtectionTest(t, optionalRules)
	d, stop := p.startLeader()
	for _, name := range []string{"held", "single", "pair"} {
		p.wakeAndSleep(d, name)
	}
	describe := func(name string) func() string {
		return func() string { return p.kubectl("describe", "deployment", name) }
	}
	p.waitFor("Scaled from 0 to 1", describe("pair"))
	p.waitFor("Scaled from 1 to 0", describe("pair"))
	stop()

	p.kubectl("scale", "deployment", "held", "--replicas=1")
	p.kubectl("scale", "deployment", "held", "--replicas=0")
	p.annotate("held", `{}`)
	p.annotate("pair", `{}`)
	p.annotate("single", `{"SlimFaas/Function":"true","SlimFaas/ReplicasMin":"many"}`)
	p.startLeader()
	p.waitFor("held=0 pair=2 single=0", p.replicas)
	p.waitFor(reasonNotRestored, describe("held"))
	p.waitFor(reasonInvalidAnnotations, describe("single"))
}

func TestConformanceOfRestoreWithoutOptionalPermissions(t *testing.T) {
	t.Parallel()
	p := newProtectionTest(t, "")
	d, _ := p.startLeader()
	p.wakeAndSleep(d, "pair")
	p.annotate("held", `{}`) // its 0 is from the manifest
	p.annotate("pair", `{"SlimFaas/Function":"false"}`)
	p.waitFor("held=0 pair=2 single=0", p.replicas)
}

func TestConformanceOfWarnings(t *testing.T) {
	t.Parallel()
	p := newProtectionTest(t, "")
	d, _ := p.startLeader()
	notes := func(name string) func() string {
		return func() string {
			w, _, _ := d.lookupFunction(name)
			return fmt.Sprint(w.Wanted, w.Notes)
		}
	}
	p.waitFor("sets spec.replicas", notes("single"))
	kubectl(t, fmt.Sprintf(deploymentManifest, p.namespace, "applied", 1, ""), "apply", "--server-side", "-f", "-")
	p.waitFor("sets spec.replicas", notes("applied"))
	kubectl(t, strings.Replace(fmt.Sprintf(deploymentManifest, p.namespace, "clean", 1, ""), "replicas: 0", "", 1),
		"apply", "-f", "-")
	p.waitFor("1 []", notes("clean"))

	p.kubectl("expose", "deployment", "clean", "--port=8080")
	p.waitFor("Service clean selects its pods", notes("clean"))
	undoSleep := func(command ...string) {
		if _, err := d.Scale(t.Context(), orchestrator.Request{Function: "clean"}); err != nil {
			t.Fatal(err)
		}
		p.kubectl(command...)
		p.waitFor("1 [", notes("clean"))
	}
	for range minResetsForWarning {
		undoSleep("scale", "deployment", "clean", "--replicas=1")
	}
	// The API server records no field manager for a change from 0 through the scale subresource.
	p.waitFor("keeps resetting its replicas to 1", notes("clean"))
	undoSleep("patch", "deployment", "clean", "--field-manager=gitops", "-p", `{"spec":{"replicas":1}}`)
	p.waitFor(`(field manager "gitops") keeps resetting its replicas to 1`, notes("clean"))
}
