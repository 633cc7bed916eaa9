package dockeragent

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

func (p *deployment) publishedNeed(function string) string {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.publishedState.Workload(function).NeededByDeployment
}

// expectDatabaseNeeded checks that db is published as needed now, and still after a while.
func (p *deployment) expectDatabaseNeeded(duration time.Duration, reason string) {
	p.t.Helper()
	for _, delay := range []time.Duration{0, duration} {
		time.Sleep(delay)
		if got := p.publishedNeed("db"); !strings.Contains(got, reason) {
			p.t.Errorf("after %v, db is needed with %q, want %q", delay, got, reason)
		}
	}
}

func (p *deployment) expectDatabaseIdleAfter(delay time.Duration) {
	p.t.Helper()
	if delay > 0 {
		p.expectDatabaseNeeded(delay-time.Millisecond, "service")
		time.Sleep(time.Millisecond)
	}
	if got := p.publishedNeed("db"); got != "" {
		p.t.Errorf("after %v, db is needed with %q, want it idle", delay, got)
	}
}

// runDatabase leaves db running, long after its start.
func (p *deployment) runDatabase() {
	p.create("db", "")
	p.start("db", container.Healthy)
	time.Sleep(time.Minute)
}

func (p *deployment) stopDatabase() {
	p.mu.Lock()
	p.inventory.workloadByName["db"].planner.Scale(time.Now(), 0, nil)
	p.mu.Unlock()
	p.exit("db", 0)
}

// failAndAwaitRestart ends a service's run with an error, after which its restart policy applies.
func (p *deployment) failAndAwaitRestart(service string) {
	p.change(service, func(c *container.InspectResponse) {
		c.State.Status = container.StateRestarting
		c.State.ExitCode = 1
		c.State.FinishedAt = engineTime()
		c.RestartCount++
	})
}

func TestDeploymentKeepsItsDependenciesAwake(t *testing.T) {
	t.Parallel()
	const mayStart, oneShotRuns = "Compose may be about to start", "a one-shot service"
	simulateDeployment(t, "through every step", func(p *deployment) {
		p.runDatabase()
		p.stopDatabase()
		p.create("migrate", "db"+awaitsHealth)
		p.create("web", "migrate"+awaitsCompletion)
		p.expectDatabaseIdleAfter(0) // it is not woken
		p.start("db", container.Starting)
		p.expectDatabaseNeeded(time.Minute, mayStart)
		p.setHealth("db", container.Healthy)
		p.expectDatabaseNeeded(9*time.Second, mayStart)
		p.start("migrate", "")
		p.expectDatabaseNeeded(2*time.Hour, oneShotRuns)
		p.exit("migrate", 0)
		p.expectDatabaseNeeded(9*time.Second, mayStart)
		p.start("web", "")
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "while a service that does not depend on it is new", func(p *deployment) {
		p.runDatabase()
		p.create("worker", "")
		p.expectDatabaseNeeded(9*time.Second, mayStart)
		p.start("worker", "")
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "between two one-shot services that have run before", func(p *deployment) {
		p.runDatabase()
		p.create("migrate", "db"+awaitsHealth)
		p.create("seed", "migrate"+awaitsCompletion)
		p.create("web", "seed"+awaitsCompletion)
		for _, service := range []string{"migrate", "seed", "web"} {
			p.start(service, "")
			p.exit(service, 0)
		}
		time.Sleep(time.Minute)
		p.start("migrate", "")
		p.exit("migrate", 0)
		p.expectDatabaseNeeded(9*time.Second, mayStart)
		p.start("seed", "")
		p.exit("seed", 0)
		p.expectDatabaseIdleAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "between the attempts of a migration", func(p *deployment) {
		p.runDatabase()
		p.create("migrate", "db"+awaitsHealth)
		p.create("web", "migrate"+awaitsCompletion)
		for range crashLoopRestarts - 1 {
			p.start("migrate", "")
			p.expectDatabaseNeeded(time.Minute, oneShotRuns)
			p.failAndAwaitRestart("migrate")
			p.expectDatabaseNeeded(time.Second, oneShotRuns)
		}
		p.start("migrate", "")
		p.exit("migrate", 0)
		p.expectDatabaseIdleAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "long after up --no-start", func(p *deployment) {
		p.runDatabase()
		p.create("web", "db"+awaitsHealth)
		p.expectDatabaseIdleAfter(compose.GracePeriod)
		p.stopDatabase()
		p.start("db", container.Starting)
		p.expectDatabaseNeeded(time.Minute, mayStart)
		p.setHealth("db", container.Healthy)
		p.expectDatabaseIdleAfter(compose.GracePeriod)
	})
	simulateDeployment(t, "across a restart of the agent", func(p *deployment) {
		p.runDatabase()
		p.create("migrate", "db"+awaitsHealth)
		p.create("web", "migrate"+awaitsCompletion)
		p.start("migrate", "")
		p.restartAgent()
		p.reconcile(p.inventory.workloadByName["db"]) // as after the first sync
		p.expectDatabaseNeeded(time.Minute, oneShotRuns)
	})
}

func TestDependenciesOfDeploymentSleepAgain(t *testing.T) {
	t.Parallel()
	deploy := func(p *deployment) {
		p.runDatabase()
		p.create("migrate", "db"+awaitsHealth)
		p.create("web", "migrate"+awaitsCompletion)
	}
	simulateDeployment(t, "after up --no-start", func(p *deployment) {
		deploy(p)
		p.expectDatabaseIdleAfter(compose.GracePeriod)
		p.create("other", "")
		p.rename("other", "0123456789ab_wiki-other")
		p.setHealth("db", container.Healthy)
		p.start("other", "")
		p.expectDatabaseIdleAfter(0) // a later deployment does not count for the containers that an earlier one left
	})
	simulateDeployment(t, "after a failed migration", func(p *deployment) {
		deploy(p)
		p.start("migrate", "")
		p.exit("migrate", 1)
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "beside a migration that hangs", func(p *deployment) {
		deploy(p)
		p.start("migrate", "")
		p.expectDatabaseIdleAfter(compose.MaxTaskDuration)
	})
	simulateDeployment(t, "beside a migration in a crash loop", func(p *deployment) {
		deploy(p)
		p.start("web", "")
		p.start("migrate", "")
		p.change("migrate", func(c *container.InspectResponse) { c.RestartCount = crashLoopRestarts })
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "beside a crash loop whose restarts are too quick to see", func(p *deployment) {
		deploy(p)
		p.start("migrate", "")
		p.change("migrate", func(c *container.InspectResponse) { c.RestartCount = crashLoopRestarts })
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "after a migration was stopped between attempts", func(p *deployment) {
		deploy(p)
		p.start("migrate", "")
		p.failAndAwaitRestart("migrate")
		p.exit("migrate", 1)
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "beside a service that is not a one-shot", func(p *deployment) {
		p.runDatabase()
		p.create("worker", "db"+awaitsHealth)
		p.start("worker", "")
		p.expectDatabaseIdleAfter(0)
	})
	simulateDeployment(t, "if nothing depends on them", func(p *deployment) {
		p.create("web", "")
		p.create("db", "")
		p.start("db", container.Starting)
		p.expectDatabaseIdleAfter(compose.GracePeriod) // Compose does not wait for its health
	})
	simulateDeployment(t, "after a wake", func(p *deployment) {
		p.runDatabase()
		p.create("web", "db"+awaitsHealth)
		p.start("web", "")
		p.exit("web", 0)
		p.stopDatabase()
		p.wake("db")
		p.start("db", container.Starting)
		p.expectDatabaseIdleAfter(0)
	})
}
