package kube

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestDecideContents(t *testing.T) {
	t.Parallel()
	var unknown *override.Handover
	running := &override.Handover{}
	uninstall := &override.Handover{Since: 1}
	forced := &override.Handover{Since: 1, OpensRestricted: true}
	for _, c := range []struct {
		workload, slices string
		handover         *override.Handover
		want             sliceContents
	}{
		// Moving in.
		{"function", "", running, sliceContents{edges: true}},
		{"function", "edges", running, sliceContents{edges: true, deleteLeftovers: true}},
		{"restricted function", "edges", unknown, sliceContents{edges: true, deleteLeftovers: true}},
		{"function", "all pods", running, sliceContents{edges: true, pods: true}},
		{"function", "edges, all pods", running, sliceContents{edges: true, deleteLeftovers: true}},
		{"invalid function", "edges", running, sliceContents{edges: true}},
		{"invalid function", "all pods", running, sliceContents{edges: true}},
		// Leaving.
		{"workload", "edges", running, sliceContents{edges: true, pods: true}},
		{"workload", "edges, all pods", running, sliceContents{pods: true}},
		{"restricted workload", "edges", running, sliceContents{}},
		{"restricted workload", "all pods", unknown, sliceContents{}},
		{"", "all pods", running, sliceContents{}},
		// Never seen as a function.
		{"unmarked workload", "", running, sliceContents{}},
		{"unmarked workload", "edges", unknown, sliceContents{}},
		{"unmarked workload", "", uninstall, sliceContents{handOver: true}},
		{"unmarked workload", "all pods", forced, sliceContents{pods: true, handOver: true}},
		{"unmarked function", "edges", uninstall, sliceContents{edges: true, pods: true}},
		// Uninstalling.
		{"function", "edges", uninstall, sliceContents{edges: true, pods: true}},
		{"function", "edges, all pods", uninstall, sliceContents{pods: true, handOver: true}},
		{"workload", "all pods", uninstall, sliceContents{pods: true, handOver: true}},
		{"restricted function", "edges", uninstall, sliceContents{handOver: true}},
		{"invalid function", "edges", uninstall, sliceContents{handOver: true}},
		{"restricted function", "edges", forced, sliceContents{edges: true, pods: true}},
		{"invalid function", "all pods", forced, sliceContents{pods: true, handOver: true}},
		{"", "", forced, sliceContents{handOver: true}},
		// After the handover.
		{"function", "all pods, partly handed over", uninstall, sliceContents{pods: true, handOver: true}},
		{"function", "all pods, partly handed over", unknown, sliceContents{leaveAlone: true}},
		{"function", "old pods, fully handed over", uninstall, sliceContents{leaveAlone: true}},
		{"function", "old pods, fully handed over", running, sliceContents{edges: true, pods: true}},
	} {
		has := func(text string) bool { return strings.Contains(c.workload+c.slices, text) }
		got := decideContents(serviceState{
			hasWorkload:        c.workload != "",
			isFunction:         has("function"),
			isInvalid:          has("invalid"),
			isRestricted:       has("restricted") || has("invalid"),
			wasFunction:        !has("unmarked"),
			listsEdges:         has("edges"),
			listsPods:          has("pods"),
			listsAllPods:       has("all pods"),
			isPartlyHandedOver: has("handed over"),
			isHandedOver:       has("fully"),
			handover:           c.handover,
		})
		if got != c.want {
			t.Errorf("%q with %q and the handover %+v: %+v, want %+v", c.workload, c.slices, c.handover, got, c.want)
		}
	}
}

// newServedFixture returns a fixture with the Service shop, an edge that listens for it, and a ready pod.
func newServedFixture() *routingFixture {
	f := newRoutingFixture(21000)
	f.routing.handover = &override.Handover{}
	f.addService("ns", "shop", corev1.ServiceSpec{})
	f.reconcile(true)
	f.addEdge("edge", nil)
	f.report("edge", 21000)
	f.addPod("pod")
	return f
}

func (f *routingFixture) addPod(name string, changes ...func(*corev1.Pod)) {
	pod := podtest.New(changes...)
	pod.Name = name
	pod.Status.PodIPs = []corev1.PodIP{{IP: pod.Status.PodIP}}
	f.putPod(trimmed(podinfo.Trim, pod))
}

// expectSteps checks what the Service lists after each pass of the leader, and that no scaler has more to write.
func (f *routingFixture) expectSteps(t *testing.T, steps ...string) serviceStatus {
	t.Helper()
	for _, want := range steps {
		f.reconcile(true)
		var listed []string
		for _, slice := range f.routing.ownSlices {
			for _, endpoint := range slice.Endpoints {
				listed = append(listed, fmt.Sprint(endpoint.TargetRef.Name, ":", edgePortOf(slice)))
			}
		}
		slices.Sort(listed)
		if got := strings.Join(listed, " "); got != want {
			t.Fatalf("the Service lists %q, want %q", got, want)
		}
	}
	plan := f.reconcile(true)
	handover := f.routing.handover
	f.routing.handover = nil
	if writes := append(f.reconcile(false).writes, plan.writes...); len(writes) > 0 {
		t.Fatalf("further writes: %+v", writes)
	}
	f.routing.handover = handover
	return plan.statuses[objectName{"ns", "shop"}]
}

func TestLeftoversKeepFunctionAwakeUntilAnEdgeIsListed(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	for _, manager := range []string{kubernetesManager, mirroringManager, "mesh"} {
		f.routing.putSlice(&discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{
			Namespace: "ns",
			Name:      manager,
			Labels:    map[string]string{discoveryv1.LabelServiceName: "shop", discoveryv1.LabelManagedBy: manager},
		}})
	}
	f.reconcile(true) // lists the edge
	f.reconcile(false)
	if w := f.workload(); !w.IsBypassed || w.NoScaleDownReason == "" {
		t.Error("the function may sleep")
	}
	f.reconcile(true)
	remaining := f.routing.slicesByService[objectName{"ns", "shop"}]
	if len(remaining) != 2 || remaining["mesh"] == nil || f.workload().IsBypassed {
		t.Errorf("slices %v, workload %+v", remaining, f.workload())
	}
}

func TestServiceFollowsPodsOfFormerFunction(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	f.addPod("unready", func(p *corev1.Pod) { p.Status.Conditions = nil })
	f.expectSteps(t, "edge:21000")
	f.putObject(testDeployment("web", 1, 1, map[string]string{function.AnnotationFunction: "false"}))
	f.expectSteps(t, "edge:21000 pod:80", "pod:80")
	f.report("edge")
	f.addPod("next")
	f.addPod("pod", podtest.DeletedAt(f.now))
	f.expectSteps(t, "next:80")
	f.putObject(testDeployment("web", 2, 1, map[string]string{
		function.AnnotationFunction: "false", "SlimFas/RequireKey": "true",
	}))
	if status := f.expectSteps(t, ""); !status.isClosed || !strings.Contains(status.remedy, "Restore its selector") {
		t.Errorf("status %+v", status)
	}
}

func TestHandedOverSlicesAreLeftAloneUntilUndone(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	f.routing.handover = &override.Handover{Since: 1}
	if status := f.expectSteps(t, "edge:21000 pod:80", "pod:80"); !status.isHandedOver {
		t.Errorf("status %+v", status)
	}
	if len(f.workload().ServicePorts) != 1 {
		t.Error("the edges close the port while connections may still arrive")
	}
	f.addPod("next")
	f.expectSteps(t, "pod:80")
	f.addService("ns", "shop", corev1.ServiceSpec{Selector: map[string]string{"app": "web"}})
	f.expectSteps(t, "pod:80")
	f.addService("ns", "shop", corev1.ServiceSpec{})
	f.routing.handover = &override.Handover{}
	f.expectSteps(t, "edge:21000 next:80 pod:80", "edge:21000")
}

func (f *routingFixture) requireKey(isFunction string) {
	f.putObject(testDeployment("web", 2, 1, map[string]string{
		function.AnnotationFunction: isFunction, function.AnnotationRequireKey: "true",
	}))
}

func TestRepeatedHandoverUsesCurrentPodsAndOverride(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	f.requireKey("true")
	f.routing.handover = &override.Handover{Since: 1, OpensRestricted: true}
	f.expectSteps(t, "edge:21000 pod:80", "pod:80")
	f.addPod("next")
	f.addPod("pod", podtest.DeletedAt(f.now))
	f.routing.handover = &override.Handover{Since: 2, OpensRestricted: true}
	f.expectSteps(t, "edge:21000 next:80", "next:80")
	f.routing.handover = &override.Handover{Since: 3}
	if status := f.expectSteps(t, ""); !status.isClosed || !status.isHandedOver {
		t.Errorf("status %+v", status)
	}
}

func TestServiceClosedByHandoverIsExplainedAsClosed(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	f.requireKey("true")
	f.routing.handover = &override.Handover{Since: 1}
	f.routing.statuses = map[objectName]serviceStatus{{"ns", "shop"}: f.expectSteps(t, "")}
	if w := f.workload(); w.IsBypassed || !strings.Contains(fmt.Sprint(w.DriverWarnings), "Service shop stays closed") {
		t.Errorf("workload %+v", w)
	}
}

func TestUnopenedPortDoesNotKeepOtherPortsBypassed(t *testing.T) {
	t.Parallel()
	f := newRoutingFixture(21001)
	f.addService("ns", "shop", corev1.ServiceSpec{
		Ports: []corev1.ServicePort{{Name: "http", Port: 80}, {Name: "metrics", Port: 81}},
	})
	f.addPod("pod")
	f.reconcile(true)
	f.setFunction("false")
	f.expectSteps(t, "pod:80 pod:81")
	f.requireKey("true")
	f.addEdge("edge", nil)
	httpPort, _ := f.routing.storedPort(f.routing.services[objectName{"ns", "shop"}], "http")
	f.report("edge", uint32(httpPort))
	edge := fmt.Sprint("edge:", httpPort)
	f.expectSteps(t, edge+" pod:80 pod:81", edge+" pod:81")
	f.report("edge")
	f.expectSteps(t, "pod:81")
}

func TestServiceWithLeftoversIsNotReportedAsClosed(t *testing.T) {
	t.Parallel()
	f := newServedFixture()
	f.requireKey("false")
	f.routing.putSlice(&discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{
		Namespace: "ns",
		Name:      "leftover",
		Labels:    map[string]string{discoveryv1.LabelServiceName: "shop", discoveryv1.LabelManagedBy: kubernetesManager},
	}})
	if status := f.expectSteps(t, ""); status.isClosed || !strings.Contains(status.problem, "bypass the edges") {
		t.Errorf("status %+v", status)
	}
}

func (f *routingFixture) setFunction(value string) {
	f.putObject(testDeployment("web", 1, 1, map[string]string{function.AnnotationFunction: value}))
}

func TestServiceStaysClosedUntilWorkloadWasFunction(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*routingFixture){
		"slice of 22354806": func(f *routingFixture) { delete(f.slice("shop").Labels, functionLabel) },
		"other function":    func(f *routingFixture) { f.slice("shop").Labels[functionLabel] = "other" },
		"no slice":          func(f *routingFixture) { f.routing.removeSlice(objectName{"ns", f.slice("shop").Name}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newServedFixture()
			f.report("edge")
			f.setFunction("false")
			prepare(f)
			status := f.expectSteps(t, "", "")
			if !status.isClosed || !strings.HasSuffix(status.problem, "web is not a function") ||
				!strings.Contains(status.remedy, restoreSelector) {
				t.Errorf("status %+v", status)
			}
			f.setFunction("true")
			f.expectSteps(t, "") // only the label changes
			f.setFunction("false")
			f.expectSteps(t, "pod:80")
		})
	}
}
