package kube

import (
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

// watchedResource describes how one resource type is watched in one namespace.
type watchedResource struct {
	apiclient.ResourceClient
	group string
	// isRequired means that nothing in the namespace works without this resource, which is therefore listed
	// first. For other resources, impactIfForbidden tells the user the effect of a missing permission. It is
	// empty if the permission is not expected.
	isRequired        bool
	impactIfForbidden string
	exampleObject     runtime.Object
	trim              cache.TransformFunc
	put               func(object any) []workloadRef
	remove            func(namespace, name string) []workloadRef
	// onForbidden, if not nil, is called when the resource may not be read in a namespace.
	onForbidden func(namespace string)
}

// watchedResources returns the resources to watch in all namespaces.
func (s *watchSession) watchedResources() (resources []watchedResource) {
	for _, ns := range s.scope.Watched {
		resources = append(resources,
			watchedResource{
				ResourceClient: apiclient.ResourceClient{
					Client:    s.client.Core,
					Resource:  "pods",
					Namespace: ns,
				},
				isRequired:    true,
				exampleObject: &corev1.Pod{},
				trim:          podinfo.Trim,
				put: func(o any) []workloadRef {
					pod := o.(*corev1.Pod)
					s.sessionCache.updateJobPod(objectName{pod.Namespace, pod.Name}, pod)
					return appendMissing(s.updateClaims(objectName{pod.Namespace, pod.Name}, pod), s.sessionCache.putPod(pod))
				},
				remove: func(ns, name string) []workloadRef {
					s.sessionCache.updateJobPod(objectName{ns, name}, nil)
					return appendMissing(s.updateClaims(objectName{ns, name}, nil), s.sessionCache.removePod(ns, name))
				},
			},
			watchedResource{
				ResourceClient: apiclient.ResourceClient{
					Client:    s.client.Apps,
					Resource:  "deployments",
					Namespace: ns,
				},
				group:             "apps",
				impactIfForbidden: "functions that are Deployments are not seen",
				exampleObject:     &appsv1.Deployment{},
				trim:              trimDeployment,
				put: func(o any) []workloadRef {
					return s.sessionCache.putObject(objectFromDeployment(o.(*appsv1.Deployment)))
				},
				remove: func(ns, name string) []workloadRef {
					return s.sessionCache.removeObject(workloadRef{ns, kindDeployment, name})
				},
			},
			watchedResource{
				ResourceClient: apiclient.ResourceClient{
					Client:    s.client.Apps,
					Resource:  "statefulsets",
					Namespace: ns,
				},
				group:             "apps",
				impactIfForbidden: "functions that are StatefulSets are not seen",
				exampleObject:     &appsv1.StatefulSet{},
				trim:              trimStatefulSet,
				put: func(o any) []workloadRef {
					return s.sessionCache.putObject(objectFromStatefulSet(o.(*appsv1.StatefulSet)))
				},
				remove: func(ns, name string) []workloadRef {
					return s.sessionCache.removeObject(workloadRef{ns, kindStatefulSet, name})
				},
			},
			watchedResource{
				ResourceClient: apiclient.ResourceClient{
					Client:    s.client.Autoscaling,
					Resource:  "horizontalpodautoscalers",
					Namespace: ns,
				},
				group:             "autoscaling",
				impactIfForbidden: "functions with a HorizontalPodAutoscaler or KEDA are scaled as if they had none",
				exampleObject:     &autoscalingv2.HorizontalPodAutoscaler{},
				trim:              apiclient.TrimMeta,
				put: func(o any) []workloadRef {
					h := o.(*autoscalingv2.HorizontalPodAutoscaler)
					return s.sessionCache.putAutoscaler(h.Namespace, autoscalerFromHPA(h))
				},
				remove: func(ns, name string) []workloadRef { return s.sessionCache.removeAutoscaler(ns, name) },
			},
			watchedResource{
				ResourceClient: apiclient.ResourceClient{
					Client:    s.client.Core,
					Resource:  "services",
					Namespace: ns,
				},
				impactIfForbidden: "functions are called on the ports that their pods declare, not on those of their Services",
				exampleObject:     &corev1.Service{},
				trim:              trimService,
				put: func(o any) []workloadRef {
					service := o.(*corev1.Service)
					routed := s.notifyRouter(s.putRoutedService(service))
					return appendMissing(routed, s.workloadsSelectedBy(s.sessionCache.putService(service)))
				},
				remove: func(ns, name string) []workloadRef {
					routed := s.notifyRouter(s.sessionCache.routing.removeService(objectName{ns, name}))
					return appendMissing(routed, s.workloadsSelectedBy(s.sessionCache.removeService(ns, name)))
				},
				onForbidden: func(ns string) { s.sessionCache.servicesForbidden[ns] = true },
			},
		)
		if len(s.servicePorts) > 0 {
			resources = append(resources, s.sliceResource(ns))
		}
	}
	resources = append(resources, s.cronJobResources()...)
	resources = append(resources, s.namespaceResources()...)
	if s.scope.Own != "" {
		resources = append(resources, s.ownPodsResource())
	}
	return resources
}

// ownPodsSelector selects SlimFaas's own pods.
const ownPodsSelector = "app.kubernetes.io/part-of=slimfaas"

// ownPodsResource returns the resource for the pods of SlimFaas itself.
func (s *watchSession) ownPodsResource() watchedResource {
	return watchedResource{
		ResourceClient: apiclient.ResourceClient{
			Client:    s.client.Core,
			Resource:  "pods",
			Namespace: s.scope.Own,
			Selector:  ownPodsSelector,
		},
		impactIfForbidden: "an edge that crashes delays scale-down for longer",
		exampleObject:     &corev1.Pod{},
		trim:              trimOwnPod,
		put: func(o any) []workloadRef {
			s.sessionCache.putOwnPod(o.(*corev1.Pod))
			s.sessionCache.routing.putOwnPod(o.(*corev1.Pod))
			s.view.routingChanged.Send()
			s.updateOwnPodStatus(componentFromPod(o.(*corev1.Pod)))
			return nil
		},
		remove: func(_, name string) []workloadRef {
			delete(s.sessionCache.ownPodRequests, name)
			delete(s.sessionCache.routing.edges, name)
			s.view.routingChanged.Send()
			s.updateOwnPodStatus(orchestrator.Component{Name: name})
			return nil
		},
	}
}

// sliceResource returns how EndpointSlices are watched in a namespace. They are read wherever functions are
// watched, so that a slice keeps its port reserved even where the scaler may no longer delete it.
func (s *watchSession) sliceResource(namespace string) watchedResource {
	return watchedResource{
		ResourceClient: apiclient.ResourceClient{
			Client:    s.client.Discovery,
			Resource:  resourceSlices,
			Namespace: namespace,
		},
		group:             discoveryv1.GroupName,
		impactIfForbidden: "Services are not routed through the edges",
		exampleObject:     &discoveryv1.EndpointSlice{},
		trim:              trimSlice,
		put: func(o any) []workloadRef {
			return s.notifyRouter(s.sessionCache.routing.putSlice(o.(*discoveryv1.EndpointSlice)))
		},
		remove: func(ns, name string) []workloadRef {
			return s.notifyRouter(s.sessionCache.routing.removeSlice(objectName{ns, name}))
		},
		onForbidden: func(ns string) { s.sessionCache.routing.slicesForbidden[ns] = true },
	}
}

// notifyRouter wakes RouteServices if a change affects any workload, and returns changed.
func (s *watchSession) notifyRouter(changed []workloadRef) []workloadRef {
	if len(changed) > 0 {
		s.view.routingChanged.Send()
	}
	return changed
}
