// Package orchestrator defines what the scaler needs from the system that runs functions: the local supervisor, the
// Docker engine or Kubernetes. The drivers in the subdirectories implement the interfaces, and all of them pass the
// conformance suite in orchestratortest.
//
// A workload is the orchestrator's object behind one function, such as a Deployment. A replica is one
// process, container or pod of a workload. A component is one of SlimFaas's own processes. An epoch is the
// fencing token of a leading scaler; it grows with each change of leader.
package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Orchestrator runs functions. Its methods are safe for concurrent use.
type Orchestrator interface {
	// Watch sends sink a full snapshot and then every change, until ctx is done. It reconnects by itself, and
	// returns only ctx's error or an error that no retry could fix.
	Watch(ctx context.Context, sink Sink) error
	// Scale sets a function's replica count. It fails with *ConflictError, ErrStaleEpoch, ErrNotFound,
	// ErrUnreachable or ErrReplicaStopping.
	Scale(ctx context.Context, request ScaleRequest) (ScaleResult, error)
	// Wake scales a function from 0 to replicasAtStart. If the function already has replicas, Wake succeeds
	// and changes nothing. It needs no epoch, because it never lowers the count. If the function is at 0 and
	// ifRevision is neither empty nor current, Wake fails with *ConflictError.
	//
	// Replicas that share files must not overlap across a sleep. A driver either delays the new replica by itself, or
	// sets Workload.WaitsForOldReplicas and fails with ErrReplicaStopping.
	Wake(ctx context.Context, function string, ifRevision Revision, replicasAtStart int) (ScaleResult, error)
}

// Maintainer is an Orchestrator with background work that only the leading scaler may do.
type Maintainer interface {
	// Maintain does that work until ctx ends. It starts no workload for which mustStayAtZero returns true.
	Maintain(ctx context.Context, mustStayAtZero func(name, namespace string) bool)
}

// Diagnoser is an Orchestrator that can explain why a workload was not recognized as a function.
type Diagnoser interface {
	// ExplainMissingFunction returns a human-readable reason, or "" if none is known.
	ExplainMissingFunction(name string) string
}

// UserStopKeeper is an Orchestrator that sets Workload.KeptStoppedUnixMs.
type UserStopKeeper interface {
	// EndUserStop lets Wake and Scale start a function that its user stopped before an operator woke it at wokenAt.
	EndUserStop(ctx context.Context, function string, wokenAt time.Time) error
}

// VacantHostSink is a Sink that wants to know the entries of SlimFaas/Host that wait for the return of their owner.
type VacantHostSink interface {
	// SetVacantHosts replaces the list.
	SetVacantHosts(hosts []string)
}

// Sink receives what Watch sees, from one goroutine at a time. None of its methods may block.
type Sink interface {
	// Reset replaces the sink's state with a full snapshot. Anything that is not listed does not exist.
	Reset(workloads []Workload, components []Component)
	// WorkloadChanged delivers the complete new state of one workload.
	WorkloadChanged(Workload)
	// WorkloadDeleted reports that the workload with the given Key was deleted.
	WorkloadDeleted(key string)
	// ComponentChanged delivers the new state of one of SlimFaas's own processes.
	ComponentChanged(Component)
	// WatchLost reports that the watch broke. The sink's state is stale until the next Reset.
	WatchLost(err error)
}

// Revision is an opaque version of a workload's scale, and can only be compared for equality. As a
// precondition, the empty Revision matches any version.
type Revision string

// AnnotationFrozen is how the Docker agent reports Workload.HasFrozenReplica.
const AnnotationFrozen = "slimfaas.io/frozen"

// Workload is one function as the orchestrator runs it. It is immutable once it has been passed to a Sink.
type Workload struct {
	wire.WorkloadState

	Key             string // unique among all workloads; equal to Name if the driver's names are unique
	Name            string
	ObjectName      string // its name within its Kubernetes namespace; empty on other platforms
	Namespace       string
	Kind            string // Deployment or StatefulSet, as /status-function shows it
	Annotations     map[string]string
	CreatedAt       time.Time // creation time of the object; zero if unknown
	DesiredReplicas int
	Revision        Revision
	TemplateHash    string // changes with the pod template; empty if the driver has none
	ManagedBy       string // who scales it if it is ExternallyManaged; empty for a developer's debugUrl
	// ConfigID changes with what an agent's replicas run. Unlike TemplateHash, it never wakes the function.
	ConfigID string
	// StopsUnreadyFirst is true if a scale-down removes unready replicas before the victims that the request names.
	StopsUnreadyFirst bool
	// ExternalAutoscaler names an external autoscaler, or is empty. That autoscaler keeps the count at
	// AutoscalerMinReplicas or above and is inactive at 0, so SlimFaas scales such a workload only to
	// and from 0.
	ExternalAutoscaler    string
	AutoscalerMinReplicas int
	// CompetesWithKEDA means that SlimFaas has been told to scale a workload that KEDA scales too.
	CompetesWithKEDA bool
	// StayAwakeReason says why the idle timeout does not apply, or is empty. Other scale-downs are not affected.
	StayAwakeReason string
	// HasOnlyOldReady means that a rollout is unfinished, and that no replica of the new version is ready.
	HasOnlyOldReady bool
	// WaitsForOldReplicas means that the workload cannot be scaled up from zero while it has a BlockingReplica.
	WaitsForOldReplicas bool
	// StartTimeout is how long replicas may take to become ready before the start counts as failed; 0 if
	// unspecified.
	StartTimeout time.Duration
	// HasFrozenReplica means that a process sleeps in a paused container, which Replicas does not list. A request
	// with ForceStop makes it a terminating replica.
	HasFrozenReplica bool
	// ReplicaCreateError explains why the orchestrator refuses to create replicas and how to fix that; empty if no
	// refusal is known.
	ReplicaCreateError string
	// Images are those of the containers.
	Images []string
	// ServicePorts are the ports of the Kubernetes Services that name the function, in a stable order.
	ServicePorts []ServicePort
	// IsBypassed means that one of those Services still sends connections past the edges, where nobody counts them.
	IsBypassed bool
	// NamespacePods identifies all pods of its namespace. It is nil outside Kubernetes, and if no port admits them.
	NamespacePods *Identity

	Replicas []Replica
}

// BlockingReplica returns the name of a replica that must exit before the workload is scaled up from zero, or "".
func (w *Workload) BlockingReplica(now time.Time) string {
	if !w.WaitsForOldReplicas || w.DesiredReplicas > 0 {
		return ""
	}
	for i := range w.Replicas {
		if w.Replicas[i].MayBeRunning(now) {
			return w.Replicas[i].Name
		}
	}
	return ""
}

// ServicePort is a port of a Kubernetes Service, for which the driver has allocated a port on the edges.
type ServicePort struct {
	// Service is the Service's name and port, as in "backend:8080".
	Service string
	// ListenPort has the allocated edge port, the Service's targetPort as a number, and the protocol.
	function.ListenPort
}

// Phase is the lifecycle state of a replica.
type Phase int

// Replica phases. Calls are never routed to the zero value.
const (
	TerminatingOrFailed Phase = iota // terminating, or failed permanently; still listed
	Pending                          // no address yet, or waiting to be restarted
	Starting                         // has an address, but has not been ready since it started
	NotReady                         // was ready, but is not now
	Ready
)

// Replica is one process, container or pod of a workload.
type Replica struct {
	Name     string
	Instance string // changes when a replica of the same name restarts
	Host     string // address without port; empty before it is assigned and after termination
	// HasSharedAddress means that Host does not identify the replica as a caller, as for a pod on the host
	// network.
	HasSharedAddress bool
	// Identity is nil if the replica can be recognized only by Host, like a local process.
	Identity *Identity
	Ports    []uint32
	// PortReason describes how Ports[0], which receives the calls, was chosen; empty if there was no choice.
	PortReason string
	Phase      Phase
	Detail     string // why it is not ready, for users; may be empty
	// Failure is Detail without the announcement of a restart. It is empty if there is no such announcement.
	Failure string
	// Cause is the code of Detail. It may be empty if no specific one applies.
	Cause function.Cause
	// CrashCount is the orchestrator's count of failed runs. It is set only while the replica waits for its restart.
	CrashCount int
	// StartedAt is when its container last started, by the orchestrator's clock. It is zero if that is unknown.
	StartedAt time.Time
	// FailsToStart is true if the last attempt to start it failed, as when its image cannot be pulled.
	FailsToStart bool
	// HasEnded is true for a replica that is still listed although all its processes have exited permanently.
	HasEnded bool
	// ExitDeadline is when a terminating replica is assumed to have exited even if it is still listed, or zero.
	ExitDeadline time.Time
	// AwaitsDisconnect is true for a terminating replica whose stop signal waits for the edges to close its connections.
	AwaitsDisconnect bool
	// IsLeaving is true if it AwaitsDisconnect because its function is being removed.
	IsLeaving bool
	// ReadinessProbe is a probe that an edge may run to detect readiness before the orchestrator does. It is nil if
	// an edge cannot reproduce the readiness check (exec, gRPC, a readiness gate) and must wait for the
	// orchestrator.
	ReadinessProbe *function.Health
	// StartupProbe, if not nil, is a probe that must succeed once before ReadinessProbe is run.
	StartupProbe *function.Health
	WasReady     bool // it has been ready at some time since it last started
	// Unschedulable means that a quota or the scheduler has no capacity for the replica, so scaling up would
	// not help.
	Unschedulable bool
	// IsOldClone is true if it serves an earlier release during a deployment on Docker. It does not count among the
	// desired replicas, and runs until a ScaleRequest names it as a victim.
	IsOldClone bool
	// Worker is set for a replica that is a worker. No orchestrator runs it, and it has no address.
	Worker *Worker
}

// MayBeRunning reports whether the replica has neither ended nor passed its ExitDeadline.
func (r *Replica) MayBeRunning(now time.Time) bool {
	return !r.HasEnded && (r.ExitDeadline.IsZero() || now.Before(r.ExitDeadline))
}

// Worker names the edge that holds the connection of a worker.
type Worker struct {
	EdgeAddress string // host:port at which other edges reach that edge
	Session     uint64 // the edge's session with the queue, under which the worker is registered
}

// Component is one of SlimFaas's own processes, such as edge-0, queue-1 or scaler-0.
type Component struct {
	Name  string
	Alive bool
	// Failure says why a helper process of a local manifest has crashed, or is empty.
	Failure string
}

// ScaleRequest asks for a number of replicas.
type ScaleRequest struct {
	Function string
	Replicas int
	// Victims are the replicas to stop first when scaling down. A driver that cannot choose ignores them.
	Victims []string
	// ForceStop stops the removed replicas even if the orchestrator would normally pause them, and those that
	// it has paused earlier.
	ForceStop bool
	// Reason is a human-readable explanation of the change.
	Reason string
	// Epoch is that of the requesting leader. A request with a lower epoch than one seen before is refused.
	Epoch uint64
	// IfRevision is the revision on which the decision was based. The request conflicts if it is not current.
	IfRevision Revision
}

// ScaleResult is a workload's desired replica count and revision after a request.
type ScaleResult struct {
	DesiredReplicas int
	Revision        Revision
}

// ConflictError is the error for a request whose revision is out of date. It carries the workload's current state.
type ConflictError struct {
	Function string
	Current  ScaleResult
}

func (c *ConflictError) Error() string {
	return fmt.Sprintf("%s was changed concurrently: it has %d replicas at revision %s",
		c.Function, c.Current.DesiredReplicas, c.Current.Revision)
}

// Errors that callers test for with errors.Is.
var (
	// ErrStaleEpoch means that a leader with a higher epoch has made a request. The caller must stop leading.
	ErrStaleEpoch = errors.New("a newer leader has contacted the orchestrator")
	// ErrNotFound means that there is no such workload.
	ErrNotFound = errors.New("the orchestrator has no such workload")
	// ErrUnreachable means that no response arrived. The request may or may not have been applied.
	ErrUnreachable = errors.New("the orchestrator did not respond")
	// ErrReplicaStopping means that the workload stays at zero until an old replica has exited. The caller retries.
	ErrReplicaStopping = errors.New("an old replica has not exited yet")
	// ErrRetryLater means that the orchestrator rejected the request for a reason that may pass, such as a full quota.
	ErrRetryLater = errors.New("the orchestrator rejected the request for now")
	// ErrRefused means that the orchestrator rejected the request. The wrapping error says why.
	ErrRefused = errors.New("the orchestrator rejected the request")
)
