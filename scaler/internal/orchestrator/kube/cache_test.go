package kube

import (
	"maps"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func testDeployment(name string, generation int64, replicas int32, annotations map[string]string) *workloadObject {
	merged := map[string]string{"SlimFaas/Function": "true", "prometheus.io/scrape": "true", "example.org/team": "a"}
	maps.Copy(merged, annotations)
	return objectFromDeployment(&appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       "ns",
			Name:            name,
			UID:             "0123456789",
			Generation:      generation,
			ResourceVersion: "7",
		},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: merged}},
		},
	})
}

func testStatefulSet(name, image string) *workloadObject {
	return objectFromStatefulSet(&appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: "s"},
		Spec: appsv1.StatefulSetSpec{Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"SlimFaas/Function": "true"}},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Image: image}}},
		}},
	})
}

func TestWorkloadIncludesPodSeenBeforeIt(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putPod(podtest.New())
	if changed := cluster.putObject(testDeployment("web", 3, 1, nil)); !slices.Equal(changed,
		[]workloadRef{{"ns", kindDeployment, "web"}}) {
		t.Errorf("putObject() changed %v, want only Deployment web", changed)
	}
	w, ok := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
	if !ok {
		t.Fatal("buildWorkload() found nothing, want Deployment web")
	}
	if w.Key != "ns/Deployment/web" {
		t.Errorf("Key = %q, want ns/Deployment/web", w.Key)
	}
	if w.Name != "web" {
		t.Errorf("Name = %q, want web", w.Name)
	}
	if w.DesiredReplicas != 1 {
		t.Errorf("DesiredReplicas = %d, want 1", w.DesiredReplicas)
	}
	if w.Revision != "01234567.3" {
		t.Errorf("Revision = %q, want 01234567.3", w.Revision)
	}
	if len(w.Replicas) != 1 {
		t.Errorf("Replicas = %+v, want 1", w.Replicas)
	}
	// Of the three annotations, example.org/team is dropped as irrelevant.
	if len(w.Annotations) != 2 {
		t.Errorf("Annotations = %v, want 2", w.Annotations)
	}
	if changed := cluster.removePod("ns", "web-5d9f-abcde"); len(changed) != 1 {
		t.Errorf("removePod() changed %v, want one workload", changed)
	}
	w, _ = cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
	if len(w.Replicas) != 0 {
		t.Errorf("Replicas after removePod() = %+v, want none", w.Replicas)
	}
	cluster.removeObject(workloadRef{"ns", kindDeployment, "web"})
	_, ok = cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
	if ok || cluster.findFunction("web") != nil {
		t.Error("a deleted one is still there")
	}
}

func TestNonFunctionIsNotPublished(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putObject(testDeployment("web", 1, 1, map[string]string{"SlimFaas/Function": "false"}))
	if _, ok := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"}); ok ||
		len(cluster.buildWorkloads()) != 0 ||
		cluster.findFunction("web") != nil {
		t.Error("a workload that is not a function was published")
	}
	var warnings []string
	cluster.onMisannotated = func(r workloadRef, why string) { warnings = append(warnings, r.name+": "+why) }
	for range 2 { // the second time is a status update
		cluster.putObject(testDeployment("shop", 1, 1, map[string]string{"SlimFaas/Function": "perhaps"}))
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], `SlimFaas/Function="perhaps" must be`) {
		t.Errorf("warnings for an invalid SlimFaas/Function = %q", warnings)
	}
}

func TestOlderGenerationIsIgnored(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putObject(testDeployment("web", 4, 2, nil))
	if changed := cluster.putObject(testDeployment("web", 3, 0, nil)); changed != nil {
		t.Errorf("putObject() of an older generation changed %v, want nothing", changed)
	}
	if w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"}); w.DesiredReplicas != 2 {
		t.Errorf("DesiredReplicas = %d, want 2, as in the newer generation", w.DesiredReplicas)
	}
}

func TestTemplateAnnotationsTakePrecedence(t *testing.T) {
	t.Parallel()
	got := apiclient.RelevantAnnotations(map[string]string{"SlimFaas/ReplicasMin": "1", "SlimFaas/Port": "1", "x": "y"},
		map[string]string{"SlimFaas/ReplicasMin": "2"})
	if len(got) != 2 || got["SlimFaas/ReplicasMin"] != "2" || got["SlimFaas/Port"] != "1" {
		t.Errorf("apiclient.RelevantAnnotations() = %v, want only SlimFaas/ReplicasMin=2 and SlimFaas/Port=1", got)
	}
}

func TestDeploymentTakesPrecedenceOverStatefulSet(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putObject(testStatefulSet("web", "x"))
	if o := cluster.findFunction("web"); o == nil || o.kind != kindStatefulSet {
		t.Errorf("findFunction(web) = %+v, want the StatefulSet", o)
	}
	cluster.putObject(testDeployment("web", 1, 1, nil))
	if o := cluster.findFunction("web"); o == nil || o.kind != kindDeployment {
		t.Errorf("findFunction(web) with both kinds = %+v, want the Deployment", o)
	}
}

func TestNamesAreQualifiedAcrossNamespaces(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("")
	cluster.putObject(testDeployment("web", 1, 1, nil))
	if cluster.findFunction("web") != nil || cluster.findFunction("web.other") != nil ||
		cluster.findFunction("web.ns") == nil {
		t.Error("found by another name than its own")
	}
	if w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"}); w.Name != "web.ns" {
		t.Errorf("Name = %q, want web.ns", w.Name)
	}
}

func TestPodWithoutPortIsPendingWithHint(t *testing.T) {
	t.Parallel()
	web := workloadRef{"ns", kindDeployment, "web"}
	cluster := newClusterCache("ns")
	cluster.putPod(podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0] = corev1.Container{Name: "web"} }))
	cluster.putObject(testDeployment("web", 1, 1, nil))
	w, _ := cluster.buildWorkload(web)
	if got := w.Replicas[0].Phase; got != orchestrator.Pending {
		t.Errorf("phase without a port = %v, want %v", got, orchestrator.Pending)
	}
	if got := w.Replicas[0].Detail; !strings.Contains(got, "SlimFaas/Port") {
		t.Errorf("NotReadyReason without a port = %q, want it to name SlimFaas/Port", got)
	}
	cluster.putObject(testDeployment("web", 2, 1, map[string]string{"SlimFaas/Port": "80"}))
	if w, _ := cluster.buildWorkload(web); w.Replicas[0].Phase != orchestrator.Ready {
		t.Errorf("replica with SlimFaas/Port = %+v, want phase %v", w.Replicas[0], orchestrator.Ready)
	}
}

func testAutoscaler(ownedByKEDA bool) *hpaInfo {
	minReplicas := int32(2)
	h := &autoscalingv2.HorizontalPodAutoscaler{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "h"},
		Spec: autoscalingv2.HorizontalPodAutoscalerSpec{
			MinReplicas:    &minReplicas,
			ScaleTargetRef: autoscalingv2.CrossVersionObjectReference{Kind: kindDeployment, Name: "web"},
		},
	}
	if ownedByKEDA {
		h.OwnerReferences = []metav1.OwnerReference{{Kind: "ScaledObject", Name: "web"}}
	}
	return autoscalerFromHPA(h)
}

func TestAutoscalers(t *testing.T) {
	t.Parallel()
	web := workloadRef{"ns", kindDeployment, "web"}
	cluster := newClusterCache("ns")
	cluster.putObject(testDeployment("web", 1, 1, nil))
	if changed := cluster.putAutoscaler("ns", testAutoscaler(false)); !slices.Equal(changed, []workloadRef{web}) {
		t.Errorf("putAutoscaler() changed %v, want only %v", changed, web)
	}
	w, _ := cluster.buildWorkload(web)
	if w.ExternallyManaged {
		t.Errorf("workload with an HPA is managed by %q, want it managed by SlimFaas", w.ManagedBy)
	}
	if w.AutoscalerMinReplicas != 2 {
		t.Errorf("AutoscalerMinReplicas = %d, want 2", w.AutoscalerMinReplicas)
	}
	if want := "HorizontalPodAutoscaler h"; !strings.Contains(w.ExternalAutoscaler, want) {
		t.Errorf("ExternalAutoscaler = %q, want it to contain %q", w.ExternalAutoscaler, want)
	}
	cluster.putAutoscaler("ns", testAutoscaler(true))
	if w, _ := cluster.buildWorkload(web); !w.ExternallyManaged || !strings.Contains(w.ManagedBy, "KEDA") {
		t.Errorf("with KEDA: ExternallyManaged = %t, by %q, want true, by KEDA", w.ExternallyManaged, w.ManagedBy)
	}
	cluster.putObject(testDeployment("web", 2, 1, map[string]string{"SlimFaas/Autoscaler": "slimfaas"}))
	if w, _ := cluster.buildWorkload(web); w.ExternallyManaged {
		t.Errorf("workload with SlimFaas/Autoscaler: slimfaas is managed by %q, want it managed by SlimFaas",
			w.ManagedBy)
	}
	// Since Kubernetes 1.37, an autoscaler may scale to 0 by itself, even right after a call has woken the
	// function.
	scalesToZero := testAutoscaler(false)
	scalesToZero.minReplicas = 0
	cluster.putAutoscaler("ns", scalesToZero)
	if w, _ := cluster.buildWorkload(web); w.ExternallyManaged {
		t.Errorf("SlimFaas/Autoscaler: slimfaas was ignored: %+v", w)
	}
	cluster.putObject(testDeployment("web", 3, 1, nil))
	if w, _ := cluster.buildWorkload(web); !w.ExternallyManaged || !strings.Contains(w.ManagedBy, "scales to 0 itself") {
		t.Errorf("ExternallyManaged = %t, by %q, want true, by an autoscaler that scales to 0 itself",
			w.ExternallyManaged, w.ManagedBy)
	}
	cluster.removeAutoscaler("ns", "h")
	if w, _ := cluster.buildWorkload(web); w.ExternallyManaged || w.ExternalAutoscaler != "" {
		t.Errorf("after removeAutoscaler(): ExternallyManaged = %t, ExternalAutoscaler = %q, want false and none",
			w.ExternallyManaged, w.ExternalAutoscaler)
	}
}

func TestNothingIsScaledInNamespaceWithSlimFaasForDotnet(t *testing.T) {
	t.Parallel()
	web := workloadRef{"ns", kindDeployment, "web"}
	cluster := newClusterCache("ns")
	cluster.putObject(testDeployment("web", 1, 1, nil))
	for image, isDotnet := range map[string]bool{
		"axaguildev/slimfaas:latest": true, "docker.io/axaguildev/slimfaas@sha256:ab": true,
		"localhost:5000/axaguildev/slimfaas:1": true,
		"axaguildev/slimfaas-mcp:1":            false, "slimfaas/queue:dev": false,
	} {
		changed := cluster.putObject(testStatefulSet("slimfaas", image))
		w, _ := cluster.buildWorkload(web)
		if w.ExternallyManaged != isDotnet {
			t.Errorf("beside image %s: ExternallyManaged = %t, want %t", image, w.ExternallyManaged, isDotnet)
		}
		if want := "StatefulSet slimfaas"; isDotnet && !strings.Contains(w.ManagedBy, want) {
			t.Errorf("beside image %s: ManagedBy = %q, want it to contain %q", image, w.ManagedBy, want)
		}
		if isDotnet && !slices.Contains(changed, web) {
			t.Errorf("%s: adding it did not change the other workloads: %v", image, changed)
		}
		changed = cluster.removeObject(workloadRef{"ns", kindStatefulSet, "slimfaas"})
		if isDotnet && !slices.Contains(changed, web) {
			t.Errorf("%s: removing it did not change the other workloads: %v", image, changed)
		}
	}
}

func TestParseNamespaces(t *testing.T) {
	t.Parallel()
	for configured, want := range map[string]string{"": "own", "a, b,a": "a b", "*": ""} {
		got, err := parseNamespaces(strings.Split(configured, ","), "own")
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("parseNamespaces(%q) = %v, %v, want [%s]", configured, got, err, want)
		}
	}
	if _, err := parseNamespaces([]string{"a", "*"}, "own"); err == nil {
		t.Error("* was accepted together with another namespace")
	}
}

func TestMissingDeletionCostPermissionCausesWarning(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		forbiddenNamespace, scaleAnnotation string
		wantWarnings                        int
	}{{"ns", `{}`, 1}, {"", `{}`, 1}, {"other", `{}`, 0}, {"ns", "", 0}} {
		cluster := newClusterCache("ns")
		cluster.podPatchForbidden[test.forbiddenNamespace] = true
		cluster.putObject(testDeployment("web", 1, 1, map[string]string{"SlimFaas/Scale": test.scaleAnnotation}))
		w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
		if len(w.DriverWarnings) != test.wantWarnings {
			t.Errorf("%+v: DriverWarnings = %q, want %d", test, w.DriverWarnings, test.wantWarnings)
		}
	}
}

func TestWorkloadHasImages(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putObject(testStatefulSet("db", "postgres:17"))
	w, _ := cluster.buildWorkload(workloadRef{"ns", kindStatefulSet, "db"})
	if !slices.Equal(w.Images, []string{"postgres:17"}) {
		t.Errorf("Images = %v, want only postgres:17", w.Images)
	}
}
