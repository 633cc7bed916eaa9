package plan

import (
	"testing"
	"time"
)

func (sim *simulation) expectKeptStopped(want bool) *simulation {
	sim.t.Helper()
	if got := !sim.function.KeptStoppedSince().IsZero(); got != want {
		sim.t.Errorf("the function is kept stopped: %t, want %t", got, want)
	}
	return sim
}

func (sim *simulation) setStatus(id string, status Status) *simulation {
	sim.containers[id].Status = status
	sim.observe(id)
	return sim
}

func TestScaleStartsNothingThatTheUserHasStopped(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*simulation){
		"stop":              func(sim *simulation) { sim.exit("a", 0, true) },
		"only a stop event": func(sim *simulation) { sim.exit("a", 143, false).sendStopEvent("a") },
		"pause":             func(sim *simulation) { sim.setStatus("a", Paused) },
		"pause and stop":    func(sim *simulation) { sim.setStatus("a", Paused).exit("a", 137, false) },
		"kill": func(sim *simulation) {
			sim.function.RecordKill("a", sim.now.Add(time.Second))
			sim.exit("a", 137, false)
		},
		"a stop that is overtaken by a sleep": func(sim *simulation) {
			sim.function.RecordTerminationSignal("a", sim.now.Add(time.Second))
			actions, _ := sim.scale(0).function.BeginActions(sim.now)
			sim.exit("a", 0, false).function.RecordActionResult(sim.now, actions[0], "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim := newSimulation(t).createAndStartByUser("a")
			stop(sim)
			sim.scale(3).advance(time.Hour).expectReplicasAndActions(0).expectKeptStopped(true)
			sim.scale(0).scale(1).advance(time.Hour).expectReplicasAndActions(0).expectKeptStopped(true)
			sim.startByUser("a").expectKeptStopped(false).sleep("a")
			sim.scale(1).advance(time.Second).expectReplicasAndActions(1, "start a")
		})
	}
}

func TestOperatorsWakeEndsOnlyEarlierStops(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a")
	wokenAt := sim.now
	sim.exit("a", 0, true).function.EndUserStops(wokenAt) // a repetition
	sim.scale(1).advance(time.Hour).expectReplicasAndActions(0)
	sim.function.EndUserStops(sim.now)
	sim.expectKeptStopped(false).scale(1).advance(0).expectReplicasAndActions(1, "start a")

	// The wake arrives before the events of the stop.
	sim.function.EndUserStops(sim.now.Add(2 * time.Second))
	sim.exit("a", 0, true).scale(1).advance(delayAfterUserStop).expectReplicasAndActions(1, "start a")
}

func TestFailedStartEndsTheStop(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, true).expectKeptStopped(true)
	sim.containers["a"].StartError = "bind source path does not exist"
	sim.observe("a")
	sim.expectKeptStopped(false).scale(1).advance(time.Hour).expectReplicasAndActions(1, "start a")
}

func TestOnlyARecentStopIsComposes(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, true).advance(age)
		sim.function.EndRecentStops(sim.now)
		sim.expectKeptStopped(want)
	}
}

func TestStopOfLastRunningOriginalKeepsSleepingOnesStopped(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").createAndStartByUser("b")
	sim.scale(1).advance(0).expectReplicasAndActions(1, "stop b")
	sim.exit("a", 0, true).scale(1).advance(time.Hour).expectReplicasAndActions(0).expectKeptStopped(true)
	sim.remove("a").expectKeptStopped(false).scale(1).advance(0).expectReplicasAndActions(1, "start b")
}

func TestStopOfOneOriginalLeavesTheOtherToSleepAndWake(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").createAndStartByUser("b").exit("a", 0, true)
	sim.function.UnclonableReason = "it has a volume"
	sim.sleep("b").expectKeptStopped(false).scale(2).advance(time.Hour).expectReplicasAndActions(1, "start b")

	sim.exit("b", 0, true).expectKeptStopped(true).startByUser("a").sleep("a").expectKeptStopped(false)
	sim.scale(2).advance(time.Hour).expectReplicasAndActions(1, "start a")
}

func TestReplacementOfStoppedContainerWakes(t *testing.T) {
	t.Parallel()
	stopped := func() *simulation { return newSimulation(t).createAndStartByUser("a").exit("a", 0, true) }
	sim := stopped().remove("a").create("b", "a") // Watchtower
	sim.expectKeptStopped(false).scale(1).advance(0).expectReplicasAndActions(1, "start b")

	sim = stopped().rename("a", "a-old").expectKeptStopped(true).create("b", "a") // Portainer
	sim.expectKeptStopped(false).scale(1).advance(0).expectReplicasAndActions(1, "start b")
}

func TestStopThatBeganBeforeTheAgentIsNotKept(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		uptime         time.Duration // of the agent
		seesStopSignal bool
		want           bool
	}{
		"the end of its predecessor's stop": {5 * time.Second, false, false},
		"a new stop":                        {5 * time.Second, true, true},
		"a later kill":                      {time.Minute, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim := newSimulation(t)
			sim.containers["a"] = &Container{
				ID:          "a",
				Status:      Running,
				StartedAt:   sim.now.Add(-time.Hour),
				StopTimeout: 10 * time.Second,
			}
			sim.function.Observe(sim.now, *sim.containers["a"], CauseUnknown, true)
			sim.advance(c.uptime).function.RecordKill("a", sim.now)
			sim.exit("a", 137, c.seesStopSignal).sendStopEvent("a").expectKeptStopped(c.want)
		})
	}
}
