package dockeragent

import (
	"encoding/json"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runOnce creates and runs containers, and lets a minute pass.
func (p *deployment) runOnce(services ...string) {
	for _, service := range services {
		p.create(service, "")
		p.change(service, func(c *container.InspectResponse) { c.Config.Labels[function.AnnotationPort] = "80" })
		p.start(service, "")
		p.exit(service, 0)
	}
	time.Sleep(time.Minute)
}

// replace takes the steps of Compose 1 for a stopped container, in no time.
func (p *deployment) replace(service string, health container.HealthStatus) {
	p.rename(service, "0123456789ab_wiki-"+service)
	p.containers["old"] = p.containers[service]
	p.create(service, "")
	p.start(service, health)
	p.remove("old")
}

func TestOldContainerIsLeftToCompose1(t *testing.T) {
	t.Parallel()
	simulate := func(name string, run func(*deployment)) {
		simulateDeployment(t, name, func(p *deployment) {
			p.version = "1.29.2"
			p.runOnce("migrate", "db", "web")
			run(p)
		})
	}
	simulate("when its dependency has been replaced", func(p *deployment) {
		p.replace("db", "")
		p.wake("web")
		p.expectHeld(0, "is deploying its project")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulate("when its dependency becomes healthy", func(p *deployment) {
		p.replace("db", container.Starting)
		time.Sleep(5 * time.Minute)
		p.setHealth("db", container.Healthy)
		p.wake("web")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulate("when a migration completes", func(p *deployment) {
		p.replace("migrate", "")
		time.Sleep(5 * time.Minute)
		p.exit("migrate", 0)
		p.wake("web")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulate("for a while after a failed up", func(p *deployment) {
		p.rename("db", "0123456789ab_wiki-db")
		p.wake("web")
		p.expectStartAfter(20 * time.Second)
	})
	simulate("but not throughout a migration, which may call it", func(p *deployment) {
		p.replace("migrate", "")
		p.wake("web")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulate("but not when a new service is added", func(p *deployment) {
		p.create("worker", "")
		p.start("worker", "")
		p.wake("web")
		p.expectStartAfter(0)
	})
	simulate("but not without a deployment", func(p *deployment) {
		p.start("db", "")
		p.start("migrate", "")
		p.exit("migrate", 0)
		p.wake("web")
		p.expectStartAfter(0)
	})
	simulate("but not when a replaced function sleeps and wakes", func(p *deployment) {
		p.replace("db", "")
		time.Sleep(compose.GracePeriod)
		p.exit("db", 0)
		p.start("db", "")
		p.wake("web")
		p.expectStartAfter(0)
	})
	simulate("but not after its own replacement", func(p *deployment) {
		p.replace("db", "")
		p.replace("web", "")
		p.change("web", func(c *container.InspectResponse) { c.Config.Labels[function.AnnotationPort] = "80" })
		p.exit("web", 0)
		if hold := p.deployments.Decide(time.Now(), p.containers["web"].ID).Hold; hold.Reason != "" {
			p.t.Errorf("hold of web = %+v, want none", hold)
		}
	})
	simulateDeployment(t, "but not to a newer Compose, which forces the removal", func(p *deployment) {
		p.runOnce("db", "web")
		p.replace("db", "")
		p.wake("web")
		p.expectStartAfter(0)
	})
}

func TestStartDuringCompose1DeploymentDoesNotRelyOnEvents(t *testing.T) {
	t.Parallel()
	app := appContainer(0, "", false)
	app.Config.Labels[compose.LabelVersion] = "1.29.2"
	app.State = &container.State{Status: container.StateExited, StartedAt: engineTime(), FinishedAt: engineTime()}
	app.Created = time.Now().Add(-time.Hour).Format(time.RFC3339Nano)
	app.Config.Labels[function.AnnotationPort] = "80"
	running := containerOnNetwork("wiki", "migrate", "own")
	running.Config.Labels[compose.LabelVersion] = "1.29.2"
	running.Created = engineTime()
	running.State.StartedAt = engineTime()
	delete(running.Config.Labels, label.Function)
	completed := *running
	completed.State = &container.State{Status: container.StateExited, StartedAt: running.State.StartedAt}
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch id := path.Base(path.Dir(r.URL.Path)); {
		case r.Method == http.MethodPost:
			t.Errorf("the engine got POST %s just after the migration, want no start", r.URL.Path)
		case id == "containers":
			json.NewEncoder(w).Encode([]container.Summary{
				{ID: app.ID, Names: []string{app.Name}},
				{ID: running.ID, Names: []string{running.Name}},
			})
		case id == app.ID:
			json.NewEncoder(w).Encode(app)
		case id == running.ID:
			json.NewEncoder(w).Encode(completed)
		}
	})
	d.rootCtx = t.Context()
	d.engineUnreachable = false
	replaced, deployedAt := completed, time.Now().Add(-5*time.Minute)
	replaced.ID = "replaced"
	d.deployments.Observe(deployedAt, compose.Read(engine.ToComposeInspection(&replaced)))
	d.deployments.Observe(deployedAt, compose.Read(engine.ToComposeInspection(running)))
	d.deployments.Remove(deployedAt, replaced.ID)
	observe(d, running, app)
	must[wire.LocalScaled](t)(d.Wake(wire.LocalWake{Function: "app"}))
	d.wg.Wait()
	const want = "is deploying its project"
	if got := d.publishedState.Workload("app").Replicas[0].Detail; !strings.Contains(got, want) {
		t.Errorf("detail of app = %q, want %q", got, want)
	}
}
