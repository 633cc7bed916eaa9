package workload_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func inNamespace(namespace, key, dependsOn string) orchestrator.Workload {
	w := newWorkload(key, "SlimFaas/DependsOn", dependsOn)
	w.Namespace = namespace
	return w
}

func TestDependsOnResolvesInOwnNamespace(t *testing.T) {
	t.Parallel()
	several := []orchestrator.Workload{
		inNamespace("shop", "db.shop", ""), inNamespace("blog", "db.blog", ""),
		inNamespace("blog", "cache.blog", ""), inNamespace("shop", "api.v2.shop", ""),
	}
	single := []orchestrator.Workload{inNamespace("shop", "db", ""), inNamespace("shop", "api.v2", "")}
	for _, c := range []struct {
		others          []orchestrator.Workload
		dependsOn, want string
	}{
		{several, "db", "db.shop"},
		{several, "db.blog", "db.blog"},
		{several, "db,db.shop", "db.shop"},
		{several, "cache", "cache"}, // never another namespace's
		{several, "api.v2", "api.v2.shop"},
		{single, "db", "db"},
		{single, "db.shop,api.v2.shop", "db,api.v2"},
		{single, "api.v2", "api.v2"},
		{single, "db.blog", "db.blog"},
	} {
		set, _ := newSet()
		set.Reset(append(slices.Clone(c.others), inNamespace("shop", "web", c.dependsOn)), nil)
		if got := strings.Join(set.Snapshot().Functions["web"].Spec.DependsOn, ","); got != c.want {
			t.Errorf("DependsOn %q resolved to %q, want %q", c.dependsOn, got, c.want)
		}
	}
}

func TestDependencyThatAppearsLaterIsResolved(t *testing.T) {
	t.Parallel()
	set, _ := newSet()
	set.Reset([]orchestrator.Workload{inNamespace("shop", "web.shop", "db")}, nil)
	before := set.Snapshot()
	set.Workload(inNamespace("shop", "db.shop", ""))
	if got := set.Snapshot().Functions["web.shop"].Spec.DependsOn; !slices.Equal(got, []string{"db.shop"}) {
		t.Errorf("DependsOn = %q, want db.shop", got)
	}
	if got := before.Functions["web.shop"].Spec.DependsOn; !slices.Equal(got, []string{"db"}) {
		t.Errorf("an earlier view changed to %q", got)
	}
}
