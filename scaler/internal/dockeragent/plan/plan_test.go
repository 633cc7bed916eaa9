package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

// epoch is the beginning of every script; the engine's clock and ours agree.
var epoch = time.Unix(1_000_000, 0)

// world is an engine of one function: it carries out what is asked as Docker would, and tells of it as the driver does.
type world struct {
	t    *testing.T
	f    Function
	now  time.Time
	c    map[string]*Container
	did  []string // what was asked of the engine
	deaf bool     // events are lost
	next time.Time
}

func newWorld(t *testing.T) *world {
	return &world{t: t, f: Function{IdleTimeout: 5 * time.Minute, Hash: "h"}, now: epoch, c: map[string]*Container{}}
}

// up creates a container of the user and starts it, as `docker-compose up` does.
func (w *world) up(id string) *world {
	w.c[id] = &Container{ID: id, Name: id, Number: len(w.c) + 1, Status: Created, Grace: 10 * time.Second}
	w.see(id)
	return w.start(id)
}

func (w *world) see(id string) { w.f.Observe(w.now, *w.c[id], Unknown, false) }

func (w *world) start(id string) *world {
	w.now = w.now.Add(time.Second)
	w.c[id].Status, w.c[id].Started = Running, w.now
	w.see(id)
	return w
}

// end ends a container's process; signalled: somebody sent it a signal.
func (w *world) end(id string, code int, signalled bool) *world {
	w.now = w.now.Add(time.Second)
	if signalled && !w.deaf {
		w.f.Signalled(id, w.now)
	}
	c := w.c[id]
	c.Status, c.ExitCode, c.Ended = Exited, code, w.now.Add(time.Millisecond)
	w.see(id) // a look may come before the event
	if !w.deaf {
		w.f.Died(id, c.Ended)
		w.see(id)
	}
	return w
}

// stopped is the engine's word that it has carried out somebody's stop.
func (w *world) stopped(id string) *world {
	w.f.Stopped(w.now, id, w.now)
	return w
}

func (w *world) remove(id string) *world {
	delete(w.c, id)
	w.f.Forget(id)
	return w
}

// run lets time pass and carries out what the function asks for.
func (w *world) run(d time.Duration) *world {
	until := w.now.Add(d)
	for {
		actions, next := w.f.Act(w.now)
		for _, a := range actions {
			w.do(a)
		}
		if len(actions) > 0 {
			continue
		}
		if next.IsZero() || next.After(until) {
			w.now, w.next = until, next
			return w
		}
		w.now = next
	}
}

func (w *world) do(a Action) {
	w.did = append(w.did, strings.TrimSpace(fmt.Sprintf("%v %s", a.Kind, a.ID)))
	if a.Kind == Clone {
		id := fmt.Sprintf("clone%d", a.Number)
		w.c[id] = &Container{ID: id, Name: w.f.CloneName(a.Number), Clone: true, Number: a.Number, Hash: w.f.Hash, Status: Created}
		w.see(id)
		w.f.Done(w.now, a, "")
		return
	}
	c := w.c[a.ID]
	w.now = w.now.Add(time.Millisecond)
	switch a.Kind {
	case Start:
		c.Status, c.Started = Running, w.now
	case Stop, Kill:
		c.Status, c.Ended, c.ExitCode = Exited, w.now, 0
	case Pause:
		c.Status = Paused
	case Unpause:
		c.Status = Running
	case Remove:
		w.remove(a.ID)
		return
	case Clone:
	}
	w.see(a.ID)
	w.f.Done(w.now, a, "")
}

// expect says what the engine was asked for since the last time, and how many replicas are wanted.
func (w *world) expect(wanted int, did ...string) *world {
	w.t.Helper()
	if !slices.Equal(w.did, did) {
		w.t.Errorf("asked the engine for %q, want %q", w.did, did)
	}
	if got := w.f.Wanted(); got != wanted {
		w.t.Errorf("%d replicas are wanted, want %d", got, wanted)
	}
	w.did = nil
	return w
}

func (w *world) scale(n int, victims ...string) *world {
	w.f.Scale(w.now, n, victims)
	return w
}

func TestWhatRunsIsWantedAndScaledByStarting(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").run(time.Minute).expect(1)
	w.scale(0).run(0).expect(0, "stop a")
	w.scale(1).run(0).expect(1, "start a")
	if w.f.StoppedByUser() || w.f.Finished() {
		t.Error("what this program stopped is taken for something else")
	}
}

func TestClonesComeAfterTheUsersOwnAndGoFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").up("b").scale(0).run(0).expect(0, "stop a", "stop b")
	w.scale(3).run(0).expect(3, "start a", "start b", "clone", "start clone3")
	w.scale(2).run(0).expect(2, "stop clone3", "remove clone3")
	w.scale(1, "a").run(0).expect(1, "stop a")
}

func TestWhatTheUserStartsGetsItsFurtherReplicas(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a")
	w.f.AdjustAfterUserStart(w.now, 0, 2, true)
	w.run(0).expect(2, "clone", "start clone2")
	w.up("b")
	w.f.AdjustAfterUserStart(w.now, 2, 2, true)
	w.run(0).expect(2, "stop clone2", "remove clone2")
	w.f.AdjustAfterUserStart(w.now, 2, 3, false) // nobody started anything
	w.run(0).expect(2)
}

func TestAPausedFunctionIsPausedAndItsClonesAreRemoved(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.f.Pauses = true
	w.up("a").scale(2).run(0).expect(2, "clone", "start clone2")
	w.scale(0).run(0).expect(0, "pause a", "stop clone2", "remove clone2")
	w.scale(1).run(0).expect(1, "unpause a")
	if life := w.f.Replicas()[0].PauseCount; life != 1 {
		t.Errorf("life %d after one pause", life)
	}
	w.scale(0).f.ForceStop()
	w.run(0).expect(0, "stop a")
	w.scale(1).run(0).expect(1, "start a")
	w.scale(0).run(0).expect(0, "pause a")
}

func TestWhatTheUserDoesCounts(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		does    func(*world)
		wanted  int
		did     []string
		stopped bool
	}{
		"stops": {does: func(w *world) { w.end("a", 0, true) }, stopped: true},
		"kills": {does: func(w *world) { w.end("a", 137, true) }, stopped: true},
		"stops, and only the engine's own word tells of it": {does: func(w *world) { w.end("a", 0, false).stopped("a") }, stopped: true},
		"stops it with a status of its own":                 {does: func(w *world) { w.end("a", 143, false).stopped("a") }, stopped: true},
		"restarts, and the word on the stop is late": {wanted: 1, does: func(w *world) {
			w.end("a", 0, true)
			at := w.now
			w.start("a")
			w.f.Stopped(w.now, "a", at)
		}},
		"stops and starts": {does: func(w *world) { w.end("a", 0, true).start("a") }, wanted: 1},
		"restarts, and nobody looks between": {wanted: 1, does: func(w *world) {
			w.f.Signalled("a", w.now.Add(time.Second))
			w.f.Died("a", w.now.Add(time.Second))
			w.start("a")
		}},
		"removes": {does: func(w *world) { w.end("a", 137, true).remove("a") }},
		"pauses":  {does: func(w *world) { w.c["a"].Status = Paused; w.see("a") }, stopped: true},
		"pauses and unpauses": {wanted: 1, does: func(w *world) {
			w.c["a"].Status = Paused
			w.see("a")
			w.c["a"].Status = Running
			w.see("a")
		}},
		"starts what sleeps": {wanted: 1, does: func(w *world) { w.scale(0).run(0).start("a") }, did: []string{"stop a"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t).up("a")
			test.does(w)
			w.run(time.Minute).expect(test.wanted, test.did...)
			if got := w.f.StoppedByUser(); got != test.stopped {
				t.Errorf("stopped by its user: %v", got)
			}
		})
	}
}

// compose does not see clones, so a stop of the service is a stop of its own containers only.
func TestWhatTheUserStopsTakesItsClonesAlong(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").scale(2).run(0).expect(2, "clone", "start clone2")
	w.end("a", 0, true).run(userStopHold-time.Millisecond).expect(0, "stop clone2") // compose may be about to remove it
	w.run(time.Second).expect(0, "remove clone2")
}

func TestACallStartsWhatTheUserStoppedAMomentLater(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").end("a", 0, true)
	w.scale(1).run(userStopHold - time.Millisecond).expect(1) // compose may be about to remove it
	w.run(time.Millisecond).expect(1, "start a")
	if w.f.StoppedByUser() {
		t.Error("the mark is still there")
	}
}

func TestWhatEndsByItselfHasFinishedOrCrashed(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").end("a", 0, false).run(time.Hour).expect(0)
	if !w.f.Finished() {
		t.Error("exit code 0 and no restart policy: it has finished")
	}
	w.scale(1).run(time.Hour).expect(0) // nor does a call start it
	w.start("a").run(time.Minute).expect(1)

	w = newWorld(t).up("a").end("a", 1, false)
	if replicas := w.f.Replicas(); len(replicas) != 1 || !strings.Contains(replicas[0].Detail, "exit code 1") {
		t.Errorf("%+v", replicas)
	}
	w.run(stopEventDelay).expect(1, "start a")         // the first crash costs the moment in which the engine may say that it was a stop
	w.end("a", 1, false).run(stopEventDelay).expect(1) // the second a second
	w.run(time.Second).expect(1, "start a")            //
	w.end("a", 1, false).run(time.Second).expect(1)    // the third two
	w.run(time.Second).expect(1, "start a")
	w.now = w.now.Add(backoff.Settled) // it ran well for a while
	w.end("a", 1, false).run(stopEventDelay).expect(1, "start a")
}

func TestWhatEndedWhileNobodyWatched(t *testing.T) {
	t.Parallel()
	ended := func(after time.Duration) Container {
		return Container{ID: "a", Name: "a", Status: Exited, Started: epoch, Ended: epoch.Add(after)}
	}
	for name, test := range map[string]struct {
		container Container
		cause     Cause
		finished  bool
		starts    bool // at a call
	}{
		"a migration ended soon":                {container: ended(time.Second), finished: true, starts: true},
		"a server was put to sleep":             {container: ended(time.Hour), starts: true},
		"a server ended soon":                   {container: ended(time.Second), cause: Server, starts: true},
		"a migration that was seen to finish":   {container: ended(time.Hour), cause: Completed, finished: true},
		"what the user stopped":                 {container: ended(time.Second), cause: User, starts: true},
		"a server that always runs, but now no": {container: func() Container { c := ended(time.Second); c.Restarts = true; return c }(), starts: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := Function{IdleTimeout: 5 * time.Minute}
			f.Observe(epoch, test.container, test.cause, true)
			if f.Finished() != test.finished || f.StoppedByUser() != (test.cause == User) || f.Wanted() != 0 {
				t.Errorf("finished %v, stopped by its user %v, wanted %d", f.Finished(), f.StoppedByUser(), f.Wanted())
			}
			f.Scale(epoch, 1, nil)
			if (f.Wanted() == 1) != test.starts {
				t.Errorf("a call starts it: %v", !test.starts)
			}
		})
	}
}

func TestAnEngineThatWentAwayBringsServersBack(t *testing.T) {
	t.Parallel()
	// It told of the stops at its own end.
	w := newWorld(t).up("a").end("a", 0, true)
	w.f.Interrupted(w.now.Add(-time.Minute))
	w.f.Resumed()
	w.run(0).expect(1, "start a")
	// It told of nothing.
	w = newWorld(t).up("a")
	w.c["a"].WasReady, w.deaf = true, true
	w.end("a", 0, true)
	w.f.Observe(w.now, *w.c["a"], Unknown, true)
	w.run(stopEventDelay).expect(1, "start a")
}

func TestACallDuringTheStopKillsWhatIsSlowToEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").scale(0)
	actions, _ := w.f.Act(w.now)
	if len(actions) != 1 || actions[0].Kind != Stop {
		t.Fatal(actions)
	}
	w.now = w.now.Add(2 * time.Second)
	w.scale(1)
	if early, next := w.f.Act(w.now); len(early) != 0 || !next.Equal(w.now.Add(killDelay)) {
		t.Fatalf("%v, next at %v", early, next)
	}
	w.now = w.now.Add(killDelay)
	if kill, _ := w.f.Act(w.now); len(kill) != 1 || kill[0].Kind != Kill {
		t.Fatal(kill)
	}
	if again, _ := w.f.Act(w.now.Add(time.Second)); len(again) != 0 {
		t.Fatal(again)
	}
	w.c["a"].Status, w.c["a"].Ended, w.c["a"].ExitCode = Exited, w.now, 137
	w.see("a")
	w.f.Done(w.now, actions[0], "")
	w.run(0).expect(1, "start a")
}

func TestClonesOfOtherSettingsAreReplacedAndOrphansGo(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").scale(2).run(0).expect(2, "clone", "start clone2")
	w.f.Hash = "new"
	w.run(0).expect(2, "stop clone2", "clone", "remove clone2", "start clone3")
	w.remove("a").run(0).expect(0, "stop clone3", "remove clone3")
	if !w.f.Empty() {
		t.Error("something is left")
	}
}

func TestWhatCannotBeClonedSaysSo(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a")
	w.f.UnclonableReason = "it writes to a volume"
	w.scale(3).run(time.Hour).expect(1)
	if r := w.f.Replicas(); len(r) != 2 || r[1].Phase != Unavailable || r[1].Detail != w.f.UnclonableReason {
		t.Errorf("%+v", r)
	}
}

func TestAFailedActionIsRepeatedLaterAndSaysWhy(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").scale(0).run(0).expect(0, "stop a").scale(1)
	actions, _ := w.f.Act(w.now)
	w.f.Done(w.now, actions[0], "port is already allocated")
	if r := w.f.Replicas(); r[0].Phase != Waiting || r[0].Detail != "port is already allocated" {
		t.Errorf("%+v", r)
	}
	w.run(time.Second-1).expect(1).run(1).expect(1, "start a")
}

func TestComposeMayPutAnotherInItsPlace(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").end("a", 0, true)
	w.c["a"].Replacing = true
	w.see("a")
	w.scale(1).run(time.Second).expect(0) // compose would fail if it ran again
	w.c["b"] = &Container{ID: "b", Name: "a", Number: 1}
	w.see("b")
	w.start("b").remove("a").run(time.Hour).expect(1)

	// A call came in between: it is the new one's.
	w = newWorld(t).up("a").end("a", 0, true).scale(1)
	w.c["a"].Replacing = true
	w.see("a")
	w.c["b"] = &Container{ID: "b", Name: "a", Number: 1}
	w.see("b")
	w.run(time.Hour).expect(1, "start b")
	w.remove("a").run(time.Hour).expect(1)

	w = newWorld(t).up("a").end("a", 0, true)
	w.c["a"].Replacing = true
	w.see("a")
	w.run(replaceTimeout).scale(1).run(0).expect(1, "start a") // compose has failed
}

// Podman says that it cleans up after each end, and says so once more for a stop that was asked for.
func TestPodmansWordForAStop(t *testing.T) {
	t.Parallel()
	for _, asked := range []bool{true, false} {
		at := time.Unix(1000, 0)
		f := &Function{Podman: true}
		c := Container{ID: "a", Name: "a", Status: Running, Started: at, Grace: time.Second}
		f.Observe(at, c, Unknown, true)
		end := at.Add(time.Minute)
		c.Status, c.Ended, c.ExitCode = Exited, end, 137
		f.Died("a", end)
		f.Observe(end, c, Unknown, false)
		f.CleanedUp(end, "a", end.Add(time.Millisecond))
		if actions, _ := f.Act(end.Add(time.Second)); len(actions) > 0 {
			t.Errorf("it does not wait for Podman's word: %+v", actions)
		}
		if asked {
			f.CleanedUp(end.Add(time.Second), "a", end.Add(time.Second))
		}
		if actions, _ := f.Act(end.Add(podmanStopEventDelay)); f.StoppedByUser() != asked || (len(actions) == 0) != asked {
			t.Errorf("asked to stop: %v; taken for that: %v, then %+v", asked, f.StoppedByUser(), actions)
		}
	}
}

// What crashes at once after its user has started it is started again, also if nobody has seen it run.
func TestACrashThatNobodySawRunning(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	f := &Function{}
	c := Container{ID: "a", Name: "a", Status: Created}
	f.Observe(at, c, Unknown, true)
	c.Status, c.Started, c.Ended, c.ExitCode = Exited, at, at.Add(time.Millisecond), 1
	f.Died("a", c.Ended)
	f.Observe(at, c, Unknown, false)
	if actions, _ := f.Act(at.Add(time.Second)); len(actions) != 1 || actions[0].Kind != Start {
		t.Errorf("what follows is %+v", actions)
	}
}

// A call that comes while a container is being stopped waits for its next life.
func TestNobodyCallsWhatIsBeingStopped(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	f := &Function{}
	f.Observe(at, Container{ID: "a", Name: "a", Status: Running, Started: at, Grace: 10 * time.Second}, Unknown, true)
	f.Scale(at, 0, nil)
	if actions, _ := f.Act(at); len(actions) != 1 || actions[0].Kind != Stop {
		t.Fatalf("it is not stopped: %+v", actions)
	}
	f.Scale(at, 1, nil)
	if replicas := f.Replicas(); len(replicas) != 1 || replicas[0].Phase != Leaving {
		t.Errorf("while it is being stopped, it is told as %+v", replicas)
	}
}

func TestOnlyAContainerWhoseEndIsSettledIsAsleep(t *testing.T) {
	t.Parallel()
	w := newWorld(t).up("a").run(time.Minute)
	want := func(when string, asleep bool) {
		t.Helper()
		if got := w.f.Asleep("a"); got != asleep {
			t.Errorf("%s: asleep %v, want %v", when, got, asleep)
		}
	}
	want("running", false)
	w.scale(0).run(0)
	want("stopped", true)
	w.scale(1)
	want("wanted again", false)
	w.run(0)
	w.deaf = true
	w.end("a", 1, false)
	want("ended, and no event has told why", false)
	w.remove("a")
	want("removed", false)
}
