package plan

import (
	"testing"
	"time"
)

// Docker announces a clone at once, while the agent is still connecting it to its other networks.
func TestCloneStartsOnlyAfterItsCreationHasFinished(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2)
	creations, _ := sim.function.BeginActions(sim.now)
	sim.containers["clone2"] = &Container{
		ID:            "clone2",
		IsClone:       true,
		ReplicaNumber: 2,
		SettingsHash:  sim.function.SettingsHash,
		Status:        Created,
	}
	sim.observe("clone2")
	sim.advance(0).expectReplicasAndActions(2)
	sim.function.RecordActionResult(sim.now, creations[0], "")
	sim.advance(0).expectReplicasAndActions(2, "start clone2")
}

// deploy replaces the original old with a container that has not started, in the order of Compose 2 and later.
func (sim *simulation) deploy(old, id string, mayOverlap bool) *simulation {
	sim.containers[id] = &Container{ID: id, Name: id, ReplicaNumber: 1, IsBeingRecreated: true}
	sim.observe(id)
	sim.function.SetHold(id, Hold{Until: sim.now.Add(10 * time.Second)})
	for cloneID := range sim.containers {
		sim.function.SetMayOverlap(cloneID, mayOverlap)
	}
	sim.exit(old, 0, true).advance(0).remove(old)
	sim.containers[id].IsBeingRecreated = false
	sim.observe(id)
	sim.function.SettingsHash = id
	return sim.advance(0)
}

func (sim *simulation) startNewRelease(id string) *simulation {
	sim.function.SetHold(id, Hold{})
	return sim.startByUser(id).advance(0)
}

func withOldClone(t *testing.T) *simulation {
	t.Helper()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0)
	sim.expectReplicasAndActions(2, "clone", "start clone2")
	sim.deploy("a", "b", true).expectReplicasAndActions(2)
	return sim.startNewRelease("b").expectReplicasAndActions(2, "clone", "start clone3")
}

func TestOldCloneServesUntilItIsNamedAsVictim(t *testing.T) {
	t.Parallel()
	sim := withOldClone(t).advance(time.Hour).expectReplicasAndActions(2)
	if r := sim.function.Replicas()[1]; !r.IsOldClone || r.Phase != Up {
		t.Errorf("second replica = %+v, want an old clone that is up", r)
	}
	sim.scale(2, "a-2").advance(0).expectReplicasAndActions(2, "stop clone2", "remove clone2")
}

func TestOldCloneIsNeverStartedAgain(t *testing.T) {
	t.Parallel()
	withOldClone(t).exit("clone2", 1, false).advance(time.Hour).expectReplicasAndActions(2, "remove clone2")
}

func TestOldCloneStopsWithItsFunction(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*simulation){
		"sleep":       func(sim *simulation) { sim.scale(0) },
		"docker stop": func(sim *simulation) { sim.exit("b", 0, true) },
		"docker rm":   func(sim *simulation) { sim.remove("b") },
	} {
		sim := withOldClone(t)
		stop(sim)
		if got := sim.advance(time.Hour).function.Replicas(); len(got) > 0 || sim.function.DesiredReplicas() > 0 {
			t.Errorf("replicas after %s = %+v, want none", name, got)
		}
	}
}

func TestOldCloneOutlastsAFailedReleaseWithOneReplica(t *testing.T) {
	t.Parallel()
	sim := withOldClone(t).scale(1).advance(0).expectReplicasAndActions(1, "stop clone3", "remove clone3")
	sim.deploy("b", "c", true).expectReplicasAndActions(1)
	sim.advance(time.Minute).expectReplicasAndActions(1, "start c") // Compose has not started it
}

func TestCloneThatMayNotOverlapStopsWithItsOriginal(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0)
	sim.expectReplicasAndActions(2, "clone", "start clone2")
	sim.deploy("a", "b", false).expectReplicasAndActions(0, "stop clone2")
}

func TestNextAgentCreatesNoSecondReplacement(t *testing.T) {
	t.Parallel()
	sim := withOldClone(t)
	sim.function = Function{SettingsHash: "b"}
	for id := range sim.containers {
		sim.observe(id)
		sim.function.SetMayOverlap(id, true)
	}
	sim.advance(time.Hour).expectReplicasAndActions(2)
}

// A recreation without changes is how users apply an edited file that the container mounts.
func TestCloneOfAnEarlierOriginalIsReplaced(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0)
	sim.containers["clone2"].SourceID = "earlier"
	sim.observe("clone2")
	sim.function.SetMayOverlap("clone2", true)
	if actions, _ := sim.function.BeginActions(sim.now); len(actions) != 1 || actions[0].Kind != CreateClone {
		t.Errorf("actions = %+v, want only the creation of a clone", actions)
	}
}

func TestCloneOutlastsAStopThatIsSeenAfterTheRename(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0)
	sim.expectReplicasAndActions(2, "clone", "start clone2")
	sim.containers["b"] = &Container{ID: "b", Name: "a", ReplicaNumber: 1, CreatedAt: sim.now}
	sim.observe("b")
	sim.function.SetHold("b", Hold{IsIndefinite: true})
	sim.function.SetMayOverlap("clone2", true)
	sim.function.SettingsHash = "b"
	sim.advance(0).exit("a", 0, true).advance(0).remove("a").advance(time.Minute).expectReplicasAndActions(2)
}
