package kube

import (
	"reflect"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func TestAnyPodCanTakeAnAddress(t *testing.T) {
	t.Parallel()
	emptied := &podinfo.AddressClaims{}
	emptied.Update(time.Now(), types.NamespacedName{}, nil) // allocates its maps
	for _, pod := range []*corev1.Pod{podtest.New(), podtest.New(podtest.DeletedAt(time.Now()))} {
		s := &watchSession{sessionCache: newClusterCache("ns")}
		web := s.sessionCache.putObject(testDeployment("web", 1, 1, nil))
		s.sessionCache.putPod(pod)
		hasAddress := func() bool {
			w, _ := s.sessionCache.buildWorkload(web[0])
			return !w.Replicas[0].Identity.IsEmpty()
		}
		s.updateClaims(objectName{"ns", pod.Name}, pod)
		rival := objectName{"other", "shell"}
		s.updateClaims(rival, &corev1.Pod{})
		if !hasAddress() {
			t.Error("it has no address at first")
		}
		changed := s.updateClaims(rival, &corev1.Pod{Status: corev1.PodStatus{PodIP: pod.Status.PodIP}})
		s.updateClaims(objectName{"ns", pod.Name}, pod) // repeating an old address does not claim it
		if hasAddress() || !reflect.DeepEqual(changed, web) {
			t.Errorf("it keeps another pod's address; changed: %v", changed)
		}
		s.updateClaims(rival, nil)
		if hasAddress() != (pod.DeletionTimestamp == nil) {
			t.Errorf("deleted at %v: has its address again: %v", pod.DeletionTimestamp, hasAddress())
		}
		s.updateClaims(objectName{"ns", pod.Name}, nil)
		if claims := s.sessionCache.claims; !reflect.DeepEqual(claims, emptied) {
			t.Error("claims outlive their pods")
		}
	}
}

func TestPodsOutliveTheirDeletedWorkload(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	web := cluster.putObject(testDeployment("web", 1, 1, nil))[0]
	cluster.putPod(podtest.New())
	now := time.Now()
	cluster.removeObject(web)
	orphanedAt := cluster.deletedFunctions[web].orphanedAt
	for name, c := range map[string]struct {
		pod  *corev1.Pod
		want time.Time
	}{
		"orphaned":                   {podtest.New(), orphanedAt},
		"deleted with its workload":  {podtest.New(podtest.DeletedAt(now)), now.Add(31 * time.Second)},
		"orphaned and later deleted": {podtest.New(podtest.DeletedAt(now.Add(time.Hour))), orphanedAt},
	} {
		cluster.putPod(c.pod)
		w, _ := cluster.updateDeletedWorkload(web)
		if got := w.Replicas[0].Identity.Addresses[0].ExpiresAt; !got.Equal(c.want) {
			t.Errorf("%s: expires at %v, want %v", name, got, c.want)
		}
	}
	cluster.removePod("ns", podtest.New().Name)
	if w, ok := cluster.updateDeletedWorkload(web); !ok || len(w.Replicas)+len(cluster.deletedFunctions) > 0 {
		t.Errorf("after the last pod: %+v, %v", w, ok)
	}
}

func TestListingFindsPodsOfDeletedWorkload(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	now := time.Now()
	cluster.putPod(podtest.New(podtest.DeletedAt(now)))
	found := cluster.recordDeletedWorkloads(now)
	if len(found) != 1 || found[0].Annotations != nil ||
		!found[0].Replicas[0].Identity.Addresses[0].ExpiresAt.Equal(now.Add(31*time.Second)) {
		t.Errorf("recordDeletedWorkloads() = %+v, want one without annotations, whose address expires in 31s", found)
	}
}
