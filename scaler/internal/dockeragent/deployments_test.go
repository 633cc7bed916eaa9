package dockeragent

import (
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNewContainerIsLeftToCompose(t *testing.T) {
	t.Parallel()
	simulateDeployment(t, "after its creation", func(p *deployment) {
		p.create("web", "")
		p.wake("web")
		if r := p.expectHeld(0, "waits for Compose"); r.State != wire.LocalStarting || r.Cause.IsFailure() {
			p.t.Errorf("replica = %+v, want one that is starting", r)
		}
		p.expectStartAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "through every step of its chain", func(p *deployment) {
		p.create("cache", "")
		p.create("migrate", "cache"+awaitsHealth)
		p.create("api", "migrate"+awaitsCompletion)
		p.create("web", "api"+awaitsStart)
		p.create("other", "")
		p.wake("web")
		p.rename("other", "0123456789ab_wiki-other")
		p.expectHeld(30*time.Second, "is replacing the container of other")
		p.rename("other", "wiki-other")
		p.expectHeld(9*time.Second, "may be about to start it")
		p.start("cache", container.Starting)
		p.expectHeld(time.Minute, "waits for cache to become healthy")
		p.setHealth("cache", container.Healthy)
		p.expectHeld(9*time.Second, "may be about to start it")
		p.start("migrate", "")
		p.expectHeld(30*time.Minute, "waits for migrate to complete")
		p.exit("migrate", 0)
		p.expectStartAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "until its migration has run", func(p *deployment) {
		const advice = "migrate has not run; run in the project wiki: docker compose up -d web"
		hasWarning := func() bool {
			synctest.Wait()
			return strings.Contains(strings.Join(p.publishedState.Workload("web").DriverWarnings, "\n"), "docker compose up")
		}
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		if hasWarning() {
			p.t.Error("web has a warning during its deployment, want none")
		}
		time.Sleep(compose.GracePeriod)
		if !hasWarning() {
			p.t.Errorf("web has no warning after its deployment has ended, want %q", advice)
		}
		p.wake("web")
		if r := p.expectHeld(24*time.Hour, advice); r.State != wire.LocalBackoff {
			p.t.Errorf("replica = %+v, want one that fails to start, and so yields its exclusive group", r)
		}
		p.start("migrate", "")
		p.failAndAwaitRestart("migrate")
		p.expectHeld(time.Second, "waits for migrate to complete")
		p.start("migrate", "")
		p.expectHeld(24*time.Hour, "migrate has not finished")
		p.exit("migrate", 0)
		p.expectStartAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "during a late attempt of its migration", func(p *deployment) {
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		p.wake("web")
		for range crashLoopRestarts {
			p.start("migrate", "")
			p.failAndAwaitRestart("migrate")
		}
		p.expectHeld(0, "migrate keeps restarting")
		p.start("migrate", "")
		p.expectHeld(time.Minute, "waits for migrate to complete")
	})
	simulateDeployment(t, "without holding a plain dependent that has run", func(p *deployment) {
		p.create("website", "web"+awaitsStart)
		p.start("website", "")
		p.exit("website", 0)
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		p.wake("web")
		p.expectHeld(compose.GracePeriod, "migrate has not run")
		if got := p.publishedState.Workload("web").FailedFor; !slices.Equal(got, []string{"website"}) {
			p.t.Errorf("FailedFor = %q, want website", got)
		}
	})
	simulateDeployment(t, "while a database that a request has woken becomes healthy", func(p *deployment) {
		p.create("db", "")
		p.start("db", container.Healthy)
		p.exit("db", 0)
		p.create("web", "db"+awaitsHealth)
		p.wake("web")
		p.deployments.BeginAgentStart(time.Now(), p.containers["db"].ID)
		p.start("db", container.Starting)
		p.expectHeld(time.Minute, "waits for db")
	})
	simulateDeployment(t, "across a restart of the agent", func(p *deployment) {
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		p.start("migrate", "")
		time.Sleep(time.Minute)
		p.restartAgent()
		p.wake("web")
		p.expectHeld(time.Minute, "waits for migrate")
	})
}

func TestWaitForNextStepEnds(t *testing.T) {
	t.Parallel()
	simulateDeployment(t, "a seed step outside its chain", func(p *deployment) {
		p.create("web", "")
		p.create("seed", "web"+awaitsStart)
		p.create("last", "seed"+awaitsCompletion)
		p.start("seed", "")
		p.wake("web")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "a health check without a result", func(p *deployment) {
		p.create("cache", "")
		p.create("web", "cache"+awaitsHealth)
		p.start("cache", container.Starting)
		p.wake("web")
		p.expectStartAfter(time.Hour + compose.GracePeriod)
	})
	simulateDeployment(t, "a migration that only a replaced container named", func(p *deployment) {
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		p.containers["old"] = p.containers["web"]
		p.create("web", "")
		p.change("web", func(c *container.InspectResponse) { c.Config.Labels[compose.LabelReplaces] = "web-1" })
		p.remove("old")
		time.Sleep(compose.GracePeriod)
		p.wake("web")
		p.expectStartAfter(0)
	})
	simulateDeployment(t, "a crash loop", func(p *deployment) {
		p.create("cache", "")
		p.create("web", "cache"+awaitsHealth)
		p.wake("web")
		for range crashLoopRestarts {
			p.start("cache", container.Starting)
			p.expectHeld(5*time.Second, "waits for cache")
			p.change("cache", func(c *container.InspectResponse) { c.RestartCount++ })
		}
		p.expectStartAfter(0)
	})
	simulateDeployment(t, "a temporary name that was left behind", func(p *deployment) {
		p.create("web", "")
		p.create("other", "")
		p.rename("other", "0123456789ab_wiki-other")
		p.wake("web")
		p.expectStartAfter(time.Minute + compose.DefaultStopTimeout + compose.GracePeriod)
	})
	simulateDeployment(t, "a first wake long after up --no-start", func(p *deployment) {
		p.create("db", "")
		p.create("web", "db"+awaitsHealth)
		time.Sleep(time.Minute)
		p.restartAgent()
		p.wake("db")
		p.start("db", container.Starting)
		p.wake("web")
		p.expectStartAfter(0)
	})
	simulateDeployment(t, "a container that has run before", func(p *deployment) {
		p.create("migrate", "")
		p.create("web", "migrate"+awaitsCompletion)
		p.start("web", "")
		p.exit("web", 0)
		p.start("migrate", "")
		p.change("web", func(c *container.InspectResponse) { c.Config.Labels[function.AnnotationPort] = "80" })
		p.rename("migrate", "0123456789ab_wiki-migrate")
		p.restartAgent()
		p.wake("web")
		p.expectStartAfter(0)
	})
}

func TestFailedOneShotKeepsNewContainerStopped(t *testing.T) {
	t.Parallel()
	const advice = "migrate has failed; correct that, and run in the project wiki: docker compose up -d web"
	deploy := func(p *deployment) {
		p.create("migrate", "")
		p.create("api", "migrate"+awaitsCompletion)
		p.create("web", "api"+awaitsStart)
	}
	simulateDeployment(t, "until it has completed", func(p *deployment) {
		deploy(p)
		p.start("migrate", "")
		p.exit("migrate", 1)
		warnings := p.publishedState.Workload("web").DriverWarnings
		if !slices.ContainsFunc(warnings, func(w string) bool { return strings.HasSuffix(w, advice) }) {
			p.t.Errorf("warnings while it sleeps = %q, want %q", warnings, advice)
		}
		p.wake("web")
		p.expectHeld(24*time.Hour, advice)
		p.remove("migrate") // as by a prune
		p.restartAgent()
		p.wake("web")
		p.create("migrate", "")
		p.expectHeld(time.Hour, advice)
		p.start("migrate", "")
		p.expectHeld(time.Minute, "waits for migrate")
		p.exit("migrate", 0)
		p.expectStartAfter(compose.GracePeriod)
		if saved := p.deployments.Memory().FailedOneShots; len(saved) > 0 {
			p.t.Errorf("FailedOneShots = %v, want none", saved)
		}
	})
	simulateDeployment(t, "whose command is missing", func(p *deployment) {
		deploy(p)
		p.change("migrate", func(c *container.InspectResponse) {
			c.State.ExitCode = 127
			c.State.Error = "executable file not found"
		})
		p.wake("web")
		p.expectHeld(time.Hour, advice)
	})
	simulateDeployment(t, "but not one from before its creation", func(p *deployment) {
		p.create("migrate", "")
		p.start("migrate", "")
		p.exit("migrate", 1)
		p.create("web", "migrate"+awaitsCompletion)
		p.wake("web")
		p.expectStartAfter(compose.GracePeriod)
	})
}

func TestStopOfAnotherServiceRenewsWait(t *testing.T) {
	t.Parallel()
	simulate := func(name string, wantDelay time.Duration, stop func(*deployment)) {
		simulateDeployment(t, name, func(p *deployment) {
			p.create("web", "")
			p.runDatabase() // its stop signal is 28
			stop(p)
			p.wake("web")
			p.expectStartAfter(max(wantDelay-time.Nanosecond, 0))
		})
	}
	simulate("until its stop timeout", compose.DefaultStopTimeout+compose.GracePeriod, func(p *deployment) {
		p.sendEvent("db", events.ActionKill, "28")
	})
	simulate("until it exits", compose.GracePeriod, func(p *deployment) {
		p.sendEvent("db", events.ActionKill, "28")
		time.Sleep(5 * time.Second)
		p.exit("db", 0)
		time.Sleep(time.Nanosecond)
	})
	simulate("but not a reload", 0, func(p *deployment) { p.sendEvent("db", events.ActionKill, "1") })
	simulate("but not a switch in an exclusive group, even if its events are late", 0, func(p *deployment) {
		p.scale("db", 0)
		p.sendEvent("db", events.ActionKill, "28")
		p.exit("db", 137)
		p.sendEvent("db", events.ActionKill, "9")
	})
}

func TestCopiedFilesHoldOnlyContainersThatHaveNeverRun(t *testing.T) {
	t.Parallel()
	deploy := func(p *deployment) {
		p.create("web", "")
		p.change("web", func(c *container.InspectResponse) { c.Config.Labels[function.AnnotationPort] = "80" })
		p.sendEvent("web", events.ActionExtractToDir, "")
		p.start("web", "")
		p.exit("web", 0)
	}
	simulateDeployment(t, "after a down and a restart of the agent", func(p *deployment) {
		deploy(p)
		p.remove("web")
		p.restartAgent()
		p.create("web", "")
		p.wake("web")
		p.expectHeld(24*time.Hour, "inline configs")
	})
	simulateDeployment(t, "neither one that has run, nor its clone", func(p *deployment) {
		deploy(p)
		p.create("migrate", "")
		p.change("web", func(c *container.InspectResponse) {
			c.Config.Labels[compose.LabelDependsOn] = "migrate" + awaitsCompletion
		})
		p.restartAgent()
		w := p.inventory.workloadByName["web"]
		w.planner.HasPort = true
		w.planner.Scale(time.Now(), 2, nil)
		p.deployments.updateHolds(time.Now(), w)
		if actions, _ := w.planner.BeginActions(time.Now()); len(actions) != 2 {
			p.t.Errorf("actions = %+v, want a start and a clone", actions)
		}
	})
}

func TestRenamedContainerIsLeftToItsTool(t *testing.T) {
	t.Parallel()
	setAside := func(p *deployment) {
		p.create("web", "")
		p.change("web", func(c *container.InspectResponse) { c.Config.Labels[function.AnnotationPort] = "80" })
		p.start("web", "")
		p.exit("web", 0)
		time.Sleep(time.Minute)
		p.rename("web", "wiki-web-old")
	}
	simulateDeployment(t, "for a moment", func(p *deployment) {
		setAside(p)
		p.wake("web")
		p.expectHeld(0, "has just renamed wiki-web")
		p.expectStartAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "while a newer one has its name", func(p *deployment) {
		setAside(p)
		p.containers["old"] = p.containers["web"]
		p.create("web", "")
		time.Sleep(time.Minute)
		p.restartAgent()
		p.wake("web")
		p.scale("web", 2)
		if isNewStarted, isOldStarted := p.isStarted("web"), p.isStarted("old"); !isNewStarted || isOldStarted {
			p.t.Errorf("the new container was started: %v, the old one: %v; want only the new", isNewStarted, isOldStarted)
		}
	})
}

// Compose 1 connects the new container to most of its networks after creating it.
func TestFunctionStaysReachableDuringReplacement(t *testing.T) {
	t.Parallel()
	old := appContainer(0, "", false)
	next := appContainer(1, "", false)
	next.State = &container.State{Status: container.StateCreated}
	next.NetworkSettings = containerOnNetwork("wiki", "app", "own").NetworkSettings
	d := newInertDriver(t)
	observe(d, old)
	old.Name = "/0123456789ab_wiki-app"
	observe(d, old, next)
	if got := d.publishedState.Workload("app").UnreachableReason; got != "" {
		t.Errorf("during the replacement, Unreachable = %q, want none", got)
	}
	observeRemoval(d, old)
	if got := d.publishedState.Workload("app").UnreachableReason; got != unreachableOnNetworks {
		t.Errorf("after the replacement, Unreachable = %q, want %q", got, unreachableOnNetworks)
	}
}

func TestFunctionRemainsIfRemovalIsSeenBeforeReplacement(t *testing.T) {
	t.Parallel()
	old, next := appContainer(0, "", false), appContainer(1, "", true)
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(path.Dir(r.URL.Path)) {
		case "containers":
			json.NewEncoder(w).Encode([]container.Summary{{ID: next.ID, Labels: next.Config.Labels}})
		case next.ID:
			json.NewEncoder(w).Encode(next)
		default:
			http.NotFound(w, r)
		}
	})
	old.Config.Labels[function.AnnotationHealth] = `{"none": true}`
	next.Config.Labels[function.AnnotationHealth] = `{"none": true}`
	observe(d, old)
	before := d.inventory.workloadByName["app"]
	d.refreshContainer(t.Context(), old.ID, false, nil)
	if got := d.publishedState.Workload("app").ConfigID; got != next.ID || d.inventory.workloadByName["app"] != before {
		t.Errorf("after the removal, app has the container %q, want the same function with %q", got, next.ID)
	}
}

func TestFirstStartDoesNotRelyOnEvents(t *testing.T) {
	t.Parallel()
	app := appContainer(0, "migrate"+awaitsCompletion, false)
	app.State = &container.State{Status: container.StateCreated}
	running := containerOnNetwork("wiki", "migrate", "own")
	running.State.StartedAt = engineTime()
	delete(running.Config.Labels, label.Function)
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch id := path.Base(path.Dir(r.URL.Path)); {
		case r.Method == http.MethodPost:
			t.Errorf("the engine got POST %s during the migration, want no start", r.URL.Path)
		case id == "containers":
			json.NewEncoder(w).Encode([]container.Summary{{ID: app.ID}, {ID: running.ID}})
		case id == app.ID:
			json.NewEncoder(w).Encode(app)
		case id == running.ID:
			json.NewEncoder(w).Encode(running)
		}
	})
	d.rootCtx = t.Context()
	d.engineUnreachable = false
	completed := *running
	completed.State = &container.State{Status: container.StateExited}
	for _, c := range []*container.InspectResponse{&completed, app} {
		d.deployments.Observe(time.Now().Add(-time.Hour), compose.Read(engine.ToComposeInspection(c)))
	}
	observe(d, &completed, app)
	must[wire.LocalScaled](t)(d.Wake(wire.LocalWake{Function: "app"}))
	d.wg.Wait()
	const want = "waits for migrate to complete"
	if got := d.publishedState.Workload("app").Replicas[0].Detail; !strings.Contains(got, want) {
		t.Errorf("detail of app = %q, want %q", got, want)
	}
}
