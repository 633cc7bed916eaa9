package workload_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func workloadInNamespace(namespace, key, dependsOn string) orchestrator.Workload {
	w := newWorkload(key, "SlimFaas/DependsOn", dependsOn)
	w.Namespace = namespace
	return w
}

func TestDependsOnResolvesInOwnNamespace(t *testing.T) {
	t.Parallel()
	severalNamespaces := []orchestrator.Workload{
		workloadInNamespace("shop", "db.shop", ""), workloadInNamespace("blog", "db.blog", ""),
		workloadInNamespace("blog", "cache.blog", ""), workloadInNamespace("shop", "api.v2.shop", ""),
	}
	singleNamespace := []orchestrator.Workload{
		workloadInNamespace("shop", "db", ""), workloadInNamespace("shop", "api.v2", ""),
	}
	for _, c := range []struct {
		otherWorkloads  []orchestrator.Workload
		dependsOn, want string
	}{
		{severalNamespaces, "db", "db.shop"},
		{severalNamespaces, "db.blog", "db.blog"},
		{severalNamespaces, "db,db.shop", "db.shop"},
		{severalNamespaces, "cache", "cache"}, // a short name never resolves to another namespace
		{severalNamespaces, "api.v2", "api.v2.shop"},
		{singleNamespace, "db", "db"},
		{singleNamespace, "db.shop,api.v2.shop", "db,api.v2"},
		{singleNamespace, "api.v2", "api.v2"},
		{singleNamespace, "db.blog", "db.blog"},
	} {
		set, _ := newSet()
		set.Reset(append(slices.Clone(c.otherWorkloads), workloadInNamespace("shop", "web", c.dependsOn)), nil)
		if got := strings.Join(set.Snapshot().Functions["web"].Spec.DependsOn, ","); got != c.want {
			t.Errorf("DependsOn %q resolved to %q, want %q", c.dependsOn, got, c.want)
		}
	}
}

func TestDependencyThatAppearsLaterIsResolved(t *testing.T) {
	t.Parallel()
	set, _ := newSet()
	set.Reset([]orchestrator.Workload{workloadInNamespace("shop", "web.shop", "db")}, nil)
	before := set.Snapshot()
	set.WorkloadChanged(workloadInNamespace("shop", "db.shop", ""))
	if got := set.Snapshot().Functions["web.shop"].Spec.DependsOn; !slices.Equal(got, []string{"db.shop"}) {
		t.Errorf("DependsOn = %q, want db.shop", got)
	}
	if got := before.Functions["web.shop"].Spec.DependsOn; !slices.Equal(got, []string{"db"}) {
		t.Errorf("an earlier view changed to %q", got)
	}
}
