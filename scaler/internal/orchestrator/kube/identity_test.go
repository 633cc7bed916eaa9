package kube

import (
	"reflect"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func deletedAt(when time.Time) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.DeletionTimestamp = new(metav1.NewTime(when.Add(30 * time.Second)))
		p.DeletionGracePeriodSeconds = new(int64(30))
	}
}

func TestPodIdentity(t *testing.T) {
	t.Parallel()
	type addresses = []orchestrator.OwnAddress
	stopping := deletedAt(containerStartTime)
	untilKilled := addresses{{IP: "10.0.0.1", ExpiresAt: containerStartTime.Add(31 * time.Second)}}
	noIP := func(p *corev1.Pod) { p.Status.PodIP = "" }
	exited := func(p *corev1.Pod) {
		p.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}
	}
	sidecar := func(p *corev1.Pod) { p.Status.InitContainerStatuses = testPod().Status.ContainerStatuses }
	dualStack := func(p *corev1.Pod) { p.Status.PodIPs = []corev1.PodIP{{IP: "10.0.0.1"}, {IP: "fd00::1"}} }
	for name, c := range map[string]struct {
		pod         *corev1.Pod
		want        addresses
		wantPending bool
	}{
		"without a node":      {pod: testPod(noIP, func(p *corev1.Pod) { p.Status.Conditions = nil })},
		"starting":            {pod: testPod(noIP), wantPending: true},
		"dual-stack":          {pod: testPod(dualStack), want: addresses{{IP: "10.0.0.1"}, {IP: "fd00::1"}}},
		"about to restart":    {pod: testPod(exited), want: addresses{{IP: "10.0.0.1"}}},
		"stopping":            {pod: testPod(stopping), want: untilKilled},
		"only a sidecar runs": {pod: testPod(stopping, exited, sidecar), want: untilKilled},
		"exited":              {pod: testPod(stopping, exited)},
		"evicted":             {pod: testPod(func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed })},
		"on the host network": {pod: testPod(func(p *corev1.Pod) { p.Spec.HostNetwork = true })},
	} {
		if _, err := trimPod(c.pod); err != nil {
			t.Fatal(err)
		}
		got := new(addressClaims).identityOf(c.pod)
		if !reflect.DeepEqual(got.Addresses, c.want) {
			t.Errorf("%s: Addresses = %+v, want %+v", name, got.Addresses, c.want)
		}
		if got.IsPending != c.wantPending {
			t.Errorf("%s: IsPending = %t, want %t", name, got.IsPending, c.wantPending)
		}
	}
}

func TestPendingPodTellsWhenItGotItsNode(t *testing.T) {
	t.Parallel()
	second := containerStartTime.Truncate(time.Second)
	pod := testPod(func(p *corev1.Pod) {
		p.Status.PodIP = ""
		podCondition(p, corev1.PodScheduled).LastTransitionTime = metav1.NewTime(second)
	})
	if _, err := trimPod(pod); err != nil {
		t.Fatal(err)
	}
	name := objectName{pod.Namespace, pod.Name}
	for seenAfter, want := range map[time.Duration]time.Duration{
		300 * time.Millisecond:  300 * time.Millisecond,
		1200 * time.Millisecond: time.Second,
		15 * time.Second:        0,
	} {
		claims := &addressClaims{}
		claims.update(second.Add(seenAfter), name, pod)
		claims.update(second.Add(time.Minute), name, pod)
		if got := claims.identityOf(pod).PendingSince.Sub(second); got != want {
			t.Errorf("a pod that is seen %v into its second is pending since %v into it, want %v", seenAfter, got, want)
		}
		claims.update(second.Add(time.Minute), name, nil)
		if len(claims.scheduledAt) > 0 {
			t.Errorf("scheduledAt after the deletion = %v, want it empty", claims.scheduledAt)
		}
	}
}

func TestAnyPodCanTakeAnAddress(t *testing.T) {
	t.Parallel()
	for _, pod := range []*corev1.Pod{testPod(), testPod(deletedAt(time.Now()))} {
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
		if claims := s.sessionCache.claims; len(claims.pods)+len(claims.byIP) > 0 {
			t.Error("claims outlive their pods")
		}
	}
}

func TestPodsOutliveTheirDeletedWorkload(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	web := cluster.putObject(testDeployment("web", 1, 1, nil))[0]
	cluster.putPod(testPod())
	now := time.Now()
	cluster.removeObject(web)
	orphanedAt := cluster.deletedFunctions[web].orphanedAt
	for name, c := range map[string]struct {
		pod  *corev1.Pod
		want time.Time
	}{
		"orphaned":                   {testPod(), orphanedAt},
		"deleted with its workload":  {testPod(deletedAt(now)), now.Add(31 * time.Second)},
		"orphaned and later deleted": {testPod(deletedAt(now.Add(time.Hour))), orphanedAt},
	} {
		cluster.putPod(c.pod)
		w, _ := cluster.updateDeletedWorkload(web)
		if got := w.Replicas[0].Identity.Addresses[0].ExpiresAt; !got.Equal(c.want) {
			t.Errorf("%s: expires at %v, want %v", name, got, c.want)
		}
	}
	cluster.removePod("ns", testPod().Name)
	if w, ok := cluster.updateDeletedWorkload(web); !ok || len(w.Replicas)+len(cluster.deletedFunctions) > 0 {
		t.Errorf("after the last pod: %+v, %v", w, ok)
	}
}

func TestListingFindsPodsOfDeletedWorkload(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	now := time.Now()
	cluster.putPod(testPod(deletedAt(now)))
	found := cluster.recordDeletedWorkloads(now)
	if len(found) != 1 || found[0].Annotations != nil ||
		!found[0].Replicas[0].Identity.Addresses[0].ExpiresAt.Equal(now.Add(31*time.Second)) {
		t.Errorf("recordDeletedWorkloads() = %+v, want one without annotations, whose address expires in 31s", found)
	}
}

// lastRun is a sink for a single run.
type lastRun struct {
	orchestrator.RunSink
	run orchestrator.Run
}

func (l *lastRun) ResetRuns(_ []orchestrator.Job, runs []orchestrator.Run) { l.run = runs[0] }
func (l *lastRun) RunChanged(run orchestrator.Run)                         { l.run = run }
func (l *lastRun) RunDeleted(string)                                       { l.run = orchestrator.Run{} }

func TestPodsOutliveTheirDeletedJob(t *testing.T) {
	t.Parallel()
	labels := map[string]string{labelJobName: "report"}
	ofRun := func(p *corev1.Pod) {
		p.Labels = labels
		p.OwnerReferences = []metav1.OwnerReference{{Kind: kindJob, Name: "run", Controller: new(true)}}
		_, _ = trimPod(p)
	}
	for _, sawJob := range []bool{true, false} {
		sink := &lastRun{}
		s := &jobWatchSession{
			Driver:      &Driver{},
			sink:        sink,
			kubeJobs:    map[string]*batchv1.Job{},
			pods:        map[string]map[string]*corev1.Pod{},
			deletedRuns: map[string]deletedRun{},
		}
		s.putPod(testPod(ofRun), false)
		if sawJob {
			s.putKubeJob(&batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "run", Namespace: "ns", Labels: labels}})
		}
		s.publishSnapshot()
		s.removeKubeJob("ns", "run")
		now := time.Now()
		s.putPod(testPod(ofRun, deletedAt(now)), false)
		s.putPod(testPod(ofRun, func(p *corev1.Pod) {
			p.Name = "foreign"
			p.Namespace = "other"
		}), false)
		want := orchestrator.Run{Name: "run", Job: "report", Namespace: "ns", IsDeleted: true}
		want.Identity = &orchestrator.Identity{
			Addresses: []orchestrator.OwnAddress{{IP: "10.0.0.1", ExpiresAt: now.Add(31 * time.Second)}},
		}
		if !reflect.DeepEqual(sink.run, want) {
			t.Errorf("saw the Job: %v, while its pod stops: %+v", sawJob, sink.run)
		}
		s.putPod(testPod(), true)
		if sink.run.Name != "" || len(s.deletedRuns) > 0 {
			t.Errorf("saw the Job: %v, after its pod: %+v", sawJob, sink.run)
		}
	}
}
