package kube

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

const kindNamespace = "Namespace"

func namespaceClient(client *apiclient.Client) apiclient.ResourceClient {
	return apiclient.ResourceClient{
		Client:   client.Core,
		Resource: "namespaces",
	}
}

// namespaceResources returns the resource for Namespaces if all are watched. Only a ClusterRole can grant it.
func (s *watchSession) namespaceResources() []watchedResource {
	if !s.scope.WatchesAll() {
		return nil
	}
	return []watchedResource{{
		ResourceClient:    namespaceClient(s.client),
		impactIfForbidden: "annotations on Namespaces are not read, and deleted previews are not erased",
		exampleObject:     &corev1.Namespace{},
		trim:              trimNamespace,
		put: func(o any) []workloadRef {
			n := toNamespace(o.(*corev1.Namespace), s.scope.Own)
			s.putNamespace(n)
			return s.sessionCache.setSleepsAll(n.Name, n.Settings.SleepsAll)
		},
		remove: func(_, name string) []workloadRef {
			s.removeNamespace(name)
			return s.sessionCache.setSleepsAll(name, false)
		},
		onForbidden: func(_ string) { s.sessionCache.namespacesForbidden = true },
	}}
}

func trimNamespace(object any) (any, error) {
	if n, ok := object.(*corev1.Namespace); ok {
		maps.DeleteFunc(n.Annotations, func(key, _ string) bool { return !function.IsSlimFaasKey(key) })
		n.Labels = nil
		n.Status = corev1.NamespaceStatus{}
	}
	return apiclient.TrimMeta(object)
}

func toNamespace(object *corev1.Namespace, ownNamespace string) *orchestrator.Namespace {
	n := &orchestrator.Namespace{
		Name:        object.Name,
		UID:         string(object.UID),
		CreatedAt:   object.CreationTimestamp.Time,
		IsAnnotated: slices.ContainsFunc(slices.Collect(maps.Keys(object.Annotations)), function.IsSlimFaasKey),
	}
	if n.IsAnnotated {
		n.Settings = function.ParseNamespace(object.Annotations)
	}
	ignoreInOwnNamespace := func(annotation string, isSet *bool) {
		if *isSet && n.Name == ownNamespace {
			*isSet = false
			n.Settings.Warnings = append(n.Settings.Warnings, annotation+" is ignored, because SlimFaas runs in this namespace")
		}
	}
	ignoreInOwnNamespace(function.AnnotationPreview, &n.Settings.IsPreview)
	ignoreInOwnNamespace(function.AnnotationSleepAll, &n.Settings.SleepsAll)
	return n
}

// putNamespace stores a Namespace and publishes it if it has changed. The caller holds view.mu.
func (s *watchSession) putNamespace(n *orchestrator.Namespace) {
	cluster := s.sessionCache
	if reflect.DeepEqual(cluster.namespaces[n.Name], n) {
		return
	}
	cluster.namespaces[n.Name] = n
	cluster.setDeclarer(workloadRef{n.Name, kindNamespace, n.Name}, n.IsAnnotated)
	cluster.invalidateEnvironment(n.Name)
	if !s.isPublishing() {
		return
	}
	s.view.problems.reportNamespace(n)
	if sink, ok := s.feed.sink.(orchestrator.NamespaceSink); ok {
		sink.NamespaceChanged(n)
	}
}

// removeNamespace is the inverse of putNamespace.
func (s *watchSession) removeNamespace(name string) {
	delete(s.sessionCache.namespaces, name)
	s.sessionCache.setDeclarer(workloadRef{name, kindNamespace, name}, false)
	if sink, ok := s.feed.sink.(orchestrator.NamespaceSink); ok && s.isPublishing() {
		sink.NamespaceDeleted(name)
	}
}

// keepNamespacesIfForbidden gives a new session's cache the last known Namespaces if it may not read them. Production
// then keeps its defaults, and previews keep their host names. The caller holds view.mu.
func (s *watchSession) keepNamespacesIfForbidden() {
	if !s.sessionCache.namespacesForbidden || s.view.cluster == nil {
		return
	}
	for _, n := range s.view.cluster.namespaces {
		s.putNamespace(n)
	}
}

// isPreview reports whether a namespace is a preview.
func (cluster *clusterCache) isPreview(namespace string) bool {
	n := cluster.namespaces[namespace]
	return n != nil && n.Settings.IsPreview
}

// ListNamespaces implements orchestrator.NamespaceLister. A list without a resource version and a limit is complete,
// and is never served from a stale cache.
func (d *Driver) ListNamespaces(ctx context.Context) (map[string]*orchestrator.Namespace, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	var list corev1.NamespaceList
	if err := namespaceClient(d.client).Request(metav1.ListOptions{}).Do(ctx).Into(&list); err != nil {
		return nil, fmt.Errorf("list namespaces: %w", err)
	}
	byName := make(map[string]*orchestrator.Namespace, len(list.Items))
	for i := range list.Items {
		byName[list.Items[i].Name] = toNamespace(&list.Items[i], d.scope.Own)
	}
	if list.Continue != "" || byName[d.scope.Own] == nil {
		return nil, fmt.Errorf("list namespaces: the response is incomplete: it has %d, and should have %s",
			len(byName), d.scope.Own)
	}
	return byName, nil
}
