package plan

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
)

func TestScaleStopsAndStartsOriginal(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").advance(time.Minute).expectReplicasAndActions(1)
	sim.scale(0).advance(0).expectReplicasAndActions(0, "stop a")
	sim.scale(1).advance(0).expectReplicasAndActions(1, "start a")
	if sim.function.StoppedByUser() || sim.function.HasFinished() {
		t.Error("a stop by the agent was taken for a user stop or a completion")
	}
}

func TestClonesStartLastAndStopFirst(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").createAndStartByUser("b").scale(0).advance(
		0).expectReplicasAndActions(0, "stop a", "stop b")
	sim.scale(3).advance(0).expectReplicasAndActions(3, "start a", "start b", "clone", "start clone3")
	sim.scale(2).advance(0).expectReplicasAndActions(2, "stop clone3", "remove clone3")
	sim.scale(1, "a").advance(0).expectReplicasAndActions(1, "stop a")
}

func TestUserStartAddsReplicas(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a")
	sim.function.AdjustAfterUserStart(sim.now, 0, 2, true)
	sim.advance(0).expectReplicasAndActions(2, "clone", "start clone2")
	sim.createAndStartByUser("b")
	sim.function.AdjustAfterUserStart(sim.now, 2, 2, true)
	sim.advance(0).expectReplicasAndActions(2, "stop clone2", "remove clone2")
	sim.function.AdjustAfterUserStart(sim.now, 2, 3, false) // nobody started anything
	sim.advance(0).expectReplicasAndActions(2)
}

func TestPauseModePausesOriginalAndRemovesClones(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t)
	sim.function.PausesToSleep = true
	sim.createAndStartByUser("a").scale(2).advance(0).expectReplicasAndActions(2, "clone", "start clone2")
	sim.scale(0).advance(0).expectReplicasAndActions(0, "pause a", "stop clone2", "remove clone2")
	sim.scale(1).advance(0).expectReplicasAndActions(1, "unpause a")
	if pauses := sim.function.Replicas()[0].PauseCount; pauses != 1 {
		t.Errorf("PauseCount = %d after one pause", pauses)
	}
	sim.scale(0).function.ForceStop()
	sim.advance(0).expectReplicasAndActions(0, "stop a")
	sim.scale(1).advance(0).expectReplicasAndActions(1, "start a")
	sim.scale(0).advance(0).expectReplicasAndActions(0, "pause a")
}

func TestForceStopStopsFrozenContainerUnlessThatDeletesIt(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t)
	sim.function.PausesToSleep = true
	sim.createAndStartByUser("a").scale(0).advance(0).expectReplicasAndActions(0, "pause a")
	sim.function.ForceStop()
	sim.advance(0).expectReplicasAndActions(0, "stop a")

	sim.containers["a"].AutoRemove = true
	sim.startByUser("a").scale(0).advance(0).expectReplicasAndActions(0, "pause a")
	sim.function.ForceStop()
	sim.advance(0).expectReplicasAndActions(0)
	if sim.function.HasFrozenReplica() {
		t.Error("a scaler would wait for a stop that never comes")
	}
}

func TestUserActionsTakePrecedence(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		userAction   func(*simulation)
		wantReplicas int
		wantActions  []string
		wantUserStop bool
	}{
		"stops": {
			userAction: func(sim *simulation) { sim.exit("a", 0, true) }, wantUserStop: true,
		},
		"kills": {
			userAction: func(sim *simulation) { sim.exit("a", 137, true) }, wantUserStop: true,
		},
		"stops, with only a stop event": {
			userAction: func(sim *simulation) { sim.exit("a", 0, false).sendStopEvent("a") }, wantUserStop: true,
		},
		"stops, with a non-zero exit code": {
			userAction: func(sim *simulation) { sim.exit("a", 143, false).sendStopEvent("a") }, wantUserStop: true,
		},
		"restarts, and the stop event is late": {wantReplicas: 1, userAction: func(sim *simulation) {
			sim.exit("a", 0, true)
			stoppedAt := sim.now
			sim.startByUser("a")
			sim.function.RecordStopEvent(sim.now, "a", stoppedAt)
		}},
		"stops and starts": {userAction: func(sim *simulation) { sim.exit("a", 0, true).startByUser("a") }, wantReplicas: 1},
		"restarts, and the exit is not observed": {wantReplicas: 1, userAction: func(sim *simulation) {
			sim.function.RecordTerminationSignal("a", sim.now.Add(time.Second))
			sim.function.RecordDieEvent("a", sim.now.Add(time.Second))
			sim.startByUser("a")
		}},
		"removes": {userAction: func(sim *simulation) { sim.exit("a", 137, true).remove("a") }},
		"pauses": {
			userAction: func(sim *simulation) { sim.containers["a"].Status = Paused; sim.observe("a") }, wantUserStop: true,
		},
		"pauses and unpauses": {wantReplicas: 1, userAction: func(sim *simulation) {
			sim.containers["a"].Status = Paused
			sim.observe("a")
			sim.containers["a"].Status = Running
			sim.observe("a")
		}},
		"starts a sleeping container": {
			wantReplicas: 1, userAction: func(sim *simulation) { sim.scale(0).advance(0).startByUser("a") },
			wantActions: []string{"stop a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim := newSimulation(t).createAndStartByUser("a")
			test.userAction(sim)
			sim.advance(time.Minute).expectReplicasAndActions(test.wantReplicas, test.wantActions...)
			if got := sim.function.StoppedByUser(); got != test.wantUserStop {
				t.Errorf("stopped by its user: %v", got)
			}
		})
	}
}

// Compose does not know about clones, so stopping a service stops only its originals.
func TestUserStopAlsoStopsClones(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0).expectReplicasAndActions(2, "clone",
		"start clone2")
	// The clone's removal is delayed, because Compose may be about to remove it.
	sim.exit("a", 0, true).advance(delayAfterUserStop-time.Millisecond).expectReplicasAndActions(0, "stop clone2")
	sim.advance(time.Second).expectReplicasAndActions(0, "remove clone2")
}

func TestUnrequestedExitIsCompletionOrCrash(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, false).advance(time.Hour).expectReplicasAndActions(0)
	if !sim.function.HasFinished() {
		t.Error("exit code 0 and no restart policy: it has finished")
	}
	sim.scale(1).advance(time.Hour).expectReplicasAndActions(0) // a wake does not start a finished function
	sim.startByUser("a").advance(time.Minute).expectReplicasAndActions(1)

	sim = newSimulation(t).createAndStartByUser("a").exit("a", 1, false)
	if replicas := sim.function.Replicas(); len(replicas) != 1 || !strings.Contains(replicas[0].Detail, "exited with code 1") {
		t.Errorf("Replicas() after a crash = %+v, want one that exited with code 1", replicas)
	}
	// the first crash waits only for a possible stop event
	sim.advance(maxStopEventDelay).expectReplicasAndActions(1, "start a")
	sim.exit("a", 1, false).advance(maxStopEventDelay).expectReplicasAndActions(1) // the second waits one second
	sim.advance(time.Second).expectReplicasAndActions(1, "start a")
	sim.exit("a", 1, false).advance(time.Second).expectReplicasAndActions(1) // the third waits two seconds
	sim.advance(time.Second).expectReplicasAndActions(1, "start a")
	sim.now = sim.now.Add(crashloop.ResetAfter) // it ran well for a while
	sim.exit("a", 1, false).advance(maxStopEventDelay).expectReplicasAndActions(1, "start a")
}

func TestExitWhileAgentWasDown(t *testing.T) {
	t.Parallel()
	exitedAfter := func(uptime time.Duration) Container {
		return Container{ID: "a", Name: "a", Status: Exited, StartedAt: startTime, ExitedAt: startTime.Add(uptime)}
	}
	for name, test := range map[string]struct {
		container    Container
		savedCause   StopCause
		wantFinished bool
		startsOnWake bool // a wake starts it
	}{
		"a migration exited early":  {container: exitedAfter(time.Second), wantFinished: true, startsOnWake: true},
		"a server was put to sleep": {container: exitedAfter(time.Hour), startsOnWake: true},
		"a server exited early": {
			container: exitedAfter(time.Second), savedCause: CauseUnexplainedServerStop, startsOnWake: true,
		},
		"a migration that was seen to finish": {
			container: exitedAfter(time.Hour), savedCause: CauseCompleted, wantFinished: true,
		},
		"stopped by the user": {
			container: exitedAfter(time.Second), savedCause: CauseStoppedByUser, startsOnWake: true,
		},
		"a server with restart: always": {
			container:    func() Container { c := exitedAfter(time.Second); c.AlwaysRestarts = true; return c }(),
			startsOnWake: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := Function{IdleTimeout: 5 * time.Minute}
			f.Observe(startTime, test.container, test.savedCause, true)
			if f.HasFinished() != test.wantFinished || f.StoppedByUser() != (test.savedCause == CauseStoppedByUser) ||
				f.DesiredReplicas() != 0 {
				t.Errorf("finished %v, stopped by its user %v, wanted %d", f.HasFinished(), f.StoppedByUser(), f.DesiredReplicas())
			}
			f.Scale(startTime, 1, nil)
			if (f.DesiredReplicas() == 1) != test.startsOnWake {
				t.Errorf("a call starts it: %v", !test.startsOnWake)
			}
		})
	}
}

func TestServersRestartAfterEngineRestart(t *testing.T) {
	t.Parallel()
	// The engine sent events for the stops during its shutdown.
	sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, true)
	sim.function.RecordDisconnect(sim.now.Add(-time.Minute))
	sim.function.RecordReconnect()
	sim.advance(0).expectReplicasAndActions(1, "start a")
	// The engine sent no events.
	sim = newSimulation(t).createAndStartByUser("a")
	sim.containers["a"].WasReady = true
	sim.dropEvents = true
	sim.exit("a", 0, true)
	sim.function.Observe(sim.now, *sim.containers["a"], CauseUnknown, true)
	sim.advance(maxStopEventDelay).expectReplicasAndActions(1, "start a")
}

func TestWakeDuringSlowStopLeavesTheGracePeriod(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(0)
	actions, _ := sim.function.BeginActions(sim.now)
	if len(actions) != 1 || actions[0].Kind != Stop {
		t.Fatalf("BeginActions() after scaling to 0 = %v, want one Stop", actions)
	}
	sim.scale(1).advance(9 * time.Second).expectReplicasAndActions(1)
	sim.execute(actions[0])
	sim.advance(0).expectReplicasAndActions(1, "stop a", "start a")
}

func TestTwoKillsInARowAreReported(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a")
	for i, c := range []struct {
		exitCode int
		want     string
	}{{137, ""}, {0, ""}, {137, ""}, {137, "a"}, {137, "a"}, {143, ""}} {
		sim.scale(0)
		actions, _ := sim.function.BeginActions(sim.now)
		sim.exit("a", c.exitCode, false).function.RecordActionResult(sim.now, actions[0], "")
		sim.scale(1).advance(0).expectReplicasAndActions(1, "start a")
		if got := sim.function.RegularlyKilled(); got != c.want {
			t.Errorf("RegularlyKilled() after stop %d, with code %d = %q, want %q", i+1, c.exitCode, got, c.want)
		}
	}
}

func TestStaleClonesAreReplacedAndOrphansRemoved(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(2).advance(0).expectReplicasAndActions(2, "clone",
		"start clone2")
	sim.function.SettingsHash = "new"
	sim.advance(0).expectReplicasAndActions(2, "stop clone2", "clone", "remove clone2", "start clone3")
	sim.remove("a").advance(0).expectReplicasAndActions(0, "stop clone3", "remove clone3")
	if !sim.function.IsEmpty() {
		t.Error("something is left")
	}
}

func TestUnclonableFunctionReportsReason(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a")
	sim.function.UnclonableReason = "it writes to a volume"
	sim.scale(3).advance(time.Hour).expectReplicasAndActions(1)
	if r := sim.function.Replicas(); len(r) != 2 || r[1].Phase != Uncreatable ||
		r[1].Detail != sim.function.UnclonableReason {
		t.Errorf("Replicas() = %+v, want 2, the second Uncreatable with the detail %q",
			r, sim.function.UnclonableReason)
	}
}

// The reason can follow the scaling: the container is inspected late, or is recreated with a volume.
func TestPendingCloneOfUnclonableFunctionIsNotCreated(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(3)
	sim.function.UnclonableReason = "it writes to a volume"
	sim.advance(time.Hour).expectReplicasAndActions(1)
	if r := sim.function.Replicas(); len(r) != 2 || r[1].Phase != Uncreatable {
		t.Errorf("Replicas() = %+v, want 2, the second Uncreatable", r)
	}
}

func TestFailedActionIsReportedAndRetried(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").scale(0).advance(0).expectReplicasAndActions(0, "stop a").scale(1)
	actions, _ := sim.function.BeginActions(sim.now)
	sim.function.RecordActionResult(sim.now, actions[0], "port is already allocated")
	if r := sim.function.Replicas(); r[0].Phase != Waiting || r[0].Detail != "port is already allocated" {
		t.Errorf("Replicas() after a failed start = %+v, want the first Waiting with the detail %q",
			r, "port is already allocated")
	}
	sim.advance(time.Second-1).expectReplicasAndActions(1).advance(1).expectReplicasAndActions(1, "start a")
}

func TestComposeRecreatesContainer(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, true)
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.scale(1).advance(time.Second).expectReplicasAndActions(0) // Compose would fail if the old container ran again
	sim.containers["b"] = &Container{ID: "b", Name: "a", ReplicaNumber: 1}
	sim.observe("b")
	sim.startByUser("b").remove("a").advance(time.Hour).expectReplicasAndActions(1)

	// A wake during the recreate goes to the new container.
	sim = newSimulation(t).createAndStartByUser("a").sleep("a").scale(1)
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.containers["b"] = &Container{ID: "b", Name: "a", ReplicaNumber: 1}
	sim.observe("b")
	sim.advance(time.Hour).expectReplicasAndActions(1, "start b")
	sim.remove("a").advance(time.Hour).expectReplicasAndActions(1)

	sim = newSimulation(t).createAndStartByUser("a").sleep("a")
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	// After the timeout, Compose is presumed to have failed.
	sim.advance(RecreateTimeout).scale(1).advance(0).expectReplicasAndActions(1, "start a")
}

func TestNewContainerWaitsUntilComposeHasConnectedIt(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").exit("a", 0, true)
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.containers["b"] = &Container{ID: "b", Name: "a", ReplicaNumber: 1}
	sim.observe("b")
	sim.scale(1).advance(5 * time.Second).expectReplicasAndActions(1)
	sim.remove("a").advance(0).expectReplicasAndActions(1, "start b") // as after `up --no-start`
}

func TestOldContainerThatWokeDuringRecreateIsStopped(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").sleep("a")
	sim.function.PausesToSleep = true
	sim.scale(1).advance(time.Second).expectReplicasAndActions(1, "start a")
	sim.containers["a"].IsBeingRecreated = true
	sim.observe("a")
	sim.containers["b"] = &Container{ID: "b", Name: "a", ReplicaNumber: 1}
	sim.observe("b")
	sim.advance(0).expectReplicasAndActions(1, "stop a")
	sim.startByUser("b").advance(time.Hour).expectReplicasAndActions(1)
}

// Podman sends a cleanup event after each exit, and a second one for a requested stop.
func TestSecondPodmanCleanupMeansStop(t *testing.T) {
	t.Parallel()
	for _, stopRequested := range []bool{true, false} {
		startedAt := time.Unix(1000, 0)
		f := &Function{EngineIsPodman: true}
		c := Container{ID: "a", Name: "a", Status: Running, StartedAt: startedAt, StopTimeout: time.Second}
		f.Observe(startedAt, c, CauseUnknown, true)
		exitedAt := startedAt.Add(time.Minute)
		c.Status = Exited
		c.ExitedAt = exitedAt
		c.ExitCode = 137
		f.RecordDieEvent("a", exitedAt)
		f.Observe(exitedAt, c, CauseUnknown, false)
		f.RecordCleanupEvent(exitedAt, "a", exitedAt.Add(time.Millisecond))
		if actions, _ := f.BeginActions(exitedAt.Add(time.Second)); len(actions) > 0 {
			t.Errorf("did not wait for the second cleanup event: %+v", actions)
		}
		if stopRequested {
			f.RecordCleanupEvent(exitedAt.Add(time.Second), "a", exitedAt.Add(time.Second))
		}
		if actions, _ := f.BeginActions(exitedAt.Add(maxPodmanStopEventDelay)); f.StoppedByUser() != stopRequested ||
			(len(actions) == 0) != stopRequested {
			t.Errorf("stop requested: %v; StoppedByUser: %v; actions: %+v", stopRequested, f.StoppedByUser(), actions)
		}
	}
}

// A container that crashes right after the user started it is restarted, even if it was never observed
// running.
func TestCrashBeforeFirstObservationIsRestarted(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	f := &Function{}
	c := Container{ID: "a", Name: "a", Status: Created}
	f.Observe(at, c, CauseUnknown, true)
	c.Status, c.StartedAt, c.ExitedAt, c.ExitCode = Exited, at, at.Add(time.Millisecond), 1
	f.RecordDieEvent("a", c.ExitedAt)
	f.Observe(at, c, CauseUnknown, false)
	if actions, _ := f.BeginActions(at.Add(time.Second)); len(actions) != 1 || actions[0].Kind != Start {
		t.Errorf("actions = %+v, want one start", actions)
	}
}

// A call that arrives while a container is being stopped waits for its restart.
func TestStoppingContainerGetsNoCalls(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	f := &Function{}
	f.Observe(at, Container{
		ID:          "a",
		Name:        "a",
		Status:      Running,
		StartedAt:   at,
		StopTimeout: 10 * time.Second,
	}, CauseUnknown, true)
	f.Scale(at, 0, nil)
	if actions, _ := f.BeginActions(at); len(actions) != 1 || actions[0].Kind != Stop {
		t.Fatalf("it is not stopped: %+v", actions)
	}
	f.Scale(at, 1, nil)
	if replicas := f.Replicas(); len(replicas) != 1 || replicas[0].Phase != Stopping {
		t.Errorf("replicas during the stop = %+v, want one that is Stopping", replicas)
	}
}

func TestNotAsleepUntilExitCauseIsKnown(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t).createAndStartByUser("a").advance(time.Minute)
	expectAsleep := func(when string, asleep bool) {
		t.Helper()
		if got := sim.function.IsAsleep("a"); got != asleep {
			t.Errorf("%s: asleep %v, want %v", when, got, asleep)
		}
	}
	expectAsleep("running", false)
	sim.scale(0).advance(0)
	expectAsleep("stopped", true)
	sim.scale(1)
	expectAsleep("wanted again", false)
	sim.advance(0)
	sim.dropEvents = true
	sim.exit("a", 1, false)
	expectAsleep("exited without an event", false)
	sim.remove("a")
	expectAsleep("removed", false)
}
