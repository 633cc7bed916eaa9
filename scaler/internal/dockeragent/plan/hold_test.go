package plan

import (
	"testing"
	"time"
)

// create adds an original that has never run.
func (sim *simulation) create(id, name string) *simulation {
	sim.now = sim.now.Add(time.Millisecond)
	sim.containers[id] = &Container{ID: id, Name: name, ReplicaNumber: 1, CreatedAt: sim.now}
	sim.observe(id)
	return sim
}

func (sim *simulation) rename(id, name string) *simulation {
	c := sim.containers[id]
	c.FormerName = c.Name
	c.Name = name
	sim.observe(id)
	return sim
}

func TestHoldDelaysOriginalAndItsClones(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).create("a", "a")
	sim.function.SetHold("a", Hold{Until: sim.now.Add(10 * time.Second), Reason: "it waits"})
	sim.scale(2).advance(10*time.Second - 1).expectReplicasAndActions(2)
	if r := sim.function.Replicas()[0]; r.Phase != Held || r.Detail != "it waits" || r.Cause.IsFailure() {
		t.Errorf("Replicas()[0] = %+v, want one that is held and has not failed", r)
	}
	sim.advance(1).expectReplicasAndActions(2, "start a", "clone", "start clone2")
}

func TestFailedDeploymentStartsNothing(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).create("a", "a")
	sim.function.SetHold("a", Hold{IsIndefinite: true, HasFailed: true, Reason: "it has failed"})
	sim.scale(2).advance(24 * time.Hour).expectReplicasAndActions(2)
	if r := sim.function.Replicas()[0]; !r.KeepsFailing || !r.Cause.IsFailure() {
		t.Errorf("Replicas()[0] = %+v, want one that has failed", r)
	}
}

func TestWakeIsAcceptedWhileNewContainerHasTemporaryName(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).create("a", "a")
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.scale(1).advance(RecreateTimeout - 1).expectReplicasAndActions(1)
}

func TestRenamedContainerGivesWayToNewerOneWithItsName(t *testing.T) {
	t.Parallel()
	asleep := func() *simulation { return newSimulation(t).createAndStartByUser("a").sleep("a") }
	sim := asleep().scale(1).rename("a", "a-old").create("b", "a")
	sim.advance(time.Hour).expectReplicasAndActions(1, "start b")
	sim.function.UnclonableReason = "it has a volume"
	sim.scale(2).advance(time.Hour).expectReplicasAndActions(1)
	sim.remove("b").scale(1).advance(0).expectReplicasAndActions(1, "start a") // the update was undone

	// A wake has started it between the tool's stop and its rename.
	sim = asleep().scale(1).advance(time.Second).expectReplicasAndActions(1, "start a")
	sim.rename("a", "a-old").create("b", "a").advance(0).expectReplicasAndActions(1, "start b", "stop a")

	// A script keeps the old version running until the new one is ready.
	sim = newSimulation(t).createAndStartByUser("a").rename("a", "a-old").create("b", "a").startByUser("b")
	sim.advance(time.Hour).expectReplicasAndActions(2)
}

func TestPodmanCrashLongAfterSignalIsCrash(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sinceSignal  time.Duration
		exitCode     int
		wantUserStop bool
	}{
		"podman kill":                 {0, 137, true},
		"a slow exit after a signal":  {5 * time.Second, 1, true},
		"a crash after a reload":      {time.Minute, 3, false},
		"out of memory after reload":  {time.Minute, 137, false},
		"podman stop after a reload":  {time.Minute, 0, true},
		"the same, without a handler": {time.Minute, 143, true},
	} {
		sim := newSimulation(t).createAndStartByUser("a").advance(time.Hour)
		sim.function.RecordUnknownSignal("a", sim.now.Add(time.Second-c.sinceSignal))
		sim.containers["a"].WasStopRequested = true
		sim.exit("a", c.exitCode, false)
		if got := sim.function.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %v, want %v", name, got, c.wantUserStop)
		}
	}
}

func TestWakeThatMeetsCompose1IsUndone(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").sleep("a")
	sim.scale(1).advance(time.Second).expectReplicasAndActions(1, "start a")
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.create("b", "a").advance(0).expectReplicasAndActions(1, "stop a")
}
