package podinfo

import (
	"reflect"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func TestPodIdentity(t *testing.T) {
	t.Parallel()
	type addresses = []orchestrator.OwnAddress
	stopping := podtest.DeletedAt(podtest.StartTime)
	untilKilled := addresses{{IP: "10.0.0.1", ExpiresAt: podtest.StartTime.Add(31 * time.Second)}}
	noIP := func(p *corev1.Pod) { p.Status.PodIP = "" }
	exited := func(p *corev1.Pod) {
		p.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}
	}
	sidecar := func(p *corev1.Pod) { p.Status.InitContainerStatuses = podtest.New().Status.ContainerStatuses }
	dualStack := func(p *corev1.Pod) { p.Status.PodIPs = []corev1.PodIP{{IP: "10.0.0.1"}, {IP: "fd00::1"}} }
	for name, c := range map[string]struct {
		pod         *corev1.Pod
		want        addresses
		wantPending bool
	}{
		"without a node":      {pod: podtest.New(noIP, func(p *corev1.Pod) { p.Status.Conditions = nil })},
		"starting":            {pod: podtest.New(noIP), wantPending: true},
		"dual-stack":          {pod: podtest.New(dualStack), want: addresses{{IP: "10.0.0.1"}, {IP: "fd00::1"}}},
		"about to restart":    {pod: podtest.New(exited), want: addresses{{IP: "10.0.0.1"}}},
		"stopping":            {pod: podtest.New(stopping), want: untilKilled},
		"only a sidecar runs": {pod: podtest.New(stopping, exited, sidecar), want: untilKilled},
		"exited":              {pod: podtest.New(stopping, exited)},
		"evicted":             {pod: podtest.New(func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed })},
		"on the host network": {pod: podtest.New(func(p *corev1.Pod) { p.Spec.HostNetwork = true })},
	} {
		if _, err := Trim(c.pod); err != nil {
			t.Fatal(err)
		}
		got := new(AddressClaims).IdentityOf(c.pod)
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
	second := podtest.StartTime.Truncate(time.Second)
	pod := podtest.New(func(p *corev1.Pod) {
		p.Status.PodIP = ""
		Condition(p, corev1.PodScheduled).LastTransitionTime = metav1.NewTime(second)
	})
	if _, err := Trim(pod); err != nil {
		t.Fatal(err)
	}
	name := nameOf(pod)
	for seenAfter, want := range map[time.Duration]time.Duration{
		300 * time.Millisecond:  300 * time.Millisecond,
		1200 * time.Millisecond: time.Second,
		15 * time.Second:        0,
	} {
		claims := &AddressClaims{}
		claims.Update(second.Add(seenAfter), name, pod)
		claims.Update(second.Add(time.Minute), name, pod)
		if got := claims.IdentityOf(pod).PendingSince.Sub(second); got != want {
			t.Errorf("a pod that is seen %v into its second is pending since %v into it, want %v", seenAfter, got, want)
		}
		claims.Update(second.Add(time.Minute), name, nil)
		if len(claims.scheduledAt) > 0 {
			t.Errorf("scheduledAt after the deletion = %v, want it empty", claims.scheduledAt)
		}
	}
}
