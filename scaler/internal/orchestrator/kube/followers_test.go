package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// ordinaryDeployment returns the Deployment web without annotations.
func ordinaryDeployment(generation int64, replicas int32) *workloadObject {
	o := testDeployment("web", generation, replicas, nil)
	o.annotations = map[string]string{}
	return o
}

// followingDriver returns a leading driver whose namespace ns has SlimFaas/SleepAll, and web with two replicas.
func followingDriver(client *apiclient.Client) *Driver {
	d := driverWithClient(client)
	d.view.cluster = newClusterCache("")
	d.maintainer.sleepStore.namespace = "own"
	d.maintainer.stored = sleepRecords{}
	d.view.mergeSleepRecords(nil)
	d.view.cacheAndPublish(ordinaryDeployment(1, 2))
	d.view.publishWorkloads(d.view.cluster.setSleepsAll("ns", true))
	return d
}

func followersOf(d *Driver) []*follow.Follower { return d.Followers()["ns"].Followers }

func TestWhichWorkloadsFollow(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*clusterCache, *workloadObject){
		"but a follower": func(cluster *clusterCache, o *workloadObject) {
			cluster.putAutoscaler("ns", &hpaInfo{name: "web", target: o.workloadRef, minReplicas: 1})
		},
		"managed by KEDA": func(cluster *clusterCache, o *workloadObject) {
			cluster.putAutoscaler("ns", &hpaInfo{name: "web", target: o.workloadRef, minReplicas: 1, isManagedByKEDA: true})
		},
		`it has SlimFaas/Function: "false"`: func(_ *clusterCache, o *workloadObject) {
			o.annotations[function.AnnotationFunction] = "false"
		},
		"must be spelled": func(_ *clusterCache, o *workloadObject) { o.annotations["slimfaas/function"] = "false" },
		"controlled by Redis cache": func(_ *clusterCache, o *workloadObject) {
			o.controller = describeController(&metav1.ObjectMeta{
				OwnerReferences: []metav1.OwnerReference{{Kind: "Redis", Name: "cache", Controller: new(true)}},
			})
		},
		"volume": func(_ *clusterCache, o *workloadObject) { o.deletesVolumesOnScaleDown = true },
	} {
		d, o := followingDriver(nil), ordinaryDeployment(2, 2)
		change(d.view.cluster, o)
		d.view.cacheAndPublish(o)
		if got := d.ExplainMissingFunction("web.ns"); !strings.Contains(got, want) {
			t.Errorf("explanation = %q, want one with %q", got, want)
		}
		if got, wantFollower := followersOf(d), want == "but a follower"; (len(got) == 1) != wantFollower {
			t.Errorf("%s: %d followers, want one: %t", want, len(got), wantFollower)
		}
		if _, err := d.Wake(t.Context(), "web.ns", "", 1); !errors.Is(err, orchestrator.ErrNotFound) {
			t.Errorf("%s: waking it as a function: %v, want %v", want, err, orchestrator.ErrNotFound)
		}
	}
}

func TestWhichOwnersControl(t *testing.T) {
	t.Parallel()
	application := metav1.OwnerReference{APIVersion: "app.k8s.io/v1beta1", Kind: "Application", Name: "shop"}
	kafka := metav1.OwnerReference{APIVersion: "kafka.strimzi.io/v1beta2", Kind: "Kafka", Name: "bus", Controller: new(false)}
	for _, c := range []struct {
		owners []metav1.OwnerReference
		want   string
	}{
		{[]metav1.OwnerReference{kafka}, "Kafka bus"},
		{[]metav1.OwnerReference{application}, ""},
		{[]metav1.OwnerReference{application, kafka}, "Kafka bus"},
		{[]metav1.OwnerReference{{APIVersion: "core.oam.dev/v1beta1", Kind: "Application", Name: "a"}}, "Application a"},
		{[]metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: "a"}}, ""},
		{[]metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "Deployment", Name: "a"}}, ""},
		{[]metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: "a", Controller: new(true)}}, "ConfigMap a"},
	} {
		if got := describeController(&metav1.ObjectMeta{OwnerReferences: c.owners}); got != c.want {
			t.Errorf("describeController(%v) = %q, want %q", c.owners, got, c.want)
		}
	}
}

func TestSleepAllIsIgnoredInOwnNamespace(t *testing.T) {
	t.Parallel()
	object := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name:        "own",
		Annotations: map[string]string{function.AnnotationSleepAll: "true"},
	}}
	if got := toNamespace(object, "own").Settings; got.SleepsAll || len(got.Warnings) != 1 {
		t.Errorf("SleepsAll = %t with the warnings %q, want false with one", got.SleepsAll, got.Warnings)
	}
}

// patchRecorder returns a client, and a function that lists its patches. It refuses those whose path ends in refused.
func patchRecorder(t *testing.T, refused string) (client *apiclient.Client, patches func() []string) {
	t.Helper()
	var mu sync.Mutex
	var seen []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var patch struct {
			Data map[string]string
			Spec struct{ Replicas int }
		}
		if err := json.Unmarshal(body, &patch); err != nil {
			t.Errorf("%s %s: %v, want a JSON patch", r.Method, r.URL, err)
		}
		action := fmt.Sprint("scale to ", patch.Spec.Replicas)
		for _, text := range patch.Data {
			var record sleepRecord
			_ = json.Unmarshal([]byte(text), &record) // a failure shows as a count of 0
			action = fmt.Sprint("store ", record.Replicas)
		}
		mu.Lock()
		seen = append(seen, action)
		mu.Unlock()
		if path.Base(r.URL.Path) == refused {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"apiVersion": "autoscaling/v1", "kind": "Scale"}`)
	}))
	t.Cleanup(server.Close)
	client, err := apiclient.New(&rest.Config{Host: server.URL}, 100, 100, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return client, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(seen)
	}
}

func TestCountIsStoredBeforeTheScaleDown(t *testing.T) {
	t.Parallel()
	for refused, want := range map[string][]string{
		"nothing":         {"store 2", "scale to 0"},
		"scale":           {"store 2", "scale to 0"},
		sleepingConfigMap: {"store 2"},
	} {
		client, patches := patchRecorder(t, refused)
		d := followingDriver(client)
		err := d.SleepFollowers(t.Context(), followersOf(d), "idle", 1)
		if got := patches(); !slices.Equal(got, want) {
			t.Errorf("%s is refused: patches = %q, want %q", refused, got, want)
		}
		wantAsleep := refused == "nothing"
		hasRecord := len(d.view.sleeping.snapshot()) == 1
		if (err == nil) != wantAsleep || hasRecord != wantAsleep || followersOf(d)[0].IsAsleep != wantAsleep {
			t.Errorf("%s is refused: err = %v, has a record = %t, follower = %+v, want it asleep: %t",
				refused, err, hasRecord, followersOf(d)[0], wantAsleep)
		}
	}
}

func TestFollowerReturnsToItsCount(t *testing.T) {
	t.Parallel()
	client, patches := patchRecorder(t, "nothing")
	d := followingDriver(client)
	if err := d.SleepFollowers(t.Context(), followersOf(d), "idle", 1); err != nil {
		t.Fatal(err)
	}
	d.view.cacheAndPublish(ordinaryDeployment(9, 0)) // changed several times unseen
	if got := d.view.sweepSleepRecords(); len(got) != 0 {
		t.Errorf("a sleeping follower is restored: %v, want nothing", got)
	}
	if err := d.WakeFollowers(t.Context(), followersOf(d), "a call"); err != nil {
		t.Fatal(err)
	}
	if got, want := patches(), []string{"store 2", "scale to 0", "scale to 2"}; !slices.Equal(got, want) {
		t.Errorf("patches = %q, want %q", got, want)
	}
	if got := followersOf(d)[0].ChangedAt; !got.IsZero() {
		t.Errorf("ChangedAt = %v after the scaler's own wake, want zero", got)
	}
	d.view.cacheAndPublish(ordinaryDeployment(11, 0))
	if got := followersOf(d)[0]; got.IsAsleep {
		t.Errorf("after its owner has scaled it to 0: %+v, want it not asleep", got)
	}
	d.view.setLeading(false)
	if got := followersOf(d)[0]; !got.IsAsleep || got.WakeReplicas != 0 {
		t.Errorf("before the counts are read: %+v, want it asleep without a count", got)
	}
}

// The ConfigMap may have been replaced by an empty one during the sleep.
func TestLeaderStoresCountsAgainWhenItStops(t *testing.T) {
	t.Parallel()
	client, patches := patchRecorder(t, "nothing")
	d := followingDriver(client)
	if err := d.SleepFollowers(t.Context(), followersOf(d), "idle", 1); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	d.maintainer.run(ctx, nil)
	if got, want := patches(), []string{"store 2", "scale to 0", "store 2"}; !slices.Equal(got, want) {
		t.Errorf("patches = %q, want %q", got, want)
	}
}

func TestFollowersStaySorted(t *testing.T) {
	t.Parallel()
	d := followingDriver(nil)
	before := followersOf(d)
	for _, r := range []workloadRef{
		{"ns", kindDeployment, "api"},
		{"ns", kindStatefulSet, "web"},
		{"ns", kindDeployment, "old"},
		{"ns", kindDeployment, "api"},
	} {
		o := ordinaryDeployment(1, 1)
		o.workloadRef, o.uid = r, r.key()
		d.view.cacheAndPublish(o)
	}
	d.view.publishWorkloads(d.view.cluster.removeObject(workloadRef{"ns", kindDeployment, "old"}))
	var got []string
	for _, f := range followersOf(d) {
		got = append(got, f.Kind+" "+f.Name)
	}
	if want := []string{"StatefulSet web.ns", "Deployment api.ns", "Deployment web.ns"}; !slices.Equal(got, want) {
		t.Errorf("followers = %q, want %q", got, want)
	}
	if got := before[0].Name; got != "web.ns" {
		t.Errorf("an earlier result has changed to %q, want %q", got, "web.ns")
	}
}

func TestFormerFollowerIsRestored(t *testing.T) {
	t.Parallel()
	d := followingDriver(nil)
	d.view.rememberScaledToZero(ordinaryDeployment(1, 2))
	d.view.publishWorkloads(d.view.cluster.setSleepsAll("ns", false))
	o := ordinaryDeployment(9, 0)
	d.view.cacheAndPublish(o)
	if got := d.view.sweepSleepRecords()[o]; got != 2 {
		t.Errorf("restored to %d replicas, want 2", got)
	}
}

func TestUndoneSleepsAreCounted(t *testing.T) {
	t.Parallel()
	d := followingDriver(nil)
	for round := range int64(minResetsForWarning) {
		if got := followersOf(d)[0].ResetWarning; got != "" {
			t.Errorf("after %d resets: warning %q, want none", round, got)
		}
		d.view.cacheScaleResult(ordinaryDeployment(2*round+1, 2), 0, "")
		d.view.cacheAndPublish(ordinaryDeployment(2*round+3, 2))
	}
	if got := followersOf(d)[0]; !strings.Contains(got.ResetWarning, "keeps resetting") || got.ChangedAt.IsZero() {
		t.Errorf("follower = %+v, want a ResetWarning and a ChangedAt", got)
	}
}

// deployedFollower is the Deployment web as the API server stores it, and the leading driver that watches it.
// TestHelm4DeploysToSleepingNamespace has the real API server and tools.
type deployedFollower struct {
	t      *testing.T
	driver *Driver
	object appsv1.Deployment
	// isWatched is false while no scaler runs. stored is then what the ConfigMap holds.
	isWatched bool
	stored    []byte
}

func newDeployedFollower(t *testing.T, client *apiclient.Client) *deployedFollower {
	f := &deployedFollower{t: t, driver: followingDriver(client), isWatched: true}
	f.object.ObjectMeta = metav1.ObjectMeta{Namespace: "ns", Name: "web", UID: "0123456789", Generation: 1}
	f.object.Spec.Replicas = new(int32(2))
	f.object.Spec.Template.Labels = map[string]string{"app": "web"}
	f.publish()
	return f
}

func (f *deployedFollower) publish() {
	if f.isWatched {
		trimmed, _ := trimDeployment(f.object.DeepCopy())
		f.driver.view.cacheAndPublish(objectFromDeployment(trimmed.(*appsv1.Deployment)))
	}
}

// write sets the count. A change takes the field from its managers. An empty manager stands for the scale subresource.
func (f *deployedFollower) write(manager string, operation metav1.ManagedFieldsOperationType, replicas int32) {
	hasChanged := replicas != *f.object.Spec.Replicas
	if hasChanged {
		f.object.Generation++
		f.object.Spec.Replicas = &replicas
		for i := range f.object.ManagedFields {
			f.object.ManagedFields[i].FieldsV1 = nil
		}
	}
	entry := metav1.ManagedFieldsEntry{Manager: manager, Operation: operation}
	if manager != "" && (hasChanged || operation == metav1.ManagedFieldsOperationApply) {
		entry.FieldsV1 = metav1.NewFieldsV1(`{"f:spec":{"f:replicas":{}}}`)
	}
	f.object.ManagedFields = append(f.object.ManagedFields, entry)
}

func (f *deployedFollower) scaleAsScaler(replicas int) {
	_, o, _ := f.driver.view.lookupFollower("ns/Deployment/web")
	if replicas == 0 {
		f.driver.view.rememberScaledToZero(o)
	}
	f.driver.view.cacheScaleResult(o, replicas, "")
	f.write("", metav1.ManagedFieldsOperationUpdate, int32(replicas))
}

// play runs steps, which are separated by commas.
func (f *deployedFollower) play(steps string) {
	f.t.Helper()
	for step := range strings.SplitSeq(steps, ", ") {
		action, argument, _ := strings.Cut(step, " ")
		replicas, _ := strconv.ParseInt(argument, 10, 32)
		view := f.driver.view
		switch action {
		case "sleep":
			f.scaleAsScaler(0)
		case "wake":
			if count := followersOf(f.driver)[0].WakeReplicas; count > 0 {
				f.scaleAsScaler(count)
			}
		case "wait":
			duration, _ := time.ParseDuration(argument)
			time.Sleep(duration)
			if f.isWatched {
				view.sweepSleepRecords()
			}
		case "scale":
			f.write("", metav1.ManagedFieldsOperationUpdate, int32(replicas))
		case "helm", "kustomize-controller":
			f.write(action, metav1.ManagedFieldsOperationApply, int32(replicas))
		case "kubectl", "argocd-controller":
			f.object.Generation++
			f.object.Annotations = map[string]string{
				corev1.LastAppliedConfigAnnotation: `{"spec": {"replicas": ` + argument + `}}`,
			}
			f.write(action, metav1.ManagedFieldsOperationUpdate, int32(replicas))
		case "service": // without a port, as a headless one may be
			view.cluster.putService(&corev1.Service{
				ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web"},
				Spec:       corev1.ServiceSpec{Selector: f.object.Spec.Template.Labels},
			})
		case "no-service":
			view.cluster.removeService("ns", "web")
		case "stop":
			f.stored, _ = json.Marshal(view.sleeping.snapshot())
			f.isWatched = false
		case "stop-old-release":
			f.stored = fmt.Appendf(nil, `{"0123456789": {"namespace":"ns","kind":"Deployment","name":"web",`+
				`"generation":%d,"replicas":2,"follower":true}}`, f.object.Generation)
			f.isWatched = false
		case "start":
			var stored sleepRecords
			if err := json.Unmarshal(f.stored, &stored); err != nil {
				f.t.Fatal(err)
			}
			f.driver, f.isWatched = followingDriver(nil), true
			f.publish()
			f.driver.view.mergeSleepRecords(stored)
			f.driver.view.sweepSleepRecords()
		case "stand-by":
			view.setLeading(false)
		case "lead":
			view.mergeSleepRecords(nil)
		default:
			f.t.Fatalf("unknown step %q", step)
		}
		f.publish()
	}
}

func TestWhichZeroSwitchesAFollowerOff(t *testing.T) {
	t.Parallel()
	for steps, wantReplicas := range map[string]int32{
		// After a wake
		"sleep, wake, argocd-controller 0":                                         2,
		"sleep, wake, wait 119s, kustomize-controller 0":                           2,
		"sleep, scale 3, argocd-controller 0":                                      3,
		"sleep, wake, wait 2m, argocd-controller 0":                                0,
		"sleep, wake, wait 1m, scale 3, wait 1m, argocd-controller 0":              0,
		"sleep, wake, argocd-controller 0, wake, argocd-controller 0":              0,
		"sleep, wake, argocd-controller 0, wake, sleep, wake, argocd-controller 0": 2,
		"sleep, wake, argocd-controller 0, wait 8h, wake, argocd-controller 0":     2,
		"argocd-controller 2, sleep, wake, scale 0":                                0,
		"service, sleep, wake, helm 0":                                             0,
		"service, sleep, wake, kubectl 0":                                          0,
		"sleep, wake, stop, start, argocd-controller 0":                            2,
		"sleep, wake, stop, argocd-controller 0, wait 1h, start":                   2,
		"sleep, wake, stop, scale 0, start":                                        0,
		"sleep, wake, stop, wait 2m, start, argocd-controller 0":                   0,
		"sleep, wake, stand-by, wait 1h, argocd-controller 0, lead":                0,
		"sleep, stand-by, scale 2, wait 1h, argocd-controller 0, lead":             0,
		// During the sleep
		"helm 2, sleep":                                             2,
		"helm 2, sleep, helm 0":                                     0,
		"kubectl 2, sleep, kubectl 0":                               0,
		"sleep, kubectl 0":                                          0,
		"sleep, stop, helm 0, start":                                0,
		"sleep, stop, kubectl 0, start":                             0,
		"sleep, scale 0":                                            2,
		"kubectl 0, scale 2, sleep":                                 2,
		"kubectl 0, scale 2, sleep, kubectl 0":                      2,
		"kubectl 0, scale 2, sleep, helm 0":                         0,
		"service, sleep, helm 0":                                    2,
		"service, sleep, kubectl 0":                                 2,
		"service, sleep, helm 0, kubectl 0, no-service":             2,
		"sleep, service, helm 0":                                    2,
		"sleep, argocd-controller 0":                                2,
		"sleep, kustomize-controller 0":                             2,
		"kustomize-controller 2, sleep, helm 0":                     2,
		"sleep, stop-old-release, start":                            2,
		"sleep, kubectl 0, stop-old-release, start":                 2,
		"sleep, stop-old-release, start, kubectl 0":                 0,
		"sleep, stop-old-release, start, wake, argocd-controller 0": 2,
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newDeployedFollower(t, nil)
			f.play(steps + ", wake")
			if got := *f.object.Spec.Replicas; got != wantReplicas {
				t.Errorf("%s: %d replicas after the next wake, want %d", steps, got, wantReplicas)
			}
		})
	}
}

// Its Service may select a label that only its pods have, such as their name or the role that an agent gives them.
func TestNoZeroSwitchesAStatefulSetOff(t *testing.T) {
	t.Parallel()
	view := newDeployedFollower(t, nil).driver.view
	_, deployment, _ := view.lookupFollower("ns/Deployment/web")
	statefulSet := *deployment
	statefulSet.kind = kindStatefulSet
	if !view.cluster.canSwitchOff(deployment) || view.cluster.canSwitchOff(&statefulSet) {
		t.Error("canSwitchOff() must be true for a Deployment without a Service, and false for such a StatefulSet")
	}
}

func TestRecordOfWokenFollowerExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newDeployedFollower(t, nil)
		f.play("sleep, wake")
		wokeAt, sleeping := time.Now(), f.driver.view.sleeping
		if got := (<-sleeping.nextExpiry()).Sub(wokeAt); got != copiedZeroWindow {
			t.Errorf("the record expires after %v, want %v", got, copiedZeroWindow)
		}
		f.driver.view.sweepSleepRecords()
		if got := sleeping.snapshot(); len(got) > 0 || sleeping.nextExpiry() != nil {
			t.Errorf("records = %v, want none, and no expiry", got)
		}
	})
}

func TestSwitchOffOvertakesAWake(t *testing.T) {
	t.Parallel()
	client, patches := patchRecorder(t, "nothing")
	f := newDeployedFollower(t, client)
	f.play("sleep")
	decided := followersOf(f.driver)
	f.play("helm 0")
	if err := f.driver.WakeFollowers(t.Context(), decided, "a call"); err != nil || len(patches()) > 0 {
		t.Errorf("WakeFollowers() = %v with the patches %q, want neither", err, patches())
	}
}

func TestResetWarningNamesWhoUndoesTheSleep(t *testing.T) {
	t.Parallel()
	for round, want := range map[string]string{
		"sleep, wake, argocd-controller 0, wake": "",
		"sleep, argocd-controller 2":             `(field manager "argocd-controller") keeps resetting its replicas to 2`,
	} {
		f := newDeployedFollower(t, nil)
		for range minResetsForWarning {
			f.play(round)
		}
		if got := followersOf(f.driver)[0].ResetWarning; !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: ResetWarning = %q, want %q", round, got, want)
		}
	}
}

func TestOnlyUnfinishedPodOfJobCounts(t *testing.T) {
	t.Parallel()
	d := followingDriver(nil)
	for _, c := range []struct {
		owner   string
		phase   corev1.PodPhase
		wantJob string
	}{
		{"ReplicaSet", corev1.PodRunning, ""},
		{kindJob, corev1.PodPending, "migrate"},
		{kindJob, corev1.PodFailed, ""},
	} {
		pod := podtest.New()
		pod.OwnerReferences[0].Kind, pod.OwnerReferences[0].Name, pod.Status.Phase = c.owner, "migrate", c.phase
		d.view.cluster.updateJobPod(objectName{pod.Namespace, pod.Name}, pod)
		if got := d.Followers()["ns"].Job; got != c.wantJob {
			t.Errorf("%s pod of a %s: Job = %q, want %q", c.phase, c.owner, got, c.wantJob)
		}
	}
}
