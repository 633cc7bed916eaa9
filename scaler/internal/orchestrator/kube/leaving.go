package kube

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// leaveDelay is how long the edges keep serving a former function or a formerly routed Service, while kube-proxy
// and Ingress controllers learn that the Service leads to its pods.
const leaveDelay = 5 * time.Second

// putRoutedService is putService, except that a routed Service that gets its selector back keeps its edge ports for
// leaveDelay. The caller holds view.mu.
func (s *watchSession) putRoutedService(service *corev1.Service) []workloadRef {
	r := &s.sessionCache.routing
	name := objectName{service.Namespace, service.Name}
	old := r.services[name]
	if old == nil || old.refusal != "" || old.uid != service.UID || len(service.Spec.Selector) == 0 {
		return r.putService(service)
	}
	if r.restored[name] == nil {
		time.AfterFunc(leaveDelay, func() {
			s.applyChange(func() []workloadRef {
				if latest := r.restored[name]; latest != nil {
					return s.notifyRouter(r.putService(latest))
				}
				return nil
			})
		})
	}
	r.restored[name] = service
	return r.targetsOf(name)
}

// planRestoredService keeps a Service's edge slices, and with them its ports. It empties them once Kubernetes has
// written its own slices.
func (p *slicePlanner) planRestoredService(s *routedService) {
	isTakenOver := len(p.routing.leftoversOf(s.objectName)) > 0
	for _, empty := range p.edgeSlices(s, false) {
		name := objectName{s.namespace, empty.Name}
		delete(p.obsolete, name)
		if current := p.routing.ownSlices[name]; isTakenOver && current != nil && !isManagedByKubernetes(current) {
			p.planWrite(s, empty)
		}
	}
}
