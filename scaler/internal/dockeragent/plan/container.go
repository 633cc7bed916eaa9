// Package plan decides how to start, stop and clone the containers of one function.
//
// Docker has no desired replica count, so this package tracks for each container whether it is wanted, that
// is, whether it should run. From the engine's events it infers who stopped or started a container: the
// Docker agent, the container itself, or anyone else. The last is called the user, whose actions take
// precedence: a container that the user stops is kept stopped.
//
// Originals are the containers that the user created, and clones are the copies that the agent creates for
// additional replicas. The package is pure: it does no I/O, and callers pass in the time.
package plan

import (
	"iter"
	"time"
)

// Status is a container's state as the engine reports it.
type Status int

// Values of Status.
const (
	Created Status = iota // never started
	Running
	Paused
	Restarting // exited, and being restarted by its restart policy
	Exited
	Removing // also "dead": the engine could not remove it
)

// Container is the observed state of one container.
type Container struct {
	ID   string
	Name string
	// FormerName is the name that it had before a tool other than Compose renamed it, if any.
	FormerName string
	CreatedAt  time.Time
	// IsClone means that the agent created the container. All others are originals, which the agent starts
	// and stops but never removes.
	IsClone bool
	// ReplicaNumber orders a function's containers. Compose assigns it for originals, and the agent for clones.
	ReplicaNumber int
	// SettingsHash identifies the settings that a clone was created from.
	SettingsHash string
	// SourceID is the original that a clone was copied from, if that is known.
	SourceID string
	Status   Status
	// StartedAt and ExitedAt are the engine's times of the last start and exit, or zero if there was none.
	StartedAt, ExitedAt time.Time
	ExitCode            int
	OOMKilled           bool // the kernel killed one of its processes for lack of memory
	// StartError is the engine's error for a start that has failed.
	StartError string
	// WasStopRequested means that the engine attributes the last exit to a request, which may be the agent's own. Only
	// newer versions of Podman report this.
	WasStopRequested bool
	// AlwaysRestarts means that the restart policy restarts the container regardless of its exit code.
	AlwaysRestarts bool
	// AutoRemove means that the engine deletes the container and its anonymous volumes when it stops.
	AutoRemove bool
	// IsBeingRecreated means that this is the old or new container of a service that Compose is recreating.
	// Compose itself starts or removes such a container.
	IsBeingRecreated bool
	// WasReady means that the container has been ready since its last start, so it is a server rather than a
	// task that runs to completion.
	WasReady bool
	// StopTimeout is how long the engine waits after the stop signal before it kills the container.
	// It is 0 for Docker's stop timeouts 0 (kill at once) and -1 (never kill).
	StopTimeout time.Duration
}

// Primary returns the container whose labels configure a function, and which its clones copy. It returns nil if none of
// the user's containers is left.
func Primary[T any](containers iter.Seq[*T], stateOf func(*T) *Container) *T {
	var primary *T
	for candidate := range containers {
		state := stateOf(candidate)
		if state.isOriginal() && (primary == nil || state.isBetterPrimary(stateOf(primary))) {
			primary = candidate
		}
	}
	return primary
}

// isOriginal reports whether c is one of the user's containers, and is not being removed.
func (c *Container) isOriginal() bool { return !c.IsClone && c.Status != Removing }

func (c *Container) isBetterPrimary(other *Container) bool {
	if c.IsBeingRecreated != other.IsBeingRecreated {
		return !c.IsBeingRecreated
	}
	if c.ReplicaNumber != other.ReplicaNumber {
		return c.ReplicaNumber < other.ReplicaNumber
	}
	return c.CreatedAt.After(other.CreatedAt)
}

// isUp reports whether the container is running or about to be restarted by the engine.
func (c *Container) isUp() bool      { return c.Status == Running || c.Status == Restarting }
func (c *Container) hasExited() bool { return c.Status == Exited }

// StopCause identifies who or what last stopped a container.
type StopCause int

// Values of StopCause.
const (
	CauseUnknown           StopCause = iota
	CauseStoppedByAgent              // the Docker agent, on behalf of a scaler
	CauseStoppedByUser               // someone else stopped, killed or paused it
	CauseCompleted                   // it exited with code 0, and its restart policy leaves it stopped
	CausePresumedCompleted           // like CauseCompleted, but the exit was not observed; a call may restart it
	CauseCrash
	CauseUnexplainedServerStop // unknown, but it was once ready, so it is not a completed task
)

// ActionKind is the type of an Action.
type ActionKind int

// Kinds of actions. Remove is used only for clones.
const (
	Start ActionKind = iota
	Stop
	Pause
	Unpause
	Remove
	CreateClone
)

func (k ActionKind) String() string {
	return [...]string{"start", "stop", "pause", "unpause", "remove", "clone"}[k]
}

// Action is one request to the engine. Its outcome must be passed to Function.RecordActionResult.
type Action struct {
	Kind ActionKind
	ID   string // of the container; empty for CreateClone
	// Number is the number of the clone to create.
	Number int
}
