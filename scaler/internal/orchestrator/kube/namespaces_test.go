package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

func putTestNamespace(s *watchSession, name string, annotations map[string]string) {
	object := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: annotations}}
	s.putNamespace(toNamespace(object, s.scope.Own))
}

func TestAnnotatedNamespaceIsAnEnvironment(t *testing.T) {
	t.Parallel()
	d := &Driver{
		scope: apiclient.Scope{Own: "own"},
		view:  &clusterView{},
	}
	s := d.newWatchSession(nil, nil)
	d.view.cluster = s.sessionCache
	preview := map[string]string{function.AnnotationPreview: "true"}
	putTestNamespace(s, "plain", map[string]string{"team": "a"})
	putTestNamespace(s, "staging", map[string]string{function.AnnotationIdleTimeout: "5m"})
	putTestNamespace(s, "pr-1", preview)
	putTestNamespace(s, "own", preview)
	check := func(when string) {
		t.Helper()
		all := d.Environments()
		if len(all) != 3 || all["plain"] != nil {
			t.Fatalf("%s: environments = %v, want staging, pr-1 and own", when, all)
		}
		for name, e := range all {
			if want := name == "pr-1"; e.IsPreview != want {
				t.Errorf("%s: %s is a preview = %v, want %v", when, name, e.IsPreview, want)
			}
		}
	}
	check("at first")

	next := d.newWatchSession(nil, nil)
	next.sessionCache.namespacesForbidden = true
	next.keepNamespacesIfForbidden()
	d.view.cluster = next.sessionCache
	check("after the permission was lost")

	putTestNamespace(next, "pr-1", map[string]string{function.AnnotationPreview: "false"})
	if d.Environments()["pr-1"].IsPreview {
		t.Error("pr-1 is still a preview after its annotation became false")
	}
}

func TestNamespacesAreReadOnlyIfAllAreWatched(t *testing.T) {
	t.Parallel()
	for want, namespaces := range [][]string{{"a", "b"}, {""}} {
		s := &watchSession{
			scope:  apiclient.Scope{Watched: namespaces},
			client: &apiclient.Client{},
		}
		if got := len(s.namespaceResources()); got != want {
			t.Errorf("watching %q: %d resources for Namespaces, want %d", namespaces, got, want)
		}
	}
}
