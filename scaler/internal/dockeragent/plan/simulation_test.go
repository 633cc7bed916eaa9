package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// startTime is when every simulation begins. The engine and the agent share one clock.
var startTime = time.Unix(1_000_000, 0)

// simulation stands in for Docker (the engine) and for the agent that drives one Function. It executes the
// Function's actions as Docker would, and reports the results as the agent does.
type simulation struct {
	t          *testing.T
	function   Function
	now        time.Time
	containers map[string]*Container
	actions    []string // executed since the last expectReplicasAndActions
	dropEvents bool     // simulates lost engine events
	nextCallAt time.Time
}

func newSimulation(t *testing.T) *simulation {
	return &simulation{
		t:          t,
		function:   Function{IdleTimeout: 5 * time.Minute, SettingsHash: "h"},
		now:        startTime,
		containers: map[string]*Container{},
	}
}

// createAndStartByUser creates an original, a container of the user's own, and starts it, as `docker-compose up`
// does.
func (sim *simulation) createAndStartByUser(id string) *simulation {
	sim.containers[id] = &Container{
		ID:            id,
		Name:          id,
		ReplicaNumber: len(sim.containers) + 1,
		Status:        Created,
		StopTimeout:   10 * time.Second,
	}
	sim.observe(id)
	return sim.startByUser(id)
}

func (sim *simulation) observe(id string) {
	sim.function.Observe(sim.now, *sim.containers[id], CauseUnknown, false)
}

func (sim *simulation) startByUser(id string) *simulation {
	sim.now = sim.now.Add(time.Second)
	sim.containers[id].Status, sim.containers[id].StartedAt = Running, sim.now
	sim.observe(id)
	return sim
}

// exit makes a container's process exit with code. signaledByUser means that the user sent it a signal first.
func (sim *simulation) exit(id string, code int, signaledByUser bool) *simulation {
	sim.now = sim.now.Add(time.Second)
	if signaledByUser && !sim.dropEvents {
		sim.function.RecordTerminationSignal(id, sim.now)
	}
	c := sim.containers[id]
	c.Status, c.ExitCode, c.ExitedAt = Exited, code, sim.now.Add(time.Millisecond)
	sim.observe(id) // an inspection may precede the event
	if !sim.dropEvents {
		sim.function.RecordDieEvent(id, c.ExitedAt)
		sim.observe(id)
	}
	return sim
}

// sendStopEvent delivers the engine's event for a completed stop.
func (sim *simulation) sendStopEvent(id string) *simulation {
	sim.function.RecordStopEvent(sim.now, id, sim.now)
	return sim
}

func (sim *simulation) remove(id string) *simulation {
	delete(sim.containers, id)
	sim.function.RemoveContainer(id)
	return sim
}

// advance moves the clock forward by d, and executes the actions that become due.
func (sim *simulation) advance(d time.Duration) *simulation {
	endAt := sim.now.Add(d)
	for {
		actions, next := sim.function.BeginActions(sim.now)
		for _, a := range actions {
			sim.execute(a)
		}
		if len(actions) > 0 {
			continue
		}
		if next.IsZero() || next.After(endAt) {
			sim.now = endAt
			sim.nextCallAt = next
			return sim
		}
		sim.now = next
	}
}

func (sim *simulation) execute(a Action) {
	sim.actions = append(sim.actions, strings.TrimSpace(fmt.Sprintf("%v %s", a.Kind, a.ID)))
	if a.Kind == CreateClone {
		id := fmt.Sprintf("clone%d", a.Number)
		sim.containers[id] = &Container{
			ID:            id,
			Name:          sim.function.CloneName(a.Number),
			IsClone:       true,
			ReplicaNumber: a.Number,
			SettingsHash:  sim.function.SettingsHash,
			Status:        Created,
		}
		sim.observe(id)
		sim.function.RecordActionResult(sim.now, a, "")
		return
	}
	c := sim.containers[a.ID]
	sim.now = sim.now.Add(time.Millisecond)
	switch a.Kind {
	case Start:
		c.Status = Running
		c.StartedAt = sim.now
	case Stop:
		c.Status = Exited
		c.ExitedAt = sim.now
		c.ExitCode = 0
	case Pause:
		c.Status = Paused
	case Unpause:
		c.Status = Running
	case Remove:
		sim.remove(a.ID)
		return
	case CreateClone:
	}
	sim.observe(a.ID)
	sim.function.RecordActionResult(sim.now, a, "")
}

// expectReplicasAndActions checks the desired replica count, and the actions executed since the last call.
func (sim *simulation) expectReplicasAndActions(wanted int, actions ...string) *simulation {
	sim.t.Helper()
	if !slices.Equal(sim.actions, actions) {
		sim.t.Errorf("asked the engine for %q, want %q", sim.actions, actions)
	}
	if got := sim.function.DesiredReplicas(); got != wanted {
		sim.t.Errorf("%d replicas are wanted, want %d", got, wanted)
	}
	sim.actions = nil
	return sim
}

func (sim *simulation) scale(n int, victims ...string) *simulation {
	sim.function.Scale(sim.now, n, victims)
	return sim
}

// sleep scales to zero, and expects that to stop the container id.
func (sim *simulation) sleep(id string) *simulation {
	sim.t.Helper()
	return sim.scale(0).advance(0).expectReplicasAndActions(0, "stop "+id)
}
