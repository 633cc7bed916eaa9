package dockeragent

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/function"
)

// databaseWithHealth returns the function db, which has just started.
func databaseWithHealth(status container.HealthStatus) *container.InspectResponse {
	db := containerOnNetwork("wiki", "db", "own")
	db.State.StartedAt = time.Now().Format(time.RFC3339Nano)
	db.Config.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "missing"}}
	db.State.Health = &container.Health{
		Status:        status,
		FailingStreak: 3, // the engine's default number of retries
		Log:           []*container.HealthcheckResult{{ExitCode: 127}},
	}
	return db
}

func TestOnlyPlainEntriesStopWaitingForFailedDependency(t *testing.T) {
	t.Parallel()
	const started, healthy = ":service_started:false", ":service_healthy:false"
	const completed = ":service_completed_successfully:false"
	for name, c := range map[string]struct {
		app, between, label string
		isRemembered        bool
		want                string
	}{
		"service_started":          {app: "db" + started, want: "app"},
		"service_healthy":          {app: "db" + healthy},
		"completion":               {app: "db" + completed},
		"no recorded condition":    {app: "db"},
		"the label too":            {app: "db" + started, label: "db"},
		"plain through a service":  {app: "between" + completed, between: "db" + started, want: "app"},
		"strict through a service": {app: "between" + started, between: "db" + healthy},
		"both":                     {app: "db" + started + ",between" + started, between: "db" + healthy},
		"remembered":               {app: "db" + healthy, isRemembered: true, want: "app"},
	} {
		app := appContainer(0, c.app, false)
		if c.label != "" {
			app.Config.Labels[function.AnnotationDependsOn] = c.label
		}
		between := containerOnNetwork("wiki", "between", "own")
		between.Config.Labels[compose.LabelDependsOn] = c.between
		delete(between.Config.Labels, label.Function)
		d := newInertDriver(t)
		observe(d, app, between, databaseWithHealth(container.Unhealthy))
		if c.isRemembered {
			observe(d, appContainer(1, "", true))
			observeRemoval(d, app)
		}
		if got := strings.Join(d.publishedState.Workload("db").FailedFor, " "); got != c.want {
			t.Errorf("%s: it has failed for %q, want %q", name, got, c.want)
		}
	}
}

func TestDependencyFailsOnlyAfterItsStart(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	d.engineUnreachable = true // so that it starts no action
	observe(d, appContainer(0, "db:service_started:false", false))
	expect := func(when string, db *container.InspectResponse, want bool) {
		t.Helper()
		observe(d, db)
		if got := d.publishedState.Workload("db").FailedFor; (len(got) > 0) != want {
			t.Errorf("%s, it has failed for %q", when, got)
		}
	}
	crashed := func(second int64) *container.InspectResponse {
		db := databaseWithHealth(container.Unhealthy) // as Docker reports any container that has exited
		db.State.Status = container.StateRestarting
		db.State.FinishedAt = time.Unix(1e9+second, 0).Format(time.RFC3339)
		return db
	}
	aged := func(status container.HealthStatus) *container.InspectResponse {
		db := databaseWithHealth(status)
		db.State.StartedAt = time.Now().Add(-time.Hour).Format(time.RFC3339Nano)
		return db
	}
	expect("during its start", databaseWithHealth(container.Starting), false)
	expect("after one crash", crashed(1), false)
	expect("after two", crashed(2), true)
	expect("during the third start", databaseWithHealth(container.Starting), true)
	expect("when it has recovered", aged(container.Healthy), false)
	expect("after a later crash", crashed(3), false)
	expect("an hour into a start", aged(container.Starting), true)
}

func TestJobWithPlainEntryStopsWaitingForFailedDependency(t *testing.T) {
	t.Parallel()
	for condition, want := range map[string]string{"service_started": "job/app", "service_healthy": ""} {
		source := appContainer(0, "db:"+condition+":false", false)
		delete(source.Config.Labels, label.Function)
		d := newInertDriver(t)
		observe(d, source, databaseWithHealth(container.Unhealthy))
		hasChanged := d.dependencies.updateLenientJobs([]*runs.Template{{
			Name:                "app",
			SourceContainer:     source,
			ComposeDependencies: []string{"db"},
		}})
		if hasChanged {
			d.republishAll()
		}
		if got := strings.Join(d.publishedState.Workload("db").FailedFor, " "); got != want {
			t.Errorf("%s: it has failed for %q, want %q", condition, got, want)
		}
	}
}
