// Package orchestrator says what the scaler needs of whatever runs the functions: bin/local, the Docker engine or
// Kubernetes. The interface belongs to the scaler; the drivers below this folder implement it, and all of them pass
// the suite of orchestratortest.
package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Orchestrator runs functions. Its methods may be called from many goroutines.
type Orchestrator interface {
	// Watch tells sink the whole state and then every change, until ctx ends; it reconnects by itself and returns only
	// the reason of ctx's end, or an error that no later try could mend.
	Watch(ctx context.Context, sink Sink) error
	// Scale asks for a number of replicas. Errors: *Conflict, ErrStaleEpoch, ErrNotFound, ErrUnreachable.
	Scale(ctx context.Context, request Request) (Scaled, error)
	// Wake raises a function from 0 to replicasAtStart and does nothing to one that has replicas already, which is a
	// success. It needs no epoch: raising is monotone. A non-empty ifRevision that is not the current one answers
	// *Conflict, unless the function has replicas by now.
	Wake(ctx context.Context, function string, ifRevision Revision, replicasAtStart int) (Scaled, error)
}

// Maintainer is an Orchestrator with background work that only the leading scaler may do.
type Maintainer interface {
	// Maintain does that work until ctx ends. It starts no workload for which isHeld returns true.
	Maintain(ctx context.Context, isHeld func(name, namespace string) bool)
}

// Diagnoser is an Orchestrator that may know why something that was meant to be a function is none.
type Diagnoser interface {
	// WhyNoFunction returns the reason for people, or "" if none is known.
	WhyNoFunction(name string) string
}

// Sink receives what Watch sees, from one goroutine at a time. None of its methods may block.
type Sink interface {
	// Reset states everything there is: what is not listed does not exist.
	Reset(workloads []Workload, components []Component)
	// Workload states the whole new state of one workload.
	Workload(Workload)
	// Deleted says that a workload is gone.
	Deleted(key string)
	// Component states one of our own processes.
	Component(Component)
	// Lost says that the view is of the past from now on, until the next Reset.
	Lost(err error)
}

// Revision is the orchestrator's own version of a workload's scale; equal or not is all it says. Empty: whatever it is.
type Revision string

// Workload is one function as the orchestrator runs it. Values are never changed after they were given to a Sink.
type Workload struct {
	Key          string // unique among all workloads; the name where names are unique
	Name         string
	Namespace    string
	Kind         string // Deployment or StatefulSet, as /status-function shows it
	Annotations  map[string]string
	Created      time.Time // when its object was made; zero: not known
	Wanted       int       // replicas last asked for
	Revision     Revision
	TemplateHash string // changes with the pod template; empty: the driver does not tell
	Fixed        bool   // never scaled: something else owns its replicas
	FixedBy      string // what does, in words; empty: its debugUrl
	// Autoscaler changes its replicas between AutoscalerMin and more, and stands aside at 0; empty: nothing does. It is scaled to 0
	// and from 0 only.
	Autoscaler    string
	AutoscalerMin int
	// NoScaleDown says why its replicas must never be lowered; the driver refuses such requests. Empty: they may be.
	NoScaleDown string
	// StoppedByUser: somebody stopped it past SlimFaas. It stays down until a call, a wake or its user starts it.
	StoppedByUser bool
	// Finished: it ended by itself and is to rest. It counts as ready for what depends on it, and is never started.
	Finished bool
	// StartsWithin is how long its replicas may take to become ready before it counts as one that does not start. 0: nothing is said.
	StartsWithin time.Duration
	// Problems are why the orchestrator cannot run it as a function, each with what to write instead: it is left alone.
	Problems []string
	// Refusal is why no replica of it can be made, with what ends that, for people; empty: nothing is known to refuse one.
	Refusal string
	// Notes is what the orchestrator could not find out about it, or finds odd, one sentence each, for people.
	Notes []string

	Replicas []Replica
}

// Phase of a replica.
type Phase int

// Phases. The zero value is never routed to.
const (
	Gone     Phase = iota // terminating or failed for good
	Pending               // no address yet, or waiting to be started again
	Starting              // has an address, has not been ready in this life
	NotReady              // was ready, is not now
	Ready
)

// Replica is one process, container or pod of a workload.
type Replica struct {
	Name     string
	Instance string // differs between two lives of one name
	Host     string // address without port; empty: none yet, or it has ended
	// SharedAddress: others have the same address (a pod on its node's network), so it does not tell who calls.
	SharedAddress bool
	Ports         []uint32
	// PortReason is what named the first of Ports, for people; empty: there was nothing to choose.
	PortReason string
	Phase      Phase
	Detail     string // why it is not ready, for people
	// Health is what an edge may ask to find out early that it is ready. Nil: readiness is decided by something that an edge cannot repeat
	// (exec, gRPC, a readiness gate), so that the orchestrator's word is awaited.
	Health *function.Health
	// Startup is asked before Health, until it has succeeded once. Nil: nothing is.
	Startup  *function.Health
	WasReady bool
	// Unplaced: there is no room for it (quota, scheduling). Asking for more would not help.
	Unplaced bool
	// Worker is set for a replica that has dialled in. No orchestrator runs such a replica, and it has no address.
	Worker *Worker
}

// Worker names the edge that holds the connection of a worker.
type Worker struct {
	Edge    string // host:port at which other edges reach that edge
	Session uint64
}

// Component is one of our own processes as the orchestrator sees it: edge-0, queue-1, scaler-0.
type Component struct {
	Name  string
	Alive bool
}

// Request asks for a number of replicas.
type Request struct {
	Function string
	Replicas int
	// Victims are the replicas to stop first when shrinking; a driver that cannot choose ignores them.
	Victims []string
	// End says that replicas that go are to end, also where the orchestrator would pause them.
	End bool
	// Reason says why the replicas change, for people.
	Reason string
	// Epoch of the asking leader: lower than one seen before is refused.
	Epoch uint64
	// IfRevision is the state the decision was made from.
	IfRevision Revision
}

// Scaled is the state after a request.
type Scaled struct {
	Wanted   int
	Revision Revision
}

// Conflict says that the workload is not what the request expected, and what it is.
type Conflict struct {
	Function string
	Current  Scaled
}

func (c *Conflict) Error() string {
	return fmt.Sprintf("%s was changed by another: it has %d replicas at revision %s", c.Function, c.Current.Wanted, c.Current.Revision)
}

// What callers branch on.
var (
	// ErrStaleEpoch: another leader with a higher epoch has spoken; stop leading.
	ErrStaleEpoch = errors.New("a newer leader has spoken to the orchestrator")
	// ErrNotFound: there is no such workload.
	ErrNotFound = errors.New("the orchestrator has no such workload")
	// ErrUnreachable: no answer. Whether the request was carried out is not known.
	ErrUnreachable = errors.New("the orchestrator did not answer")
	// ErrRefused: it answered and will not do it; the text says why.
	ErrRefused = errors.New("the orchestrator refused")
)
