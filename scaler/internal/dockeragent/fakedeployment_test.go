package dockeragent

import (
	"context"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	awaitsCompletion = ":service_completed_successfully:false"
	awaitsHealth     = ":service_healthy:false"
	awaitsStart      = ":service_started:false"

	crashLoopRestarts = 3 // as the manual says
)

// deployment reports the containers of the project wiki to a driver, in virtual time. The driver's actions never reach
// an engine.
type deployment struct {
	*Driver
	t          *testing.T
	containers map[string]*container.InspectResponse // by service

	version string // of Compose
}

func simulateDeployment(t *testing.T, name string, run func(*deployment)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			p := &deployment{t: t, containers: map[string]*container.InspectResponse{}}
			p.startAgent(t.TempDir())
			run(p)
		})
	})
}

// startAgent replaces the driver with one that finds the current containers.
func (p *deployment) startAgent(stateDir string) {
	d := must[*Driver](p.t)(New(Options{
		Host:     "unix://" + stateDir + "/no-engine",
		StateDir: stateDir,
		Log:      slog.New(slog.DiscardHandler),
	}))
	canceled, cancel := context.WithCancel(p.t.Context())
	cancel()
	d.rootCtx = canceled
	d.loadState()
	for _, c := range p.containers {
		info := newContainerInfo(c, nil, nil)
		d.updateService(c.ID, info)
		d.updateContainer(c.ID, info, true)
	}
	d.deployments.UpdateDependsOn()
	d.nameInitialWorkloads()
	d.hasSynced = true
	d.inventory.forgetRestoredStopCauses()
	d.engineUnreachable = false
	p.Driver = d
}

func (p *deployment) restartAgent() {
	p.saveState(time.Now())
	p.startAgent(p.opts.StateDir)
}

func engineTime() string { return time.Now().Format(time.RFC3339Nano) }

// change edits a service's container a moment later, and reports it.
func (p *deployment) change(service string, edit func(*container.InspectResponse)) {
	time.Sleep(time.Nanosecond)
	c, state := *p.containers[service], *p.containers[service].State
	c.State = &state
	edit(&c)
	p.containers[service] = &c
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applyInspection(c.ID, newContainerInfo(&c, nil, nil), true, nil)
}

// create creates a container. Only web and db are functions.
func (p *deployment) create(service, dependsOn string) {
	c := containerOnNetwork("wiki", service, "own")
	c.ID += engineTime()
	c.Config.Labels[compose.LabelDependsOn] = dependsOn
	c.Config.Labels[compose.LabelOneOff] = "False"
	c.Config.Labels[compose.LabelVersion] = p.version
	if !strings.HasPrefix(service, "web") && service != "db" {
		delete(c.Config.Labels, label.Function)
	}
	c.State = &container.State{Status: container.StateCreated}
	p.containers[service] = c
	p.change(service, func(c *container.InspectResponse) { c.Created = engineTime() })
}

func (p *deployment) start(service string, health container.HealthStatus) {
	p.change(service, func(c *container.InspectResponse) {
		c.State = &container.State{
			Status:    container.StateRunning,
			StartedAt: engineTime(),
			Health:    &container.Health{Status: health},
		}
	})
}

func (p *deployment) setHealth(service string, health container.HealthStatus) {
	p.change(service, func(c *container.InspectResponse) { c.State.Health = &container.Health{Status: health} })
}

func (p *deployment) exit(service string, code int) {
	p.change(service, func(c *container.InspectResponse) {
		c.State.Status = container.StateExited
		c.State.ExitCode = code
		c.State.FinishedAt = engineTime()
	})
}

func (p *deployment) rename(service, name string) {
	p.change(service, func(c *container.InspectResponse) { c.Name = "/" + name })
}

func (p *deployment) remove(service string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applyInspection(p.containers[service].ID, nil, false, nil)
	delete(p.containers, service)
}

func (p *deployment) wake(name string) {
	p.t.Helper()
	must[wire.LocalScaled](p.t)(p.Wake(wire.LocalWake{Function: name}))
}

// isStarted reports whether the driver has asked the engine to start a service's container.
func (p *deployment) isStarted(service string) bool {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deployments.IsAgentStarting(p.containers[service].ID)
}

// expectHeld checks that web is not started for a while, and what its replica says.
func (p *deployment) expectHeld(duration time.Duration, reason string) wire.LocalReplica {
	p.t.Helper()
	time.Sleep(duration)
	if p.isStarted("web") {
		p.t.Fatalf("web was started within %v, want it held with %q", duration, reason)
	}
	replica := p.publishedState.Workload("web").Replicas[0]
	if !strings.Contains(replica.Detail, reason) {
		p.t.Errorf("detail of web = %q, want %q", replica.Detail, reason)
	}
	return replica
}

func (p *deployment) expectStartAfter(delay time.Duration) {
	p.t.Helper()
	if delay > 0 {
		p.expectHeld(delay-time.Millisecond, "")
		time.Sleep(time.Millisecond)
	}
	if !p.isStarted("web") {
		p.t.Errorf("web was not started after %v: %+v", delay, p.publishedState.Workload("web").Replicas)
	}
}

// sendEvent reports an event of a service's container a moment later. signal may be empty.
func (p *deployment) sendEvent(service string, action events.Action, signal string) {
	time.Sleep(time.Nanosecond)
	c := p.containers[service]
	attributes := maps.Clone(c.Config.Labels)
	attributes["signal"] = signal
	p.handleEvent(p.rootCtx, events.Message{
		Type:     events.ContainerEventType,
		Action:   action,
		TimeNano: time.Now().UnixNano(),
		Actor:    events.Actor{ID: c.ID, Attributes: attributes},
	})
	p.change(service, func(*container.InspectResponse) {})
}

func (p *deployment) scale(name string, replicas int) {
	p.t.Helper()
	must[wire.LocalScaled](p.t)(p.Scale(wire.LocalScale{
		Function:   name,
		Replicas:   replicas,
		Epoch:      1,
		IfRevision: p.publishedState.Workload(name).Revision,
	}))
}
