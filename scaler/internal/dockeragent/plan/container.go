// Package plan decides how to start, stop and clone the containers of one function.
//
// Docker has no desired replica count, so this package tracks for each container whether it is wanted, that
// is, whether it should run. From the engine's events it infers who stopped or started a container: the
// Docker agent, the container itself, or anyone else. The last is called the user, whose actions take
// precedence.
//
// Originals are the containers that the user created, and clones are the copies that the agent creates for
// additional replicas. The package is pure: it does no I/O, and callers pass in the time.
package plan

import "time"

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
	// Clone means that the agent created the container. All others are originals, which the agent starts and
	// stops but never creates or removes.
	Clone bool
	// Number orders a function's containers. Compose assigns it for originals, and the agent for clones.
	Number int
	// Hash identifies the settings that a clone was created from.
	Hash   string
	Status Status
	// Started and Ended are the engine's times of the last start and exit, or zero if there was none.
	Started, Ended time.Time
	ExitCode       int
	// Restarts means that the restart policy restarts the container regardless of its exit code.
	Restarts bool
	// Replacing means that this is the old or new container of a service that Compose is recreating. Compose
	// starts and removes it.
	Replacing bool
	// WasReady means that the container has been ready since its last start, so it is a server rather than a
	// task that runs to completion.
	WasReady bool
	// Grace is how long a stop waits before the engine kills the container. If it is 0, the agent never kills
	// it: either the engine does so immediately, or killing is not allowed.
	Grace time.Duration
}

// isUp reports whether the container is running or about to be restarted by the engine.
func (c *Container) isUp() bool      { return c.Status == Running || c.Status == Restarting }
func (c *Container) hasExited() bool { return c.Status == Exited }

// Cause identifies who or what last stopped a container.
type Cause int

// Values of Cause.
const (
	Unknown           Cause = iota
	Agent                   // the Docker agent, on behalf of a scaler
	User                    // someone else stopped, killed or paused it
	Completed               // it exited with code 0, and its restart policy leaves it stopped
	PresumedCompleted       // like Completed, but the exit was not observed; a call may restart it
	Crash
	Server // unknown, but it has been ready before, so it does not run to completion
)

// Kind is the type of an Action.
type Kind int

// Kinds of actions. Remove and Clone are for clones only.
const (
	Start Kind = iota
	Stop
	Kill
	Pause
	Unpause
	Remove
	Clone
)

func (k Kind) String() string {
	return [...]string{"start", "stop", "kill", "pause", "unpause", "remove", "clone"}[k]
}

// Action is one request to the engine. Its outcome must be passed to Function.Done.
type Action struct {
	Kind Kind
	ID   string // of the container; empty for Clone
	// Number is the number of the clone to create.
	Number int
}
