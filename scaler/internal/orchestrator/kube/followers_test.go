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
	"strings"
	"sync"
	"testing"
	"time"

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
