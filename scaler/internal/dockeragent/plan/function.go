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

	// delayRemoval delays the removal of a clone that stops along with the user's containers. `docker-compose down` may be
	// about to remove it, and fails if it disappears first.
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
func (m *trackedContainer) isStopping() bool {
	return m.busy && (m.action == Stop || m.action == Kill || m.action == Remove)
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
	for _, m := range f.containers {
		if m.wanted {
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
	return slices.ContainsFunc(f.originals(), func(m *trackedContainer) bool { return !m.wanted && m.cause == User })
}

// Finished reports whether the function ran to completion, that is, all its originals exited with code 0.
func (f *Function) Finished() bool {
	originals := f.originals()
	return f.Wanted() == 0 && len(originals) > 0 &&
		!slices.ContainsFunc(originals, func(m *trackedContainer) bool { return m.cause != Completed && m.cause != PresumedCompleted })
}

// Causes returns the state that cannot be recovered from the engine, by container ID: which originals
// completed or were stopped by the user, and which others are servers. It includes only user stops before the
// given engine time.
func (f *Function) Causes(before time.Time) map[string]Cause {
	causes := map[string]Cause{}
	for id, m := range f.containers {
		switch {
		case m.Clone:
		case !m.wanted && (m.cause == Completed || m.cause == User && m.signaledAt.Before(before)):
			causes[id] = m.cause
		case m.isServer:
			causes[id] = Server
		}
	}
	return causes
}

// originals returns the user's containers in order, except those that are being removed.
func (f *Function) originals() []*trackedContainer {
	return f.sortedContainers(func(m *trackedContainer) bool { return !m.Clone && m.Status != Removing })
}

// successorOf returns the container that holds the regular name while Compose is recreating m. If it returns
// nil, m still counts as a replica.
func (f *Function) successorOf(m *trackedContainer) *trackedContainer {
	if !m.Replacing || m.Clone {
		return nil
	}
	for _, other := range f.originals() {
		if other != m && !other.Replacing && other.Number == m.Number {
			return other
		}
	}
	return nil
}

// sortedContainers returns the containers for which keep returns true: originals before clones, those being
// replaced last within each group, and otherwise by number and name.
func (f *Function) sortedContainers(keep func(*trackedContainer) bool) []*trackedContainer {
	var some []*trackedContainer
	for _, m := range f.containers {
		if keep(m) {
			some = append(some, m)
		}
	}
	slices.SortFunc(some, func(a, b *trackedContainer) int {
		if a.Clone != b.Clone {
			return cmp.Compare(btoi(a.Clone), btoi(b.Clone))
		}
		return cmp.Or(cmp.Compare(btoi(a.Replacing), btoi(b.Replacing)), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Name, b.Name))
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
	m := f.containers[c.ID]
	if m == nil {
		f.addContainer(now, c, cause)
		return
	}
	old := m.Container
	m.isServer = m.isServer || c.WasReady
	newExit := c.hasExited() && !c.Ended.Equal(m.classifiedExit)
	// The user started it, and it exited before it was observed running.
	missed := newExit && !m.wanted && !m.busy && !fullSync && !c.Started.Equal(old.Started)
	if newExit && (m.wanted || missed) && !m.busy && !fullSync && !m.diedAt.After(c.Started) {
		return // its events will show who stopped it, and trigger another Observe
	}
	m.Container = c
	if c.Replacing && !old.Replacing {
		m.replacingUntil = now.Add(replaceTimeout)
	} else if !c.Replacing {
		m.replacingUntil = time.Time{}
	}
	switch {
	case newExit:
		m.classifiedExit, m.wanted = c.Ended, m.wanted || missed
		f.classifyExit(now, m, fullSync && !m.diedAt.After(c.Started))
	case c.Status == Paused && old.Status != Paused:
		m.pauses++
		if m.wanted && !(m.busy && m.action == Pause) {
			m.wanted, m.cause = false, User
		}
	case c.isUp() && (!old.isUp() || !c.Started.Equal(old.Started)):
		if !m.wanted && !m.busy {
			m.wanted, m.notBefore = true, time.Time{} // the user started it
		}
		m.cause, m.failures, m.failure = Unknown, 0, ""
	}
}

// Asleep reports whether a container is stopped or paused as intended, with its last exit already classified.
func (f *Function) Asleep(id string) bool {
	m := f.containers[id]
	return m != nil && !m.wanted && !m.busy && (m.Status == Paused || m.hasExited() && m.Ended.Equal(m.classifiedExit))
}

// addContainer starts tracking a container. It is wanted if it is running.
func (f *Function) addContainer(now time.Time, c Container, cause Cause) {
	m := &trackedContainer{Container: c, wanted: c.isUp(), cause: cause, classifiedExit: c.Ended, isServer: c.WasReady || cause == Server}
	if f.containers == nil {
		f.containers, f.pendingClones = map[string]*trackedContainer{}, map[int]*pendingClone{}
	}
	f.containers[c.ID] = m
	if c.Replacing {
		m.replacingUntil = now.Add(replaceTimeout)
	}
	switch {
	case c.Clone && f.pendingClones[c.Number] != nil:
		delete(f.pendingClones, c.Number)
		m.wanted = true
	case m.wanted:
		m.cause = Unknown
	case c.hasExited() && cause == Unknown && c.ExitCode == 0 && !c.Restarts && c.Ended.Sub(c.Started) < f.IdleTimeout:
		m.cause = PresumedCompleted
	}
}

// classifyExit determines why a container exited, and whether and when to restart it. unseen means that no
// event reported the exit because the engine was unreachable; a server is then restarted even after exit code
// 0.
func (f *Function) classifyExit(now time.Time, m *trackedContainer, unseen bool) {
	switch {
	case m.busy && m.action != Start && m.action != Unpause, !m.wanted:
		m.cause = Agent
		if m.delayRemoval {
			m.notBefore = now.Add(userStopHold)
		}
	case m.signaledAt.After(m.Started), m.unknownSignalAt.After(m.Started) && m.Ended.Sub(m.unknownSignalAt) < m.Grace:
		f.markStoppedByUser(now, m)
	case m.ExitCode == 0 && !m.Restarts && !(unseen && m.WasReady):
		m.wanted, m.cause = false, Completed
	default:
		m.crashes = backoff.Crashes(m.crashes, m.Ended.Sub(m.Started))
		eventDelay := stopEventDelay
		if f.Podman {
			eventDelay = podmanStopEventDelay
		}
		// After a first crash, wait only for a stop event that would show that the user stopped the
		// container.
		m.cause, m.notBefore = Crash, now.Add(max(eventDelay, backoff.Pause(m.crashes-1)))
	}
}

// Signalled records that someone else sent the container a termination signal at the given engine time.
func (f *Function) Signalled(id string, at time.Time) {
	if m := f.containers[id]; m != nil && !m.isStopping() {
		m.signaledAt = at
	}
}

// Killed records a signal whose number the engine (Podman) does not report. It counts as a termination signal
// if the container exits within its grace period.
func (f *Function) Killed(id string, at time.Time) {
	if m := f.containers[id]; m != nil {
		m.unknownSignalAt = at
	}
}

// CleanedUp records Podman's cleanup event. Podman sends one after each exit, and a second one for a
// requested stop. The second stands in for the stop event, which Podman sends only if the stop finishes
// before the first cleanup begins.
func (f *Function) CleanedUp(now time.Time, id string, at time.Time) {
	m := f.containers[id]
	switch {
	case m == nil:
	case m.cleanedUp:
		f.Stopped(now, id, at)
	default:
		m.cleanedUp = true
	}
}

// Stopped records the engine's stop event. It follows the exit, and is the only event if the container was
// between two restarts. The agent's own stops also cause it, and are ignored.
func (f *Function) Stopped(now time.Time, id string, at time.Time) {
	m := f.containers[id]
	if m == nil || m.isStopping() || m.cause == Agent || at.Before(m.Started) {
		return
	}
	m.signaledAt = at
	if m.cause == Crash || m.cause == Completed || m.cause == PresumedCompleted { // the earlier classification was wrong
		f.markStoppedByUser(now, m)
	}
}

// markStoppedByUser keeps a container stopped that the user has stopped. If it was the last wanted original,
// the clones are stopped too, because Compose does not show them to the user.
func (f *Function) markStoppedByUser(now time.Time, m *trackedContainer) {
	m.wanted, m.cause, m.notBefore = false, User, now.Add(userStopHold)
	if m.Clone || slices.ContainsFunc(f.originals(), func(o *trackedContainer) bool { return o.wanted }) {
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
	if m := f.containers[id]; m != nil {
		m.diedAt, m.cleanedUp = at, false
	}
}

// Interrupted records that the connection to the engine was lost. An engine that shuts down first stops every
// container, which looks like a user's stop, so containers stopped after since become wanted again.
func (f *Function) Interrupted(since time.Time) {
	for _, m := range f.containers {
		if !m.wanted && m.cause == User && m.signaledAt.After(since) {
			m.wanted, m.cause = true, Crash
		}
	}
}

// Resumed records that the engine is reachable again, so that failed actions are retried immediately.
func (f *Function) Resumed() {
	for _, m := range f.containers {
		m.failures, m.failure, m.notBefore = 0, "", time.Time{}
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
	for _, m := range f.containers {
		m.forceStop = !m.wanted
	}
}

// AdjustAfterUserStart corrects the replica count after an original has been observed. before is the desired
// count before that observation. If the user has started a sleeping function, it gets atStart replicas, as
// after a wake. If it already has that many, an additional original replaces a clone on its first start.
func (f *Function) AdjustAfterUserStart(now time.Time, before, atStart int, firstStart bool) {
	wanted, clones := f.Wanted(), len(f.pendingClones)+len(f.sortedContainers(func(m *trackedContainer) bool { return m.wanted && m.Clone }))
	switch {
	case wanted <= before:
	case before == 0 && wanted < atStart:
		f.Scale(now, atStart, nil)
	case firstStart && wanted > atStart && clones > 0:
		f.Scale(now, wanted-1, nil)
	}
}

func (f *Function) removeReplica(victims []string) {
	if len(f.pendingClones) > 0 {
		delete(f.pendingClones, slices.Max(slices.Collect(maps.Keys(f.pendingClones))))
		return
	}
	wanted := f.sortedContainers(func(m *trackedContainer) bool { return m.wanted })
	victim := wanted[len(wanted)-1]
	for _, m := range wanted {
		if slices.Contains(victims, m.Name) {
			victim = m
			break
		}
	}
	victim.wanted, victim.cause, victim.crashes = false, Agent, 0
}

func (f *Function) addReplica(now time.Time) bool {
	for _, m := range f.originals() {
		if m.wanted || m.cause == Completed || f.successorOf(m) != nil {
			continue
		}
		if now.Before(m.replacingUntil) {
			return false // Compose is about to provide a successor or restore this one
		}
		m.wanted, m.forceStop, m.wantedAt, m.killSent = true, false, now, false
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
		for _, m := range f.containers {
			taken = taken || m.Number == n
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
	for _, m := range f.sortedContainers(func(m *trackedContainer) bool { return m.wanted || m.isUp() }) {
		r := Replica{ID: m.ID, Name: m.Name, PauseCount: m.pauses}
		switch {
		case m.isUp() && m.wanted && m.Status == Running && !m.signaledAt.After(m.Started) && !m.isStopping():
			r.Phase = Up
		case m.isUp() && (!m.wanted || m.Status == Running):
			r.Phase = Leaving
		default:
			r.Phase, r.Detail = Waiting, m.waitingReason()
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

func (m *trackedContainer) waitingReason() string {
	switch {
	case m.failure != "":
		return m.failure
	case m.Status == Restarting, m.cause == Crash:
		return fmt.Sprintf("it ended with exit code %d and is started again; crash %d; docker logs %s says why", m.ExitCode, max(m.crashes, 1), m.Name)
	}
	return ""
}
