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

// minimalRoleManifest lets the user %[1]s watch and scale workloads, and adds the rules %[2]s.
const minimalRoleManifest = `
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

// optionalRules let the scaler record Events, and save which workloads it has scaled to zero.
const optionalRules = `
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [slimfaas-sleeping], verbs: [get, patch]}`

// limitedUserEnv is a namespace from createTestNamespace, and a kubeconfig for a user with limited
// permissions in it.
type limitedUserEnv struct {
	t                     *testing.T
	namespace, kubeconfig string
}

func newLimitedUserEnv(t *testing.T, extraRules string) *limitedUserEnv {
	t.Helper()
	namespace, config := createTestNamespace(t)
	env := &limitedUserEnv{t: t, namespace: namespace, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
	kubectl(t, fmt.Sprintf(minimalRoleManifest, namespace, extraRules), "-n", namespace, "apply", "-f", "-")
	for _, auth := range config.AuthInfos {
		auth.Impersonate = env.namespace
	}
	if err := clientcmd.WriteToFile(*config, env.kubeconfig); err != nil {
		t.Fatal(err)
	}
	return env
}

func (env *limitedUserEnv) kubectl(args ...string) string {
	env.t.Helper()
	return kubectl(env.t, "", append([]string{"-n", env.namespace}, args...)...)
}

// startLeader runs a driver as the leading scaler would, with Watch and Maintain, until stop is called or the
// test ends.
func (env *limitedUserEnv) startLeader() (d *Driver, stop func()) {
	env.t.Helper()
	d, err := New(Options{Kubeconfig: env.kubeconfig, OwnNamespace: env.namespace})
	if err != nil {
		env.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(env.t.Context())
	var wg sync.WaitGroup
	stop = func() {
		cancel()
		wg.Wait()
	}
	env.t.Cleanup(stop)
	recorder := &scaleRecorder{scales: map[string]orchestrator.ScaleResult{}, changed: make(chan struct{}, 1)}
	wg.Go(func() { _ = d.Watch(ctx, recorder) })
	recorder.waitForFunction(env.t, "single")
	wg.Go(func() { d.Maintain(ctx, func(string, string) bool { return false }) })
	return d, stop
}

func (env *limitedUserEnv) scaleToOneThenZero(d *Driver, name string) {
	env.t.Helper()
	for _, replicas := range []int{1, 0} {
		if _, err := d.Scale(env.t.Context(), orchestrator.ScaleRequest{Function: name, Replicas: replicas}); err != nil {
			env.t.Fatal(err)
		}
	}
}

// setTemplateAnnotations replaces the annotations of a Deployment's pod template with a JSON object.
func (env *limitedUserEnv) setTemplateAnnotations(name, annotations string) {
	env.t.Helper()
	env.kubectl("patch", "deployment", name, "--type=json", "-p",
		`[{"op":"replace","path":"/spec/template/metadata/annotations","value":`+annotations+`}]`)
}

// waitForText waits until the text that read returns contains want.
func (env *limitedUserEnv) waitForText(want string, read func() string) {
	env.t.Helper()
	var got string
	found := false
	defer func() {
		if !found {
			env.t.Logf("last read: %s", got)
		}
	}()
	testkit.Eventually(env.t, 30*time.Second, want, func() bool {
		got = read()
		found = strings.Contains(got, want)
		return found
	})
}

func (env *limitedUserEnv) replicaCounts() string {
	return env.kubectl("get", "deployments", "-o", "jsonpath={range .items[*]}{.metadata.name}={.spec.replicas} {end}")
}

// A workload that SlimFaas scaled to zero is scaled back up (restored) when it stops being a function, even
// if that happened while no scaler ran. "held" is not, because its user has scaled it since.
func TestConformanceOfRestoreWhileNoScalerRuns(t *testing.T) {
	t.Parallel()
	env := newLimitedUserEnv(t, optionalRules)
	d, stop := env.startLeader()
	for _, name := range []string{"held", "single", "pair"} {
		env.scaleToOneThenZero(d, name)
	}
	describe := func(name string) func() string {
		return func() string { return env.kubectl("describe", "deployment", name) }
	}
	env.waitForText("Scaled from 0 to 1", describe("pair"))
	env.waitForText("Scaled from 1 to 0", describe("pair"))
	stop()

	env.kubectl("scale", "deployment", "held", "--replicas=1")
	env.kubectl("scale", "deployment", "held", "--replicas=0")
	env.setTemplateAnnotations("held", `{}`)
	env.setTemplateAnnotations("pair", `{}`)
	env.setTemplateAnnotations("single", `{"SlimFaas/Function":"true","SlimFaas/ReplicasMin":"many"}`)
	env.startLeader()
	env.waitForText("held=0 pair=2 single=0", env.replicaCounts)
	env.waitForText(reasonNotRestored, describe("held"))
	env.waitForText(reasonInvalidAnnotations, describe("single"))
}

func TestConformanceOfRestoreWithoutOptionalPermissions(t *testing.T) {
	t.Parallel()
	env := newLimitedUserEnv(t, "")
	d, _ := env.startLeader()
	env.scaleToOneThenZero(d, "pair")
	env.setTemplateAnnotations("held", `{}`) // not restored: its manifest, not SlimFaas, set it to 0 replicas
	env.setTemplateAnnotations("pair", `{"SlimFaas/Function":"false"}`)
	env.waitForText("held=0 pair=2 single=0", env.replicaCounts)
}

func TestConformanceOfWarnings(t *testing.T) {
	t.Parallel()
	env := newLimitedUserEnv(t, "")
	d, _ := env.startLeader()
	replicasAndWarnings := func(name string) func() string {
		return func() string {
			w, _, _ := d.view.lookupFunction(name)
			return fmt.Sprint(w.DesiredReplicas, w.DriverWarnings)
		}
	}
	env.waitForText("sets spec.replicas", replicasAndWarnings("single"))
	kubectl(t, fmt.Sprintf(deploymentManifest, env.namespace, "applied", 1, ""), "apply", "--server-side", "-f", "-")
	env.waitForText("sets spec.replicas", replicasAndWarnings("applied"))
	kubectl(t, strings.Replace(fmt.Sprintf(deploymentManifest, env.namespace, "clean", 1, ""), "replicas: 0", "", 1),
		"apply", "-f", "-")
	env.waitForText("1 []", replicasAndWarnings("clean"))

	env.kubectl("expose", "deployment", "clean", "--port=8080")
	env.waitForText("Service clean selects its pods", replicasAndWarnings("clean"))
	sleepThenUndoWith := func(command ...string) {
		if _, err := d.Scale(t.Context(), orchestrator.ScaleRequest{Function: "clean"}); err != nil {
			t.Fatal(err)
		}
		env.kubectl(command...)
		env.waitForText("1 [", replicasAndWarnings("clean"))
	}
	for range minResetsForWarning {
		sleepThenUndoWith("scale", "deployment", "clean", "--replicas=1")
	}
	// The API server records no field manager for a change from 0 through the scale subresource.
	env.waitForText("keeps resetting its replicas to 1", replicasAndWarnings("clean"))
	sleepThenUndoWith("patch", "deployment", "clean", "--field-manager=gitops", "-p", `{"spec":{"replicas":1}}`)
	env.waitForText(`(field manager "gitops") keeps resetting its replicas to 1`, replicasAndWarnings("clean"))
}
