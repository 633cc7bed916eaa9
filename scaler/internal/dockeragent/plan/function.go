package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

const (
	// userStopHold delays restarting a container that the user has just stopped. Compose stops a container
	// just before removing it, and fails if it is running again.
	userStopHold = time.Second
	// stopEventDelay is how long after a container's die event the engine may send the stop event, which
	// shows that the exit was requested.
	stopEventDelay = 250 * time.Millisecond
	// podmanStopEventDelay is the same for Podman, where separately started programs report the stop.
	podmanStopEventDelay = 2 * time.Second
	// replaceTimeout is how long Compose may take to recreate a container. One that keeps its temporary name
	// for longer was left by a failed Compose command, and may be started.
	replaceTimeout = time.Minute
)

// Function tracks the containers of one function. The zero value is ready to use.
type Function struct {
	// Pauses means that the function sleeps paused rather than stopped.
	Pauses bool
	// Hash identifies the current settings. Clones with another hash are replaced.
	Hash string
	// UnclonableReason is why the function cannot have clones, or empty if it can.
	UnclonableReason string
	// IdleTimeout is the minimum time for which the function runs before a scaler puts it to sleep. A
	// container that exited sooner while the agent was down is presumed to have completed.
	IdleTimeout time.Duration
	// Podman means that the engine is Podman, which reports stops later.
	Podman bool

	containers    map[string]*trackedContainer
	pendingClones map[int]*pendingClone // clones that are wanted but not yet created, by number
	capped        bool                  // the last Scale asked for more replicas than are possible
}

// trackedContainer is a container's observed state together with its desired state and history.
type trackedContainer struct {
	Container
	wanted         bool      // it should be running
	forceStop      bool      // stop it even if the function sleeps paused
	isServer       bool      // it has been ready at some time, even before a restart
	replacingUntil time.Time // Compose may be recreating it until then
	cause          Cause
	classifiedExit time.Time // time of the last exit that classifyExit handled

	// delayRemoval delays the removal of a clone that stops along with the user's containers. `docker-compose down`
	// may be about to remove it, and fails if it disappears first.
	delayRemoval bool

	busy          bool // an action is in progress
	action        Kind
	actionStarted time.Time
	wantedAt      time.Time // when it was last made wanted, possibly during a stop
	killSent      bool      // it was killed to cut that stop short

	signaledAt      time.Time // engine time of the last termination signal from someone else
	diedAt          time.Time // engine time of the last die event
	unknownSignalAt time.Time // engine time of the last signal whose number Podman did not report
	cleanedUp       bool      // Podman has cleaned up after the last exit

	pauses    int
	crashes   int
	failures  int       // consecutive failed actions
	failure   string    // error text of the last one
	notBefore time.Time // earliest time of the next action
}

// isStopping reports whether the agent is stopping or removing the container. It must then receive no calls,
// even if it is wanted again.
func (ctr *trackedContainer) isStopping() bool {
	return ctr.busy && (ctr.action == Stop || ctr.action == Kill || ctr.action == Remove)
}

// pendingClone is a clone that has yet to be created. Its fields mean the same as in trackedContainer.
type pendingClone struct {
	busy      bool
	failures  int
	failure   string
	notBefore time.Time
}

// Wanted returns the desired number of replicas.
func (f *Function) Wanted() int {
	n := len(f.pendingClones)
	for _, ctr := range f.containers {
		if ctr.wanted {
			n++
		}
	}
	return n
}

// Known reports whether the container belongs to the function.
func (f *Function) Known(id string) bool { return f.containers[id] != nil }

// Empty reports whether no container is left.
func (f *Function) Empty() bool { return len(f.containers) == 0 }

// Orphaned reports whether all originals are gone. The function then no longer exists, and its clones must be
// removed.
func (f *Function) Orphaned() bool { return len(f.originals()) == 0 }

// StoppedByUser reports whether the user stopped one of the originals and has not started it since.
func (f *Function) StoppedByUser() bool {
	return slices.ContainsFunc(f.originals(), func(ctr *trackedContainer) bool { return !ctr.wanted && ctr.cause == User })
}

// Finished reports whether the function ran to completion, that is, all its originals exited with code 0.
func (f *Function) Finished() bool {
	originals := f.originals()
	return f.Wanted() == 0 && len(originals) > 0 &&
		!slices.ContainsFunc(originals, func(ctr *trackedContainer) bool {
			return ctr.cause != Completed && ctr.cause != PresumedCompleted
		})
}

// Causes returns the state that cannot be recovered from the engine, by container ID: which originals
// completed or were stopped by the user, and which others are servers. It includes only user stops before the
// given engine time.
func (f *Function) Causes(before time.Time) map[string]Cause {
	causes := map[string]Cause{}
	for id, ctr := range f.containers {
		switch {
		case ctr.Clone:
		case !ctr.wanted && (ctr.cause == Completed || ctr.cause == User && ctr.signaledAt.Before(before)):
			causes[id] = ctr.cause
		case ctr.isServer:
			causes[id] = Server
		}
	}
	return causes
}

// originals returns the user's containers in order, except those that are being removed.
func (f *Function) originals() []*trackedContainer {
	return f.sortedContainers(func(ctr *trackedContainer) bool { return !ctr.Clone && ctr.Status != Removing })
}

// successorOf returns the container that holds the regular name while Compose is recreating ctr. If it returns
// nil, ctr still counts as a replica.
func (f *Function) successorOf(ctr *trackedContainer) *trackedContainer {
	if !ctr.Replacing || ctr.Clone {
		return nil
	}
	for _, other := range f.originals() {
		if other != ctr && !other.Replacing && other.Number == ctr.Number {
			return other
		}
	}
	return nil
}

// sortedContainers returns the containers for which keep returns true: originals before clones, those being
// replaced last within each group, and otherwise by number and name.
func (f *Function) sortedContainers(keep func(*trackedContainer) bool) []*trackedContainer {
	var some []*trackedContainer
	for _, ctr := range f.containers {
		if keep(ctr) {
			some = append(some, ctr)
		}
	}
	slices.SortFunc(some, func(a, b *trackedContainer) int {
		if a.Clone != b.Clone {
			return cmp.Compare(btoi(a.Clone), btoi(b.Clone))
		}
		return cmp.Or(cmp.Compare(btoi(a.Replacing), btoi(b.Replacing)), cmp.Compare(a.Number, b.Number),
			cmp.Compare(a.Name, b.Name))
	})
	return some
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Observe records a container's current state. cause is its saved exit cause, and is used only if the
// container is new. fullSync means that the state comes from a full sync, so no event will follow to explain
// it.
func (f *Function) Observe(now time.Time, c Container, cause Cause, fullSync bool) {
	ctr := f.containers[c.ID]
	if ctr == nil {
		f.addContainer(now, c, cause)
		return
	}
	old := ctr.Container
	ctr.isServer = ctr.isServer || c.WasReady
	newExit := c.hasExited() && !c.Ended.Equal(ctr.classifiedExit)
	// The user started it, and it exited before it was observed running.
	missed := newExit && !ctr.wanted && !ctr.busy && !fullSync && !c.Started.Equal(old.Started)
	if newExit && (ctr.wanted || missed) && !ctr.busy && !fullSync && !ctr.diedAt.After(c.Started) {
		return // its events will show who stopped it, and trigger another Observe
	}
	ctr.Container = c
	if c.Replacing && !old.Replacing {
		ctr.replacingUntil = now.Add(replaceTimeout)
	} else if !c.Replacing {
		ctr.replacingUntil = time.Time{}
	}
	switch {
	case newExit:
		ctr.classifiedExit, ctr.wanted = c.Ended, ctr.wanted || missed
		f.classifyExit(now, ctr, fullSync && !ctr.diedAt.After(c.Started))
	case c.Status == Paused && old.Status != Paused:
		ctr.pauses++
		if ctr.wanted && !(ctr.busy && ctr.action == Pause) {
			ctr.wanted, ctr.cause = false, User
		}
	case c.isUp() && (!old.isUp() || !c.Started.Equal(old.Started)):
		if !ctr.wanted && !ctr.busy {
			ctr.wanted, ctr.notBefore = true, time.Time{} // the user started it
		}
		ctr.cause, ctr.failures, ctr.failure = Unknown, 0, ""
	}
}

// Asleep reports whether a container is stopped or paused as intended, with its last exit already classified.
func (f *Function) Asleep(id string) bool {
	ctr := f.containers[id]
	return ctr != nil && !ctr.wanted && !ctr.busy &&
		(ctr.Status == Paused || ctr.hasExited() && ctr.Ended.Equal(ctr.classifiedExit))
}

// addContainer starts tracking a container. It is wanted if it is running.
func (f *Function) addContainer(now time.Time, c Container, cause Cause) {
	ctr := &trackedContainer{
		Container: c, wanted: c.isUp(), cause: cause, classifiedExit: c.Ended, isServer: c.WasReady || cause == Server,
	}
	if f.containers == nil {
		f.containers, f.pendingClones = map[string]*trackedContainer{}, map[int]*pendingClone{}
	}
	f.containers[c.ID] = ctr
	if c.Replacing {
		ctr.replacingUntil = now.Add(replaceTimeout)
	}
	switch {
	case c.Clone && f.pendingClones[c.Number] != nil:
		delete(f.pendingClones, c.Number)
		ctr.wanted = true
	case ctr.wanted:
		ctr.cause = Unknown
	case c.hasExited() && cause == Unknown && c.ExitCode == 0 && !c.Restarts && c.Ended.Sub(c.Started) < f.IdleTimeout:
		ctr.cause = PresumedCompleted
	}
}

// classifyExit determines why a container exited, and whether and when to restart it. unseen means that no
// event reported the exit because the engine was unreachable; a server is then restarted even after exit code
// 0.
func (f *Function) classifyExit(now time.Time, ctr *trackedContainer, unseen bool) {
	switch {
	case ctr.busy && ctr.action != Start && ctr.action != Unpause, !ctr.wanted:
		ctr.cause = Agent
		if ctr.delayRemoval {
			ctr.notBefore = now.Add(userStopHold)
		}
	case ctr.signaledAt.After(ctr.Started), ctr.unknownSignalAt.After(ctr.Started) &&
		ctr.Ended.Sub(ctr.unknownSignalAt) < ctr.Grace:
		f.markStoppedByUser(now, ctr)
	case ctr.ExitCode == 0 && !ctr.Restarts && !(unseen && ctr.WasReady):
		ctr.wanted, ctr.cause = false, Completed
	default:
		ctr.crashes = backoff.Crashes(ctr.crashes, ctr.Ended.Sub(ctr.Started))
		eventDelay := stopEventDelay
		if f.Podman {
			eventDelay = podmanStopEventDelay
		}
		// After a first crash, wait only for a stop event that would show that the user stopped the
		// container.
		ctr.cause, ctr.notBefore = Crash, now.Add(max(eventDelay, backoff.Delay(ctr.crashes-1)))
	}
}

// Signalled records that someone else sent the container a termination signal at the given engine time.
func (f *Function) Signalled(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil && !ctr.isStopping() {
		ctr.signaledAt = at
	}
}

// Killed records a signal whose number the engine (Podman) does not report. It counts as a termination signal
// if the container exits within its grace period.
func (f *Function) Killed(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.unknownSignalAt = at
	}
}

// CleanedUp records Podman's cleanup event. Podman sends one after each exit, and a second one for a
// requested stop. The second stands in for the stop event, which Podman sends only if the stop finishes
// before the first cleanup begins.
func (f *Function) CleanedUp(now time.Time, id string, at time.Time) {
	ctr := f.containers[id]
	switch {
	case ctr == nil:
	case ctr.cleanedUp:
		f.Stopped(now, id, at)
	default:
		ctr.cleanedUp = true
	}
}

// Stopped records the engine's stop event. It follows the exit, and is the only event if the container was
// between two restarts. The agent's own stops also cause it, and are ignored.
func (f *Function) Stopped(now time.Time, id string, at time.Time) {
	ctr := f.containers[id]
	if ctr == nil || ctr.isStopping() || ctr.cause == Agent || at.Before(ctr.Started) {
		return
	}
	ctr.signaledAt = at
	// These causes were only guesses, which the stop event corrects.
	if ctr.cause == Crash || ctr.cause == Completed || ctr.cause == PresumedCompleted {
		f.markStoppedByUser(now, ctr)
	}
}

// markStoppedByUser keeps a container stopped that the user has stopped. If it was the last wanted original,
// the clones are stopped too, because Compose does not show them to the user.
func (f *Function) markStoppedByUser(now time.Time, ctr *trackedContainer) {
	ctr.wanted, ctr.cause, ctr.notBefore = false, User, now.Add(userStopHold)
	if ctr.Clone || slices.ContainsFunc(f.originals(), func(o *trackedContainer) bool { return o.wanted }) {
		return
	}
	clear(f.pendingClones)
	for _, c := range f.containers {
		if c.Clone && c.wanted {
			c.wanted, c.cause, c.delayRemoval = false, Agent, true
		}
	}
}

// Died records a container's die event at the given engine time.
func (f *Function) Died(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.diedAt, ctr.cleanedUp = at, false
	}
}

// Interrupted records that the connection to the engine was lost. An engine that shuts down first stops every
// container, which looks like a user's stop, so containers stopped after since become wanted again.
func (f *Function) Interrupted(since time.Time) {
	for _, ctr := range f.containers {
		if !ctr.wanted && ctr.cause == User && ctr.signaledAt.After(since) {
			ctr.wanted, ctr.cause = true, Crash
		}
	}
}

// Resumed records that the engine is reachable again, so that failed actions are retried immediately.
func (f *Function) Resumed() {
	for _, ctr := range f.containers {
		ctr.failures, ctr.failure, ctr.notBefore = 0, "", time.Time{}
	}
	for _, s := range f.pendingClones {
		s.failures, s.failure, s.notBefore = 0, "", time.Time{}
	}
}

// Forget removes a container that no longer exists.
func (f *Function) Forget(id string) { delete(f.containers, id) }

// Scale sets the desired number of replicas. Scaling down removes victims first, then clones, then originals
// in reverse order. Scaling up starts originals before it creates clones.
func (f *Function) Scale(now time.Time, n int, victims []string) {
	f.capped = false
	for surplus := f.Wanted() - n; surplus > 0; surplus-- {
		f.removeReplica(victims)
	}
	for missing := n - f.Wanted(); missing > 0; missing-- {
		if !f.addReplica(now) {
			f.capped = true
			return
		}
	}
}

// ForceStop makes the containers that are not wanted stop, even if the function sleeps paused.
func (f *Function) ForceStop() {
	for _, ctr := range f.containers {
		ctr.forceStop = !ctr.wanted
	}
}

// AdjustAfterUserStart corrects the replica count after an original has been observed. before is the desired
// count before that observation. If the user has started a sleeping function, it gets atStart replicas, as
// after a wake. If it already has that many, an additional original replaces a clone on its first start.
func (f *Function) AdjustAfterUserStart(now time.Time, before, atStart int, firstStart bool) {
	wanted, clones := f.Wanted(), len(f.pendingClones)+len(f.sortedContainers(func(ctr *trackedContainer) bool {
		return ctr.wanted && ctr.Clone
	}))
	switch {
	case wanted <= before:
	case before == 0 && wanted < atStart:
		f.Scale(now, atStart, nil)
	case firstStart && wanted > atStart && clones > 0:
		f.Scale(now, wanted-1, nil)
	}
}

// removeReplica lowers the desired count by one. It cancels a pending clone if there is one, and otherwise
// chooses a victim or the last wanted container.
func (f *Function) removeReplica(victims []string) {
	if len(f.pendingClones) > 0 {
		delete(f.pendingClones, slices.Max(slices.Collect(maps.Keys(f.pendingClones))))
		return
	}
	wanted := f.sortedContainers(func(ctr *trackedContainer) bool { return ctr.wanted })
	victim := wanted[len(wanted)-1]
	for _, ctr := range wanted {
		if slices.Contains(victims, ctr.Name) {
			victim = ctr
			break
		}
	}
	victim.wanted, victim.cause, victim.crashes = false, Agent, 0
}

// addReplica raises the desired count by one, preferring a stopped original to a new clone. It reports whether
// that was possible.
func (f *Function) addReplica(now time.Time) bool {
	for _, ctr := range f.originals() {
		if ctr.wanted || ctr.cause == Completed || f.successorOf(ctr) != nil {
			continue
		}
		if now.Before(ctr.replacingUntil) {
			return false // Compose is about to provide a successor or restore this one
		}
		ctr.wanted, ctr.forceStop, ctr.wantedAt, ctr.killSent = true, false, now, false
		return true
	}
	if f.UnclonableReason != "" || f.Orphaned() || f.Finished() {
		return false
	}
	f.pendingClones[f.nextFreeNumber()] = &pendingClone{}
	return true
}

// nextFreeNumber returns the lowest unused container number. It starts at 2, because a clone is never the
// first replica.
func (f *Function) nextFreeNumber() int {
	for n := 2; ; n++ {
		taken := f.pendingClones[n] != nil
		for _, ctr := range f.containers {
			taken = taken || ctr.Number == n
		}
		if !taken {
			return n
		}
	}
}

// Phase is the lifecycle state of a replica.
type Phase int

// Phases of replicas.
const (
	Waiting Phase = iota // wanted, but not running yet
	Up
	Leaving     // running, but being stopped
	Unavailable // requested, but cannot be created
)

// Replica is the state of one replica, for publishing.
type Replica struct {
	ID   string // container ID; empty if the container does not exist yet
	Name string
	// PauseCount is how often the container was seen paused. Unpausing does not change the engine's start
	// time, so the count distinguishes the instances.
	PauseCount int
	Phase      Phase
	Detail     string // human-readable reason why it is not running
}

// Replicas returns the replicas that are running or wanted, in order.
func (f *Function) Replicas() []Replica {
	var all []Replica
	for _, ctr := range f.sortedContainers(func(ctr *trackedContainer) bool { return ctr.wanted || ctr.isUp() }) {
		r := Replica{ID: ctr.ID, Name: ctr.Name, PauseCount: ctr.pauses}
		switch {
		case ctr.isUp() && ctr.wanted && ctr.Status == Running && !ctr.signaledAt.After(ctr.Started) && !ctr.isStopping():
			r.Phase = Up
		case ctr.isUp() && (!ctr.wanted || ctr.Status == Running):
			r.Phase = Leaving
		default:
			r.Phase, r.Detail = Waiting, ctr.waitingReason()
		}
		all = append(all, r)
	}
	for _, n := range slices.Sorted(maps.Keys(f.pendingClones)) {
		all = append(all, Replica{Name: f.CloneName(n), Phase: Waiting, Detail: f.pendingClones[n].failure})
	}
	if f.capped && f.Wanted() > 0 {
		all = append(all, Replica{Name: f.CloneName(f.nextFreeNumber()), Phase: Unavailable, Detail: f.UnclonableReason})
	}
	return all
}

// CloneName returns the name for a clone: the first original's name followed by number.
func (f *Function) CloneName(number int) string {
	if originals := f.originals(); len(originals) > 0 {
		return fmt.Sprintf("%s-%d", originals[0].Name, number)
	}
	return fmt.Sprintf("clone-%d", number)
}

func (ctr *trackedContainer) waitingReason() string {
	switch {
	case ctr.failure != "":
		return ctr.failure
	case ctr.Status == Restarting, ctr.cause == Crash:
		return fmt.Sprintf("it ended with exit code %d and is started again; crash %d; docker logs %s says why",
			ctr.ExitCode, max(ctr.crashes, 1), ctr.Name)
	}
	return ""
}
