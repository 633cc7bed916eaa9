// Package plan says what has to be done to the containers of one function, from what runs, what is wanted and what the user did.
//
// Docker keeps no wanted number of replicas. The package keeps it, one wish for each container, and reads from the engine's events
// who ended or started a container: this program, the container itself, or somebody else, who is then called the user and whose word
// counts. Pure: no I/O, and the time comes with each call.
package plan

import "time"

// Status of a container, in the engine's words.
type Status int

// Values of Status.
const (
	Created Status = iota // never started
	Running
	Paused
	Restarting // it ended, and the engine starts it again by the container's own restart policy
	Exited
	Removing // also "dead": the engine could not remove it
)

// Container is what the engine says of one container.
type Container struct {
	ID   string
	Name string
	// Clone: this program made it. Everything else is the user's own: started and stopped, never created or removed.
	Clone bool
	// Number orders the containers of a function: compose's for the user's own, ours for clones.
	Number int
	// Hash of the settings a clone was made from.
	Hash   string
	Status Status
	// Started and Ended are the engine's times of the last life. Zero: never.
	Started, Ended time.Time
	ExitCode       int
	// Restarts: the engine starts it again whatever its exit code is.
	Restarts bool
	// Replacing: compose is about to put another container in its place, or it in the place of another. Compose starts and removes it.
	Replacing bool
	// Served: it has been ready in this life, so it is a server and nothing that finishes.
	Served bool
	// Grace is how long a stop waits until the engine kills the container. 0: nobody needs to kill it, or nobody may.
	Grace time.Duration
}

func (c *Container) up() bool    { return c.Status == Running || c.Status == Restarting }
func (c *Container) ended() bool { return c.Status == Exited }

// Cause says who ended the last life of a container.
type Cause int

// Values of Cause.
const (
	Unknown  Cause = iota
	Us             // this program, on behalf of a scaler
	User           // somebody else stopped, killed or paused it
	Itself         // it ended with exit code 0, and its restart policy lets it rest: it has finished
	Presumed       // as Itself, but nobody watched: a call may start it again
	Crash
	Server // nobody knows, but it has answered once: nothing that finishes
)

// Kind of an Action.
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

// Action is one thing to ask of the engine. Each has to be answered by Function.Done.
type Action struct {
	Kind Kind
	ID   string // of the container; empty for Clone
	// Number of the clone to make.
	Number int
}
