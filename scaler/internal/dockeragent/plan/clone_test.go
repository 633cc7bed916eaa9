package plan

import "testing"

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
