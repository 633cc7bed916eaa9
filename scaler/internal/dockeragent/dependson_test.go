package dockeragent

import (
	"context"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
)

// observe reports containers to a driver that shares the network proxy with the edges.
func observe(d *Driver, containers ...*container.InspectResponse) {
	d.hasSynced = true
	for _, c := range containers {
		info := newContainerInfo(c, nil, []string{"proxy"})
		d.updateService(c.ID, info)
		d.updateContainer(c.ID, info, true)
	}
	d.republishAll()
}

func TestDependsOnIsFollowedThroughAllServicesButSlimFaas(t *testing.T) {
	t.Parallel()
	for image, want := range map[string]string{"wiki": "db", "slimfaas/slimfaas:dev": ""} {
		app := containerOnNetwork("wiki", "app", "proxy")
		app.Config.Labels[compose.LabelDependsOn] = "between:service_started:false"
		between := containerOnNetwork("wiki", "between", "proxy")
		between.Config.Image = image
		between.Config.Labels[compose.LabelDependsOn] = "db:service_healthy:false"
		delete(between.Config.Labels, label.Function)
		d := newInertDriver(t)
		observe(d, app, containerOnNetwork("wiki", "db", "own"), between)
		if got := d.publishedState.Workload("app").Annotations[function.AnnotationDependsOn]; got != want {
			t.Errorf("through %s, it depends on %q, want %q", image, got, want)
		}
	}
}

func TestPrivateWorkerSleepsWithReachableMemberOfItsWakeGroup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		network, group string // of the other function
		maySleep       bool
	}{{"proxy", "wiki", true}, {"own", "wiki", false}, {"proxy", "shop", false}} {
		worker := containerOnNetwork("wiki", "worker", "own")
		worker.Config.Labels[function.AnnotationWakeGroup] = "wiki"
		app := containerOnNetwork("wiki", "app", c.network)
		app.Config.Labels[function.AnnotationWakeGroup] = c.group
		d := newInertDriver(t)
		observe(d, worker, app)
		if reason := d.publishedState.Workload("worker").NoScaleDownReason; (reason == "") != c.maySleep {
			t.Errorf("with app on network %s in group %s: NoScaleDown of worker = %q, want it empty: %t",
				c.network, c.group, reason, c.maySleep)
		}
	}
}

func TestJobKeepsItsDependenciesWhileItsProjectIsDown(t *testing.T) {
	t.Parallel()
	db, web := containerOnNetwork("shop", "db", "proxy"), containerOnNetwork("shop", "web", "proxy")
	template := map[string]string{
		compose.LabelProject:   "shop",
		compose.LabelService:   "report",
		compose.LabelDependsOn: "db:service_started:false",
	}
	d := newInertDriver(t)
	synced, cancel := context.WithCancel(t.Context())
	cancel() // so that it does not wait for the first sync
	wantDependencies := func(when string, want ...string) {
		t.Helper()
		if got := d.JobDependencies(synced, template, nil); !slices.Equal(got, want) {
			t.Errorf("dependencies %s = %q, want %q", when, got, want)
		}
	}
	passTimeout := func() {
		last := d.dependencies.jobDependencies[compose.Key{Project: "shop", Service: "report"}]
		if !last.partialSince.IsZero() {
			last.partialSince = last.partialSince.Add(-partialProjectTimeout)
		}
	}
	observe(d, db, web)
	wantDependencies("at first", "db")
	observeRemoval(d, db)
	wantDependencies("while web is still stopping", "db")
	observeRemoval(d, web)
	passTimeout()
	wantDependencies("while the project is down", "db")
	passTimeout()
	observe(d, web)
	wantDependencies("while it comes up", "db")
	passTimeout()
	wantDependencies("once it is up without db")
}
