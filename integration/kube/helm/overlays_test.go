package helm

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// TestChartMatchesOverlays keeps the templates and deploy/kubernetes in step: every overlay and component has
// values that render the same objects.
func TestChartMatchesOverlays(t *testing.T) {
	const productionValues = `
watchNamespaces: ["*"]
edge: {autoscaling: {enabled: true}}
`
	for name, c := range map[string]struct{ overlay, components, namespace, values string }{
		"demo": {"demo", "", namespace, `
nodePort: 30021
jobs: true`},
		"single-node": {"single-node", "", namespace, `
nodePort: 30021
edge: {replicas: 1, env: [{name: EDGE_PEER_ADDRESS, value: none}]}
scaler: {replicas: 1}
queue: {replicas: 1}`},
		"production": {"production", "", systemNamespace, productionValues + "queue: {podAntiAffinityPreset: hard}"},
		"components": {"production", "service-monitor cert-manager labelled-namespaces five-queue-nodes queue-join",
			systemNamespace, productionValues + `
queue: {podAntiAffinityPreset: hard, replicas: 5, join: true}
podMonitor: {enabled: true}
certManager: {enabled: true}
scalePolicy: {labelledNamespaces: true}`},
	} {
		t.Run(name, func(t *testing.T) {
			want := parseObjects(t, kustomize(t, c.namespace, c.overlay, strings.Fields(c.components)))
			delete(want, "Namespace "+c.namespace)

			// The chart's cluster-wide objects are per release, so they have its namespace in their names and conditions.
			text := renderManifest(t, c.namespace, parseValues(t, c.values+"\nuninstallHook: {enabled: false}"))
			got := parseObjects(t, strings.NewReplacer(
				"slimfaas-scaler."+c.namespace, "slimfaas-functions", "."+c.namespace, "", "serviceaccount:"+c.namespace+
					":", "serviceaccount:",
			).Replace(text))
			for _, objects := range []map[string]map[string]any{got, want} {
				for key, object := range objects {
					if strings.HasSuffix(key, " slimfaas-functions") {
						delete(objectAt(object, "metadata"), "labels")
					}
					if strings.HasPrefix(key, "Deployment ") || strings.HasPrefix(key, "StatefulSet ") {
						slices.SortFunc(firstContainer(object)["env"].([]any), func(a, b any) int {
							return strings.Compare(objectAt(a)["name"].(string), objectAt(b)["name"].(string))
						})
					}
				}
			}
			compareObjects(t, got, want)
		})
	}
}

// TestEarlierValuesRenderTheSameObjects compares with the output of an earlier chart, to which it applies
// every intended change.
func TestEarlierValuesRenderTheSameObjects(t *testing.T) {
	want := parseObjects(t, strings.NewReplacer(
		"add to the Role slimfaas-jobs:",
		"list it in the chart value jobServiceAccounts, or bind a Role of your own to the scaler, with the rule:",
		"  name: slimfaas-certs-1.2.3\n", "  name: slimfaas-certs-1.2.3\n  annotations: {argocd.argoproj.io/hook: Sync}\n",
		"value: 30s", "value: 125s\n        - {name: EDGE_MAX_CONNECTION_AGE, value: 60s}", // EDGE_DRAIN, and what follows
		"terminationGracePeriodSeconds: 80", "terminationGracePeriodSeconds: 270",
		"  - events\n  verbs:\n  - list\n", "  - events\n  verbs:\n  - list\n  - create\n",
	).Replace(readFile(t, "testdata/e8beddc9/objects.yaml")))
	objectAt(firstContainer(want[edgeKey]), "readinessProbe", "httpGet")["path"] = "/ready?check=serving"
	for _, job := range []map[string]any{
		want["Job slimfaas-certs-1.2.3"], objectAt(want["CronJob slimfaas-certs-renew"], "spec", "jobTemplate"),
	} {
		objectAt(firstContainer(job), "resources", "limits")["cpu"] = "100m"
	}
	queue := firstContainer(want["StatefulSet slimfaas-queue"])
	queue["env"] = append(queue["env"].([]any),
		parseValues(t, "{name: QUEUE_REJOIN, valueFrom: {configMapKeyRef: {name: slimfaas-queue-rejoin, key: "+
			"installation, optional: true}}}"))
	queue["lifecycle"] = parseValues(t, "preStop: {exec: {command: [/queue, prestop, --wait, 45s]}}")
	claim := objectAt(objectAt(want[queueKey], "spec")["volumeClaimTemplates"].([]any)[0])
	claim["apiVersion"] = "v1"
	claim["kind"] = "PersistentVolumeClaim"
	role := want["Role slimfaas-scaler-own"]
	role["rules"] = slices.Insert(role["rules"].([]any), 2,
		any(parseValues(t,
			`{apiGroups: [""], resources: [configmaps], resourceNames: [slimfaas-sleeping], verbs: [get, patch]}`)))

	got := renderObjects(t, parseValues(t, readFile(t, "testdata/e8beddc9/values.yaml")))
	for _, added := range []string{
		"PodDisruptionBudget slimfaas-scaler", "ConfigMap slimfaas-sleeping", "Job slimfaas-uninstall",
		"NetworkPolicy slimfaas-uninstall",
	} {
		if got[added] == nil {
			t.Errorf("%s is missing", added)
		}
		delete(got, added)
	}
	compareObjects(t, got, want)
}

// kustomize builds one of our overlays, with components, in a namespace.
func kustomize(t *testing.T, namespace, overlay string, components []string) string {
	t.Helper()
	dir := t.TempDir()
	deployDir, err := filepath.Abs("../../../deploy/kubernetes")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(deployDir, filepath.Join(dir, "ours")); err != nil {
		t.Fatal(err)
	}
	text := "namespace: " + namespace + "\nresources: [ours/overlays/" + overlay + "]\ncomponents:\n"
	for _, component := range components {
		text += "- ours/components/" + component + "\n"
	}
	if err := os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "kubectl", "kustomize", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("kubectl kustomize of the overlay %s failed: %v\n%s", overlay, err, out)
	}
	return string(out)
}

func compareObjects(t *testing.T, got, want map[string]map[string]any) {
	t.Helper()
	if gotValue, wantValue := slices.Sorted(maps.Keys(got)),
		slices.Sorted(maps.Keys(want)); !slices.Equal(gotValue, wantValue) {
		t.Fatalf("the chart has\n%q\nwant\n%q", gotValue, wantValue)
	}
	// kustomize adds blank lines to expressions of several lines.
	normalize := func(object any) string { return strings.ReplaceAll(toJSON(t, object), `\n\n`, `\n`) }
	for key := range want {
		if gotValue, wantValue := normalize(got[key]), normalize(want[key]); gotValue != wantValue {
			t.Errorf("%s is\n%s\nwant\n%s", key, gotValue, wantValue)
		}
	}
}

// objectAt returns the object at a path of field names, or nil.
func objectAt(value any, path ...string) map[string]any {
	object, _ := value.(map[string]any)
	for _, name := range path {
		object, _ = object[name].(map[string]any)
	}
	return object
}

// firstContainer returns the first container of a workload.
func firstContainer(workload map[string]any) map[string]any {
	return objectAt(objectAt(workload, "spec", "template", "spec")["containers"].([]any)[0])
}

func toJSON(t *testing.T, value any) string {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// expectFields checks that an object contains each of the fields, which are written in YAML.
func expectFields(t *testing.T, objects map[string]map[string]any, key string, fields ...string) {
	t.Helper()
	object := toJSON(t, objects[key])
	for _, text := range fields {
		want, err := yaml.YAMLToJSON([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(object, string(want[1:len(want)-1])) {
			t.Errorf("%s lacks %s:\n%s", key, text, object)
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
