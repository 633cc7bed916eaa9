package kube

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

// offlineDriver returns a driver with an empty cache and no client, so any request to an API server panics.
func offlineDriver() *Driver { return driverWithClient(nil) }

// driverWithClient returns a driver that scales through client, and whose watch has listed nothing.
func driverWithClient(client *apiclient.Client) *Driver {
	d := newDriver(Options{}, apiclient.Scope{}, clients{shared: client}, slog.New(slog.DiscardHandler))
	d.view.cluster = newClusterCache("ns")
	d.view.feed = newFeed(&scaleRecorder{scales: map[string]orchestrator.ScaleResult{}})
	return d
}

func takeEventReasons(d *Driver) string {
	var reasons []string
	for len(d.events.Pending()) > 0 {
		reasons = append(reasons, (<-d.events.Pending()).Reason)
	}
	return strings.Join(reasons, " ")
}

func TestStatefulSetThatDeletesVolumesIsNotScaledDown(t *testing.T) {
	t.Parallel()
	for allowDeletion, wantProtected := range map[string]bool{"": true, "false": true, "perhaps": true, "true": false} {
		set := &appsv1.StatefulSet{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: "ns",
				Name:      "db",
				Annotations: map[string]string{
					"SlimFaas/Function": "true", "SlimFaas/AllowVolumeDeletion": allowDeletion,
				},
			},
			Spec: appsv1.StatefulSetSpec{
				Replicas:                             new(int32(3)),
				PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenScaled: "Delete"},
			},
		}
		if _, err := trimStatefulSet(set); err != nil {
			t.Fatal(err)
		}
		d := offlineDriver()
		d.view.cacheAndPublish(objectFromStatefulSet(set))
		if w, _, _ := d.view.lookupFunction("db"); (w.NoScaleDownReason != "") != wantProtected {
			t.Fatalf("AllowVolumeDeletion %q: NoScaleDown = %q", allowDeletion, w.NoScaleDownReason)
		}
		for replicas := 0; wantProtected && replicas < 3; replicas++ {
			_, err := d.Scale(t.Context(), orchestrator.ScaleRequest{Function: "db", Replicas: replicas})
			if !errors.Is(err, orchestrator.ErrRefused) || errors.Is(err, orchestrator.ErrUnreachable) {
				t.Errorf("scaling to %d: %v", replicas, err)
			}
		}
	}
}

// A workload that SlimFaas scaled to zero (put to sleep) is scaled back up (restored) when it stops being a
// function.
func TestOnlyWorkloadsThatSlimFaasPutToSleepAreRestored(t *testing.T) {
	t.Parallel()
	asFunction := func(generation int64, replicas int32) *workloadObject {
		return testDeployment("web", generation, replicas, map[string]string{"SlimFaas/ReplicasAtStart": "3"})
	}
	asNonFunction := func(generation int64, replicas int32) *workloadObject {
		o := testDeployment("web", generation, replicas, nil)
		o.annotations = nil
		return o
	}
	recreated := asNonFunction(2, 0)
	recreated.uid = "another"
	for name, c := range map[string]struct {
		observed             []*workloadObject // versions of the workload after the sleep, which is generation 2
		wantRestoredReplicas int
		wantEvents           string
	}{
		"still a function":                             {[]*workloadObject{asFunction(2, 0), asFunction(3, 0)}, 0, ""},
		"annotations removed":                          {[]*workloadObject{asFunction(2, 0), asNonFunction(3, 0)}, 3, ""},
		"annotations removed without a new generation": {[]*workloadObject{asNonFunction(2, 0)}, 3, ""},
		"after several rollouts": {[]*workloadObject{
			asFunction(3, 0), asFunction(4, 0), asNonFunction(5, 0),
		}, 3, ""},
		"Function set to false and ReplicasAtStart changed": {[]*workloadObject{
			testDeployment("web", 3, 0, map[string]string{"SlimFaas/Function": "false", "SlimFaas/ReplicasAtStart": "2"}),
		}, 2, ""},
		"scaled up by its user": {[]*workloadObject{asNonFunction(3, 5)}, 0, ""},
		"scaled to 0 by its user": {[]*workloadObject{
			asFunction(3, 1), asFunction(4, 0), asNonFunction(5, 0),
		}, 0, ""},
		"changed twice while no scaler watched": {[]*workloadObject{asNonFunction(4, 0)}, 0, reasonNotRestored},
		"recreated":                             {[]*workloadObject{recreated}, 0, ""},
	} {
		d := offlineDriver()
		d.view.cacheAndPublish(asFunction(1, 3))
		d.view.rememberScaledToZero(asFunction(1, 3))
		for _, o := range c.observed {
			d.view.cacheAndPublish(o)
		}
		got := 0
		for _, replicas := range d.view.sweepSleepRecords() {
			got = replicas
		}
		if events := takeEventReasons(d); got != c.wantRestoredReplicas || events != c.wantEvents {
			t.Errorf("%s: restored to %d with events %q, want %d and %q",
				name, got, events, c.wantRestoredReplicas, c.wantEvents)
		}
	}
}

func TestPausedWorkloadIsNotRestored(t *testing.T) {
	t.Parallel()
	d := offlineDriver()
	d.view.rememberScaledToZero(testDeployment("web", 1, 1, nil))
	d.view.cacheAndPublish(testDeployment("web", 3, 0, map[string]string{"SlimFaas/Function": "false"}))
	postponed, err := d.maintainer.restoreWorkloads(t.Context(), func(name, namespace string) bool {
		return name == "web" && namespace == "ns"
	})
	if !postponed || err != nil {
		t.Errorf("postponed = %v, err = %v", postponed, err)
	}
}

func TestLeaderRecordsEachProblemOnce(t *testing.T) {
	t.Parallel()
	d := offlineDriver()
	expectEvents := func(when, want string) {
		t.Helper()
		if got := takeEventReasons(d); got != want {
			t.Errorf("%s: events %q, want %q", when, got, want)
		}
	}
	invalid := map[string]string{"SlimFaas/ReplicasMin": "many"}
	d.view.cacheAndPublish(testDeployment("web", 1, 1, invalid))
	expectEvents("as a standby", "")
	d.view.setLeading(true)
	expectEvents("as the new leader", reasonInvalidAnnotations)
	d.view.cacheAndPublish(testDeployment("web", 2, 1, invalid))
	expectEvents("with the same annotations", "")
	d.view.cacheAndPublish(testDeployment("web", 3, 1, nil))
	expectEvents("with valid annotations", "")
	for _, reason := range []string{"ContainerCreating", "ImagePullBackOff", "ImagePullBackOff"} {
		pod := podtest.New()
		pod.Status = corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
			{Name: "app", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}},
		}}
		d.view.publishWorkloads(d.view.cluster.putPod(pod))
	}
	expectEvents("without its image", reasonFailedStart)
	pod := podtest.New()
	pod.Spec.Containers = []corev1.Container{{Name: "app"}}
	d.view.publishWorkloads(d.view.cluster.putPod(pod))
	if got := takeEventMessages(d); got != missingPortReason {
		t.Errorf("without a port: events %q, want %q", got, missingPortReason)
	}
}

func takeEventMessages(d *Driver) string {
	var messages []string
	for len(d.events.Pending()) > 0 {
		messages = append(messages, (<-d.events.Pending()).Message)
	}
	return strings.Join(messages, " | ")
}

func TestHostNamesAreReportedAsEvents(t *testing.T) {
	t.Parallel()
	d := offlineDriver()
	d.view.setLeading(true)
	for _, step := range []struct {
		declared string
		report   orchestrator.HostReport
		want     string
	}{
		{"shop.test", orchestrator.HostReport{Served: "shop.test"}, ""},
		{"shop.test", orchestrator.HostReport{Lost: "it is taken"}, "it is taken"},
		{"shop.test", orchestrator.HostReport{Lost: "it is taken"}, ""},
		{"shop.test", orchestrator.HostReport{Served: "shop.test"}, "Serves shop.test"},
		{"{name}.test", orchestrator.HostReport{Served: "web.test"}, "Serves web.test"},
		{"{name}.test", orchestrator.HostReport{Served: "web.test"}, ""},
	} {
		o := testDeployment("web", 1, 1, map[string]string{"SlimFaas/Host": step.declared})
		d.view.cacheAndPublish(o)
		d.ReportHosts(map[string]orchestrator.HostReport{o.key(): step.report})
		if got := takeEventMessages(d); got != step.want {
			t.Errorf("%s with %+v: events %q, want %q", step.declared, step.report, got, step.want)
		}
	}
	d.view.repeatWarnings()
	if got := takeEventReasons(d); got != reasonHostAssigned {
		t.Errorf("events before the earlier ones expire = %q, want %q", got, reasonHostAssigned)
	}
}

func TestRepeatedlyUndoneScalingCausesWarning(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fieldManager string
		replicas     int32
		resetCount   int
		wantWarning  bool
	}{
		"undone repeatedly by a Kubernetes operator": {"redis-operator", 2, minResetsForWarning, true},
		"undone too rarely for a warning":            {"redis-operator", 2, minResetsForWarning - 1, false},
		"scaled up again by another SlimFaas scaler": {apiclient.UserAgent, 2, 20, false},
	} {
		d := offlineDriver()
		d.view.cacheAndPublish(testDeployment("web", 0, c.replicas, nil))
		for round := range int64(c.resetCount) {
			_, before, _ := d.view.lookupFunction("web")
			d.view.cacheAndPublish(testDeployment("web", 2*round+1, 0, nil)) // the watch is faster than the response
			d.view.cacheScaleResult(before, 0, "")
			reset := testDeployment("web", 2*round+2, c.replicas, nil)
			reset.replicasOwnership.manager = c.fieldManager
			d.view.cacheAndPublish(reset)
		}
		w, o, _ := d.view.lookupFunction("web")
		if strings.Contains(fmt.Sprint(w.DriverWarnings),
			c.fieldManager+`") keeps resetting its replicas to 2`) != c.wantWarning {
			t.Errorf("%s: notes %q", name, w.DriverWarnings)
		}
		if lateWarning := resetWarning(d.view.cluster.replicaChanges[o.workloadRef],
			time.Now().Add(resetWindow)); lateWarning != "" {
			t.Errorf("%s: an hour later: %s", name, lateWarning)
		}
	}
}

func TestAnnotatedPodsOfUnscalableOwnersAreExplained(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ apiVersion, kind, owner, label, want string }{
		{"apps/v1", "ReplicaSet", "web-5d9f", podinfo.RolloutHashLabel, "Rollout ns/web "},
		{"apps/v1", "DaemonSet", "web", "", "DaemonSet ns/web "},
		{"apps.kruise.io/v1beta1", "StatefulSet", "web", "", "apps.kruise.io"},
		{"apps/v1", "ReplicaSet", "web-5d9f", podinfo.TemplateHashLabel, ""},
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
			Namespace:   "ns",
			Name:        "web-0",
			Labels:      map[string]string{c.label: "5d9f"},
			Annotations: map[string]string{"SlimFaas/Function": "true"},
			OwnerReferences: []metav1.OwnerReference{
				{APIVersion: c.apiVersion, Kind: c.kind, Name: c.owner, Controller: new(true)},
			},
		}}
		if _, err := podinfo.Trim(pod); err != nil {
			t.Fatal(err)
		}
		d := offlineDriver()
		d.view.cluster.putPod(pod)
		if reason := d.ExplainMissingFunction("web.ns"); !strings.Contains(reason, c.want) ||
			(reason == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", c.kind, reason, c.want)
		}
		d.view.cluster.removePod("ns", "web-0")
		if reason := d.ExplainMissingFunction("web"); reason != "" {
			t.Errorf("%s without pods: %q", c.kind, reason)
		}
	}
}
