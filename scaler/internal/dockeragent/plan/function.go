package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// delayAfterUserStop delays the next action on a container that the user has just stopped. Compose stops a
	// container just before removing it, and fails if it is gone or running again.
	delayAfterUserStop = time.Second
	// maxStopEventDelay is how long after a container's die event the engine may send the stop event, which
	// shows that the exit was requested.
	maxStopEventDelay = 250 * time.Millisecond
	// maxPodmanStopEventDelay is the same for Podman, which is slower because separate helper processes
	// report the exit and the stop.
	maxPodmanStopEventDelay = 2 * time.Second
	// maxKillDelay is how long after the end of its grace period a killed container may take to exit.
	maxKillDelay = 2 * time.Second
	// RecreateTimeout is how long Compose may take to recreate a container. One that keeps its temporary name
	// for longer was left by a failed Compose command, and may be started.
	RecreateTimeout = time.Minute
	// maxRenameDelay is how long after stopping a container a tool may rename it to make room for a replacement.
	maxRenameDelay = 10 * time.Second
)

// Function tracks the containers of one function: its originals, which the user created, and its clones,
// which the Docker agent copies from them for extra replicas. A container is "wanted" if it should be
// running. The zero value is ready to use.
type Function struct {
	// PausesToSleep means that the function sleeps paused rather than stopped.
	PausesToSleep bool
	// SettingsHash identifies the current settings. Clones with another hash are replaced.
	SettingsHash string
	// UnclonableReason is why the function cannot have clones, or empty if it can.
	UnclonableReason string
	// IdleTimeout is the minimum time for which the function runs before a scaler puts it to sleep. A
	// container that exited sooner while the agent was down is presumed to have completed.
	IdleTimeout time.Duration
	// HasPort means that the function can be called. IsOneShot means that a service waits for it to complete.
	HasPort, IsOneShot bool
	// EngineIsPodman means that the engine is Podman, which reports stops later.
	EngineIsPodman bool

	containers    map[string]*trackedContainer
	pendingClones map[int]*pendingClone // clones that are wanted but not yet created, by number
	// creations counts the CreateClone actions in progress, by number. A clone exists before it has all its networks.
	creations     map[int]int
	isScaleCapped bool // the last Scale asked for more replicas than are possible

	operatorWakeAt time.Time // see EndUserStops
}

// trackedContainer is a container's observed state together with its desired state and history.
type trackedContainer struct {
	Container
	shouldRun         bool      // the container is wanted
	forceStop         bool      // stop it even if the function normally pauses to sleep
	isServer          bool      // it has been ready at some time, even before a restart
	awaitComposeUntil time.Time // until then, Compose may be recreating it, so it is not started
	stopCause         StopCause
	classifiedExitAt  time.Time // time of the last exit that classifyExit handled
	hold              Hold
	wokeBeforeRename  bool // the agent began this run just before another tool renamed the container

	isOldClone   bool // see oldclones.go
	mayOverlap   bool // see SetMayOverlap
	hasTakenOver bool // it has been made wanted as the successor of old clones

	// delayRemoval delays the removal of a clone that stops along with the user's containers. `docker-compose
	// down` may be about to remove the clone, and fails if it disappears first.
	delayRemoval bool

	actionInProgress bool
	action           ActionKind // the action in progress, or the last one
	actionStartedAt  time.Time

	keptStoppedSince time.Time // when the user stopped it; zero if the agent may start it
	wasStoppedLast   bool      // no other original was wanted at that time, and none has been started since
	foundRunningAt   time.Time // when a listing first showed it, if it was running by then

	signaledAt      time.Time // engine time of the last termination signal that the agent did not send
	stopSignalAt    time.Time // the same, without SIGKILL
	diedAt          time.Time // engine time of the last die event
	unknownSignalAt time.Time // engine time of the last signal whose number Podman did not report
	sawCleanupEvent bool      // Podman has cleaned up after the last exit

	pauseCount   int
	killedStops  int // consecutive stops by the agent that ended with a kill
	crashCount   int
	failedStarts int       // crashes since it was made wanted or last served for a while
	failureCount int       // consecutive failed actions
	lastError    string    // error text of the last failed action
	nextActionAt time.Time // no action is sent before this time
}

// isStopping reports whether the agent is stopping or removing the container. It must then receive no calls,
// even if it is wanted again.
func (ctr *trackedContainer) isStopping() bool {
	return ctr.actionInProgress && (ctr.action == Stop || ctr.action == Remove)
}

// mustStopFrozen reports whether the container is still paused although ForceStop applies to it.
func (ctr *trackedContainer) mustStopFrozen() bool { return ctr.Status == Paused && ctr.forceStop }

// pendingClone is a clone that has yet to be created. Its fields mean the same as in trackedContainer.
type pendingClone struct {
	actionInProgress bool
	failureCount     int
	lastError        string
	nextActionAt     time.Time
}

// DesiredReplicas returns the desired number of replicas. Old clones do not count, but a function that has some is not
// asleep.
func (f *Function) DesiredReplicas() int {
	return max(f.wantedReplicas(), btoi(f.hasOldClone()))
}

func (f *Function) wantedReplicas() int {
	n := len(f.pendingClones)
	for _, ctr := range f.containers {
		if ctr.shouldRun {
			n++
		}
	}
	return n
}

// IsEmpty reports whether no container is left.
func (f *Function) IsEmpty() bool { return len(f.containers) == 0 }

// IsOrphaned reports whether all originals are gone. The function then no longer exists, and its clones must be
// removed.
func (f *Function) IsOrphaned() bool { return len(f.originals()) == 0 }

// StoppedByUser reports whether the user stopped one of the originals and has not started it since.
func (f *Function) StoppedByUser() bool {
	return slices.ContainsFunc(f.originals(), func(ctr *trackedContainer) bool {
		return ctr.isKeptStopped() || (!ctr.shouldRun && ctr.stopCause == CauseStoppedByUser)
	})
}

// HasFinished reports whether the function ran to completion, that is, all its originals exited with code 0.
func (f *Function) HasFinished() bool {
	originals := f.originals()
	return f.DesiredReplicas() == 0 && len(originals) > 0 &&
		!slices.ContainsFunc(originals, func(ctr *trackedContainer) bool {
			return !f.hasCompleted(ctr) && ctr.stopCause != CausePresumedCompleted
		})
}

// hasCompleted reports whether a container is known to have exited by itself with code 0. That of a one-shot service
// has, unless it was seen being stopped.
func (f *Function) hasCompleted(ctr *trackedContainer) bool {
	wasStopped := ctr.stopCause == CauseStoppedByAgent || ctr.stopCause == CauseStoppedByUser
	return ctr.stopCause == CauseCompleted || (f.IsOneShot && ctr.hasExited() && ctr.ExitCode == 0 && !wasStopped)
}

// StartsWhenCalled reports whether the function has finished, but may be a server.
func (f *Function) StartsWhenCalled() bool { return f.HasPort && !f.IsOneShot && f.HasFinished() }

// StopCausesToSave returns the state that cannot be recovered from the engine, by container ID: which
// originals completed or were stopped by the user, and which others are long-running servers. It omits user
// stops after userStopCutoff, which is in engine time.
func (f *Function) StopCausesToSave(userStopCutoff time.Time) map[string]StopCause {
	causes := map[string]StopCause{}
	for id, ctr := range f.containers {
		switch {
		case ctr.IsClone:
		case !ctr.shouldRun &&
			(ctr.stopCause == CauseCompleted || (ctr.stopCause == CauseStoppedByUser && ctr.signaledAt.Before(userStopCutoff))):
			causes[id] = ctr.stopCause
		case ctr.isServer:
			causes[id] = CauseUnexplainedServerStop
		}
	}
	return causes
}

// originals returns the user's containers in order, except those that are being removed.
func (f *Function) originals() []*trackedContainer {
	return f.sortedContainers((*trackedContainer).isOriginal)
}

// primary returns the original that clones copy, or nil.
func (f *Function) primary() *trackedContainer {
	return Primary(maps.Values(f.containers), func(ctr *trackedContainer) *Container { return &ctr.Container })
}

// successorOf returns the container that takes ctr's place. While Compose is recreating ctr, that is the one with the
// same number that does not have a temporary name. After another tool has stopped and renamed ctr, it is a newer one
// with its former name. If it returns nil, ctr still counts as a replica.
func (f *Function) successorOf(ctr *trackedContainer) *trackedContainer {
	wasSetAside := ctr.FormerName != "" && (!ctr.isUp() || ctr.wokeBeforeRename)
	if ctr.IsClone || (!ctr.IsBeingRecreated && !wasSetAside) {
		return nil
	}
	for _, other := range f.originals() {
		hasItsNumber := !other.IsBeingRecreated && other.ReplicaNumber == ctr.ReplicaNumber
		hasItsName := other.Name == ctr.FormerName && other.CreatedAt.After(ctr.CreatedAt)
		if (ctr.IsBeingRecreated && hasItsNumber) || (wasSetAside && hasItsName) {
			return other
		}
	}
	return nil
}

// sortedContainers returns the containers for which keep returns true: originals before clones, those being
// replaced last within each group, and otherwise by number and name.
func (f *Function) sortedContainers(keep func(*trackedContainer) bool) []*trackedContainer {
	var matching []*trackedContainer
	for _, ctr := range f.containers {
		if keep(ctr) {
			matching = append(matching, ctr)
		}
	}
	slices.SortFunc(matching, func(a, b *trackedContainer) int {
		if a.IsClone != b.IsClone {
			return cmp.Compare(btoi(a.IsClone), btoi(b.IsClone))
		}
		return cmp.Or(cmp.Compare(btoi(a.IsBeingRecreated), btoi(b.IsBeingRecreated)),
			cmp.Compare(a.ReplicaNumber, b.ReplicaNumber),
			cmp.Compare(a.Name, b.Name))
	})
	return matching
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Observe records a container's current state. savedCause comes from the agent's state file, and is used only
// if the container is new. fullSync means that the state comes from a listing of all containers rather than
// from an event, so no event will follow to explain it.
func (f *Function) Observe(now time.Time, c Container, savedCause StopCause, fullSync bool) {
	ctr := f.containers[c.ID]
	if ctr == nil {
		f.addContainer(now, c, savedCause, fullSync)
		return
	}
	old := ctr.Container
	ctr.isServer = ctr.isServer || c.WasReady
	if c.FormerName != old.FormerName {
		ctr.wokeBeforeRename = ctr.action == Start && now.Sub(ctr.actionStartedAt) < maxRenameDelay
	}
	ctr.wokeBeforeRename = ctr.wokeBeforeRename && (c.isUp() || ctr.actionInProgress)
	isNewExit := c.hasExited() && !c.ExitedAt.Equal(ctr.classifiedExitAt)
	// The user started it, and it exited before it was observed running.
	missedStart := isNewExit && !ctr.shouldRun && !ctr.actionInProgress && !fullSync && !c.StartedAt.Equal(old.StartedAt)
	if isNewExit && (ctr.shouldRun || missedStart) && !ctr.actionInProgress && !fullSync &&
		!ctr.diedAt.After(c.StartedAt) {
		return // its events will show who stopped it, and trigger another Observe
	}
	ctr.Container = c
	hasStarted := !c.StartedAt.Equal(old.StartedAt) || (c.isUp() && !old.isUp())
	if hasStarted && !(ctr.actionInProgress && ctr.action == Start) {
		f.release(ctr)
	}
	if c.Status == Running && c.WasReady && now.Sub(c.StartedAt) > crashloop.ResetAfter {
		ctr.failedStarts = 0
	}
	if c.IsBeingRecreated && !old.IsBeingRecreated {
		ctr.awaitComposeUntil = now.Add(RecreateTimeout)
	} else if !c.IsBeingRecreated {
		ctr.awaitComposeUntil = time.Time{}
	}
	if c.Status == Restarting && !c.ExitedAt.Equal(old.ExitedAt) { // the engine restarts it, so it never counts as exited
		ctr.failedStarts++
		ctr.crashCount = crashloop.NextCrashCount(ctr.crashCount, c.ExitedAt.Sub(c.StartedAt))
		if old.WasReady || c.WasReady { // it does start, and may exit on purpose
			ctr.crashCount = 1
		}
	}
	switch {
	case isNewExit:
		ctr.classifiedExitAt = c.ExitedAt
		ctr.shouldRun = ctr.shouldRun || missedStart
		f.classifyExit(now, ctr, fullSync && !ctr.diedAt.After(c.StartedAt))
	case c.Status == Paused && old.Status != Paused:
		ctr.pauseCount++
		if ctr.shouldRun && !(ctr.actionInProgress && ctr.action == Pause) {
			ctr.shouldRun = false
			ctr.stopCause = CauseStoppedByUser
			f.keepStopped(ctr, now)
		}
	case c.isUp() && (!old.isUp() || !c.StartedAt.Equal(old.StartedAt)):
		if !ctr.shouldRun && !ctr.actionInProgress {
			// The user started it.
			ctr.shouldRun = true
			ctr.nextActionAt = time.Time{}
			ctr.forceStop = false
			ctr.failedStarts = 0
		}
		ctr.stopCause = CauseUnknown
		ctr.failureCount = 0
		ctr.lastError = ""
	}
	if c.StartError != "" && c.StartError != old.StartError && ctr.isKeptStopped() { // as after a failed `docker restart`
		f.release(ctr)
	}
}

// IsAsleep reports whether a container is stopped or paused as intended, with its last exit already classified.
func (f *Function) IsAsleep(id string) bool {
	ctr := f.containers[id]
	return ctr != nil && !ctr.shouldRun && !ctr.actionInProgress &&
		(ctr.Status == Paused || (ctr.hasExited() && ctr.ExitedAt.Equal(ctr.classifiedExitAt)))
}

// addContainer starts tracking a container. It is wanted if it is running.
func (f *Function) addContainer(now time.Time, c Container, savedCause StopCause, fullSync bool) {
	ctr := &trackedContainer{
		Container:        c,
		shouldRun:        c.isUp(),
		stopCause:        savedCause,
		classifiedExitAt: c.ExitedAt,
		isServer:         c.WasReady || savedCause == CauseUnexplainedServerStop,
	}
	if f.containers == nil {
		f.containers = map[string]*trackedContainer{}
		f.pendingClones = map[int]*pendingClone{}
		f.creations = map[int]int{}
	}
	f.containers[c.ID] = ctr
	if c.isUp() {
		f.release(ctr)
	}
	if c.isUp() && fullSync {
		ctr.foundRunningAt = now
	}
	if c.IsBeingRecreated {
		ctr.awaitComposeUntil = now.Add(RecreateTimeout)
	}
	switch {
	case c.IsClone && f.pendingClones[c.ReplicaNumber] != nil:
		delete(f.pendingClones, c.ReplicaNumber)
		ctr.shouldRun = true
	case ctr.shouldRun:
		ctr.stopCause = CauseUnknown
	case c.hasExited() && savedCause == CauseUnknown && c.ExitCode == 0 && !c.AlwaysRestarts &&
		c.ExitedAt.Sub(c.StartedAt) < f.IdleTimeout:
		ctr.stopCause = CausePresumedCompleted
	}
}

// RemoveContainer removes a container that no longer exists.
func (f *Function) RemoveContainer(id string) { delete(f.containers, id) }

// Scale sets the desired number of replicas. Scaling down removes the containers named in victims first, then
// clones, then originals in reverse order. Scaling up starts originals before it creates clones.
func (f *Function) Scale(now time.Time, replicas int, victims []string) {
	f.isScaleCapped = false
	f.stopOldClones(replicas, victims)
	for surplus := f.wantedReplicas() - replicas; surplus > 0; surplus-- {
		f.removeReplica(victims)
	}
	for missing := replicas - f.wantedReplicas(); missing > 0; missing-- {
		if !f.addReplica(now) {
			f.isScaleCapped = true
			return
		}
	}
}

// ForceStop makes the containers that are not wanted stop, even if the function normally pauses to sleep.
// It spares those that a stop would delete.
func (f *Function) ForceStop() {
	for _, ctr := range f.containers {
		ctr.forceStop = !ctr.shouldRun && !ctr.AutoRemove
	}
}

// HasFrozenReplica reports whether a container sleeps paused, and ForceStop would stop it.
func (f *Function) HasFrozenReplica() bool {
	for _, ctr := range f.containers {
		if ctr.Status == Paused && !ctr.shouldRun && !ctr.forceStop && !ctr.AutoRemove {
			return true
		}
	}
	return false
}

// AdjustAfterUserStart corrects the replica count after Observe has been called for an original.
// previousReplicas is the desired count before that call. If the user has started a sleeping function, it is
// scaled to replicasAtStart, as after a wake. If the user has added an original (isAdded) to a function
// that already had that many replicas, one clone is removed in exchange.
func (f *Function) AdjustAfterUserStart(now time.Time, previousReplicas, replicasAtStart int, isAdded bool) {
	wanted, cloneCount := f.DesiredReplicas(), len(f.pendingClones)+len(f.sortedContainers(func(
		ctr *trackedContainer,
	) bool {
		return ctr.shouldRun && ctr.IsClone
	}))
	switch {
	case wanted <= previousReplicas:
	case previousReplicas == 0 && wanted < replicasAtStart:
		f.Scale(now, replicasAtStart, nil)
	case isAdded && wanted > replicasAtStart && cloneCount > 0:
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
	wanted := f.sortedContainers(func(ctr *trackedContainer) bool { return ctr.shouldRun })
	victim := wanted[len(wanted)-1]
	for _, ctr := range wanted {
		if slices.Contains(victims, ctr.Name) {
			victim = ctr
			break
		}
	}
	victim.shouldRun = false
	victim.stopCause = CauseStoppedByAgent
	victim.crashCount = 0
}

// addReplica raises the desired count by one, preferring a stopped original to a new clone. It reports whether
// that was possible.
func (f *Function) addReplica(now time.Time) bool {
	if !f.originalsStoppedSince().IsZero() {
		return false
	}
	for _, ctr := range f.originals() {
		hasEnded := f.hasCompleted(ctr) && !f.StartsWhenCalled()
		if ctr.shouldRun || ctr.isKeptStopped() || hasEnded || f.successorOf(ctr) != nil {
			continue
		}
		if now.Before(ctr.awaitComposeUntil) && ctr.Status != Created {
			return false // Compose is about to provide a successor or restore this one
		}
		ctr.shouldRun = true
		ctr.forceStop = false
		ctr.failedStarts = 0
		return true
	}
	if f.UnclonableReason != "" || f.IsOrphaned() || f.HasFinished() {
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
			taken = taken || ctr.ReplicaNumber == n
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
	Held                 // wanted, but left to the tool that deploys it
	Up
	Stopping    // running, but being stopped
	Uncreatable // requested, but cannot be created
)

// Replica is the state of one replica, for publishing.
type Replica struct {
	ID   string // container ID; empty if the container does not exist yet
	Name string
	// PauseCount is how often the container was seen paused. Unpausing does not change the engine's start
	// time, so the count distinguishes the instances.
	PauseCount int
	Phase      Phase
	// KeepsFailing means that it has crashed, or the engine could not start it, more than once in a row, or that its
	// deployment has failed or stalled.
	KeepsFailing bool
	// IsOldClone means that it runs an earlier release, and does not count among the desired replicas.
	IsOldClone bool
	// Condition says why it is not running.
	function.Condition
}

// Replicas returns the replicas that are running, stopping or wanted, in order.
func (f *Function) Replicas() []Replica {
	var replicas []Replica
	isReplica := func(ctr *trackedContainer) bool { return ctr.shouldRun || ctr.isUp() || ctr.mustStopFrozen() }
	for _, ctr := range f.sortedContainers(isReplica) {
		r := Replica{ID: ctr.ID, Name: ctr.Name, PauseCount: ctr.pauseCount}
		r.KeepsFailing = ctr.failedStarts > 1 || ctr.failureCount > 1 || ctr.hold.HasFailed || ctr.hold.IsStalled
		r.IsOldClone = ctr.servesAsOldClone()
		switch {
		case (ctr.shouldRun || r.IsOldClone) && ctr.Status == Running && !ctr.signaledAt.After(ctr.StartedAt) &&
			!ctr.isStopping():
			r.Phase = Up
		case !ctr.shouldRun, ctr.Status == Running:
			r.Phase = Stopping
		case ctr.hold.Reason != "":
			r.Phase, r.Condition = ctr.hold.describe()
		default:
			r.Phase = Waiting
			r.Condition = ctr.waitingCondition()
		}
		replicas = append(replicas, r)
	}
	for _, n := range slices.Sorted(maps.Keys(f.pendingClones)) {
		replicas = append(replicas, Replica{
			Name:      f.CloneName(n),
			Phase:     Waiting,
			Condition: failedAction(f.pendingClones[n].lastError),
		})
	}
	if f.isScaleCapped && f.DesiredReplicas() > 0 {
		replicas = append(replicas, Replica{
			Name:      f.CloneName(f.nextFreeNumber()),
			Phase:     Uncreatable,
			Condition: function.Condition{Cause: function.CauseUnschedulable, Detail: f.UnclonableReason},
		})
	}
	return replicas
}

// CloneName returns the name for a clone: the first original's name followed by number.
func (f *Function) CloneName(number int) string {
	if originals := f.originals(); len(originals) > 0 {
		return fmt.Sprintf("%s-%d", originals[0].Name, number)
	}
	return fmt.Sprintf("clone-%d", number)
}
