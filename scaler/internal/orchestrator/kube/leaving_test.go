package kube

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// restoreService gives the Service shop its selector back, and removes its annotation.
func (f *routingFixture) restoreService() *watchSession {
	s := &watchSession{
		view:         &clusterView{},
		sessionCache: f.clusterCache,
	}
	s.applyChange(func() []workloadRef {
		return s.putRoutedService(&corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "shop"},
			Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": "web"}},
		})
	})
	return s
}

func TestRestoredServiceKeepsItsEdgePortForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newServedFixture()
		f.expectSteps(t, "edge:21000")
		s := f.restoreService()
		s.view.mu.Lock()
		f.expectSteps(t, "edge:21000") // until Kubernetes lists the pods
		f.routing.putSlice(&discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{
			Namespace: "ns",
			Name:      "shop-abcde",
			Labels:    map[string]string{discoveryv1.LabelServiceName: "shop", discoveryv1.LabelManagedBy: kubernetesManager},
		}})
		f.expectSteps(t, "")
		if ports := f.workload().ServicePorts; len(ports) != 1 {
			t.Errorf("the edges serve %v while connections are on their way", ports)
		}
		s.view.mu.Unlock()

		notify.Sleep(t.Context(), leaveDelay+time.Millisecond)
		s.view.mu.Lock()
		defer s.view.mu.Unlock()
		f.reconcile(true)
		if remaining := f.routing.slicesByService[objectName{"ns", "shop"}]; len(remaining) != 1 ||
			remaining["shop-abcde"] == nil || len(f.workload().ServicePorts) > 0 {
			t.Errorf("slices %v, ports %v, want only the slice of Kubernetes", remaining, f.workload().ServicePorts)
		}
	})
}

func TestServiceThatIsRoutedAgainAtOnceStaysRouted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newServedFixture()
		f.expectSteps(t, "edge:21000")
		s := f.restoreService()
		s.applyChange(func() []workloadRef { f.addService("ns", "shop", corev1.ServiceSpec{}); return nil })
		notify.Sleep(t.Context(), 2*leaveDelay)
		s.view.mu.Lock()
		defer s.view.mu.Unlock()
		f.expectSteps(t, "edge:21000")
	})
}
