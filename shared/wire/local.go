package wire

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// The agent API is served by the process that runs the replicas on one machine: the local supervisor for
// processes, and `scaler docker-driver` for containers. The scaler is its client. It is JSON over HTTP on a
// Unix socket in the state directory, with `Authorization: Bearer <token>` on every request.
//
// A revision counts changes across all workloads, and only increases during one lifetime of the agent.
const (
	LocalSocket = "local.sock" // file name in the state directory

	LocalPathWatch  = "/v1/watch"  // GET → newline-delimited LocalEvent: the whole state, then changes
	LocalPathScale  = "/v1/scale"  // POST LocalScale → LocalScaled
	LocalPathWake   = "/v1/wake"   // POST LocalWake → LocalScaled
	LocalPathStatus = "/v1/status" // GET → LocalStatus
	// LocalPathEndUserStop takes a POST of LocalOperatorWake. Only the Docker agent has it.
	LocalPathEndUserStop = "/v1/end-user-stop"
	// LocalPathOutput serves a replica's output. GET ?function=f&replica=r&tail=n&follow=true returns the
	// last n lines as text, followed by new output. The default replica is the newest one, even if it has
	// exited. Package logquery defines the parameters, which also include since and timestamps.
	LocalPathOutput = "/v1/output"
)

// Types of LocalEvent.
const (
	LocalEventWorkload  = "workload" // Workload holds the complete new state
	LocalEventDeleted   = "deleted"  // the workload in Name was removed; Workload may hold its stopping replicas
	LocalEventComponent = "part"     // Component holds the new state of one of SlimFaas's own processes
	LocalEventVacant    = "vacant"   // Hosts holds all entries of SlimFaas/Host that wait for an absent owner
	LocalEventSynced    = "synced"   // the initial state has been sent
	LocalEventPing      = "ping"     // sent after 2 s without an event; after 6 s of silence the watch is dead
)

// LocalEvent is one line of a watch response. Type is one of the LocalEvent constants, and determines which
// of the optional fields are set.
type LocalEvent struct {
	Type      string          `json:"type"`
	Revision  uint64          `json:"revision"`
	Name      string          `json:"name,omitempty"`
	Workload  *LocalWorkload  `json:"workload,omitempty"`
	Component *LocalComponent `json:"part,omitempty"`
	Job       *LocalJob       `json:"job,omitempty"`
	Run       *LocalRun       `json:"run,omitempty"`
	Hosts     []string        `json:"hosts,omitempty"`
}

// LocalWorkload is the state of one function as the agent runs it.
type LocalWorkload struct {
	Name            string            `json:"name"`
	Namespace       string            `json:"namespace"`
	Annotations     map[string]string `json:"annotations"`
	DesiredReplicas int               `json:"wanted"`   // the number of replicas last requested
	Revision        uint64            `json:"revision"` // of the last change of DesiredReplicas; see LocalScale.IfRevision
	WorkloadState
	// Image tells operators what a container runs.
	Image string `json:"image,omitempty"`
	// ConfigID changes when the function is replaced, so that its earlier failures no longer apply.
	ConfigID string `json:"configID,omitempty"`

	Replicas []LocalReplica `json:"replicas"`
}

// WorkloadState is the part of a workload that reaches the scaler unchanged. The Kubernetes driver fills it in too.
// The order of its fields is that of `slimfaas local status --json`.
type WorkloadState struct {
	// ExternallyManaged is set if the workload is never scaled, because something else, such as a debugger, owns its
	// replica count.
	ExternallyManaged bool `json:"fixed"`
	// StoppedByUser is set if the workload was stopped outside SlimFaas. It stays down until a call, a wake
	// or the user starts it.
	StoppedByUser bool `json:"stoppedByUser,omitempty"`
	// KeptStoppedUnixMs is the time of such a stop if no call or wake ends it, and otherwise 0. See LocalOperatorWake.
	KeptStoppedUnixMs int64 `json:"keptStoppedUnixMs,omitempty"`
	// RegularlyKilled names a container that had to be killed at the end of its last grace periods.
	RegularlyKilled string `json:"regularlyKilled,omitempty"`
	// RanToCompletion is set if the workload exited by itself and must not be restarted. It counts as ready for the
	// workloads that depend on it.
	RanToCompletion bool `json:"finished,omitempty"`
	// StartsWhenCalled is set if its own calls and wakes start the workload although it RanToCompletion.
	StartsWhenCalled bool `json:"startsWhenCalled,omitempty"`
	// ReadyFor names the dependents that need not wait for the workload although it is not ready, because its port is
	// probably a wrong guess. "*" stands for all functions and jobs.
	ReadyFor []string `json:"readyFor,omitempty"`
	// FailedFor names the dependents that no longer wait for the workload because it has failed. A job is "job/NAME".
	FailedFor []string `json:"failedFor,omitempty"`
	// RememberedDependsOn lists the dependencies that only a replaced container of the workload has named.
	RememberedDependsOn []string `json:"rememberedDependsOn,omitempty"`
	// UnreachableReason says why edges cannot call the function, in words that any caller may see. It is scaled anyway.
	UnreachableReason string `json:"unreachable,omitempty"`
	// MissingPath is a bind source without which it is not started. It is among the SetupErrors too.
	MissingPath string `json:"missingPath,omitempty"`
	// SharesHostAddress is set if its replicas use the address of their host or of another container.
	SharesHostAddress bool `json:"sharesAddress,omitempty"`
	// NoScaleDownReason says why the driver refuses to lower the replica count.
	NoScaleDownReason string `json:"noScaleDown,omitempty"`
	// BusyReason describes work that keeps the function awake and that only the driver can see.
	BusyReason string `json:"busy,omitempty"`
	// NeededByDeployment says why a deployment or a sidecar needs the function to stay awake. Unlike BusyReason, it
	// wakes no other function.
	NeededByDeployment string `json:"neededByDeployment,omitempty"`
	// NeededByClient is like NeededByDeployment, for a running service that depends on the function. It does not apply if
	// the function has been called through SlimFaas since it started, because the service may be the caller.
	NeededByClient string `json:"neededByClient,omitempty"`
	// HeldByDeployment says why an unfinished deployment keeps the function from starting, and what to run.
	HeldByDeployment string `json:"heldByDeployment,omitempty"`
	// IsAbsent is set for a short while after the function has lost its last container, which may be replaced.
	IsAbsent bool `json:"absent,omitempty"`
	// WasRestored is set for a day after the agent has created the function's container again, because of a prune.
	WasRestored bool `json:"restored,omitempty"`
	// AmbiguousNames are the DNS names that its Compose project shares with another one.
	AmbiguousNames []LocalAmbiguousName `json:"ambiguousNames,omitempty"`
	// Restarting is set while a restart keeps the function at zero replicas.
	Restarting bool `json:"restarting,omitempty"`
	// SetupErrors lists why the workload cannot run as a function, and so is not scaled. DriverWarnings lists less
	// serious issues. Each entry suggests a fix.
	SetupErrors    []string `json:"problems,omitempty"`
	DriverWarnings []string `json:"warnings,omitempty"`

	// Project is the Compose project, if any.
	Project string `json:"project,omitempty"`
	// Alias is a second name by which callers find the function.
	Alias string `json:"alias,omitempty"`
	// NameIsAmbiguous is set if a suggested command must qualify Name. See Suggester.
	NameIsAmbiguous bool `json:"nameIsAmbiguous,omitempty"`
	// AddedHost is the name in SlimFaas/Host that the agent has added, if any.
	AddedHost string `json:"addedHost,omitempty"`
	// ClaimedName is a short name whose owner has no container. The workload is renamed to it if a scaler finds that
	// nothing is stored under it; see LocalPathSettleClaim.
	ClaimedName string `json:"claimedName,omitempty"`
	// IgnoredHosts are the host names of the workloads that are ignored because this one has their name.
	IgnoredHosts []string `json:"ignoredHosts,omitempty"`
	// RefusedHosts and RefusedPorts say why the function does not get some entries of SlimFaas/Host and edge ports.
	RefusedHosts map[string]string `json:"refusedHosts,omitempty"`
	RefusedPorts map[int]string    `json:"refusedPorts,omitempty"`

	// Command is the command line of a local process, without secrets.
	Command string `json:"command,omitempty"`
}

// KeptStoppedSince returns KeptStoppedUnixMs as a time, which is zero if the workload is not kept stopped.
func (s *WorkloadState) KeptStoppedSince() time.Time {
	if s.KeptStoppedUnixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.KeptStoppedUnixMs)
}

// LocalAmbiguousName is a DNS name that several Compose projects use on one network.
type LocalAmbiguousName struct {
	Name     string   `json:"name"`
	Network  string   `json:"network"`
	Projects []string `json:"projects"`
	Client   string   `json:"client,omitempty"` // a container of these projects that may look it up
}

// States of a LocalReplica.
const (
	LocalStarting = "starting" // process exists, not ready yet
	LocalReady    = "ready"
	LocalNotReady = "notReady" // was ready, but its health check now fails
	LocalStopping = "stopping" // was asked to stop
	LocalBackoff  = "backoff"  // crashed and waiting for a restart; has no address
)

// LocalReplica is one process of a function.
type LocalReplica struct {
	Name string `json:"name"` // fn-<function>-<n>
	// Instance distinguishes successive processes or containers that have the same Name.
	Instance string `json:"instance"`
	PID      int    `json:"pid,omitempty"`
	Host     string `json:"host,omitempty"`
	Port     int    `json:"port"` // 0 until it is known
	// SharedHost replaces Host if the address does not identify the replica as a caller. Every caller from
	// Host would count as internal.
	SharedHost string `json:"sharedHost,omitempty"`
	// PortReason explains to users why calls go to Port. It is empty if Port is the one assigned to the
	// process.
	PortReason string `json:"portReason,omitempty"`

	// State is one of the states above, and Detail explains it to users.
	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
	// Cause and CrashCount are the code of Detail; see function.Condition.
	Cause      function.Cause `json:"cause,omitempty"`
	CrashCount int            `json:"crashCount,omitempty"`
	// Failure is Detail without the announcement of a restart; see function.Condition.
	Failure string `json:"failure,omitempty"`
	// ReadinessProbe is the check that edges use to probe a starting replica. If it is nil, only the agent can
	// determine readiness.
	ReadinessProbe *function.Health `json:"health,omitempty"`
	// HealthPath repeats the path of ReadinessProbe, for scripts that read the older format of `status --json`.
	HealthPath string `json:"healthPath,omitempty"`
	// WasReady is set if the replica has been ready at some time.
	WasReady bool `json:"wasReady,omitempty"`
	// Unschedulable is set if the replica cannot be created, like an unschedulable pod, so that requesting more
	// replicas would not help. Detail has the reason.
	Unschedulable bool `json:"unplaced,omitempty"`
	// IsOldClone is set if it serves an earlier release during a deployment. It does not count among the desired
	// replicas, and runs until LocalScale.Victims names it.
	IsOldClone bool `json:"oldClone,omitempty"`
	// StartedUnixMs is when its container last started. It is 0 if that is unknown.
	StartedUnixMs int64 `json:"startedUnixMs,omitempty"`
	// AwaitsDisconnect is set if the agent has decided by itself to stop the replica, and briefly delays the stop
	// signal so that the edges can close its upgraded and TCP connections.
	AwaitsDisconnect bool `json:"awaitsDisconnect,omitempty"`
	// IsLeaving is set with AwaitsDisconnect if the function is being removed instead of restarted.
	IsLeaving bool `json:"leaving,omitempty"`
	// Addresses lists a container's IP addresses on all networks that it shares with SlimFaas, separated by spaces.
	// It is empty for a process, which has no address of its own.
	Addresses string `json:"addresses,omitempty"`
}

// LocalComponent is one of SlimFaas's own processes, such as edge-0, queue-1 or scaler-0.
type LocalComponent struct {
	Name  string `json:"name"`
	PID   int    `json:"pid,omitempty"`
	Alive bool   `json:"alive"`
	// Failure says why a helper process last exited, while it keeps exiting or stays down after an error.
	Failure string `json:"failure,omitempty"`
	// Removed is set once the project of a helper process has stopped.
	Removed bool `json:"removed,omitempty"`
}

// LocalEngineComponent names the LocalComponent of the container engine. Its Failure is set while the agent cannot
// reach the engine.
const LocalEngineComponent = "engine"

// LocalHelperPrefix precedes the name of a manifest's helper process in the name of its LocalComponent.
const LocalHelperPrefix = "process-"

// LocalScale requests a number of replicas. Epoch is the leading scaler's term, and serves as a fencing
// token: the response is 412 if it is lower than one that the agent has seen. The response is 409 with the
// current state if IfRevision is not the workload's revision. Victims names the replicas to stop first when
// scaling down.
type LocalScale struct {
	Function   string   `json:"function"`
	Replicas   int      `json:"replicas"`
	Victims    []string `json:"victims,omitempty"`
	Epoch      uint64   `json:"epoch"`
	IfRevision uint64   `json:"ifRevision"`
	// End makes removed replicas terminate, even those whose container would normally only be paused
	// (frozen). It is sent as ?end=true, which is where agents read it.
	End bool `json:"-"`
}

// LocalWake scales a workload from zero to the function's ReplicasAtStart setting. It succeeds without a
// change if the workload already has replicas. Any scaler may send it, so it has no epoch.
type LocalWake struct {
	Function   string `json:"function"`
	IfRevision uint64 `json:"ifRevision,omitempty"` // 0 means any revision
}

// LocalOperatorWake says when an operator asked to wake a function. From then on, a LocalWake starts it even if its
// user had stopped it earlier. It may be repeated, because it does not affect later stops.
type LocalOperatorWake struct {
	Function string `json:"function"`
	UnixMs   int64  `json:"unixMs"`
}

// LocalScaled is the agent's response to a scale or wake request. With status 409, it holds the conflicting
// state. The other routes use it as their error body, with only Error set.
type LocalScaled struct {
	// DesiredReplicas and Revision are the workload's requested replica count and the revision of its last change.
	DesiredReplicas int    `json:"wanted"`
	Revision        uint64 `json:"revision"`
	Error           string `json:"error,omitempty"`
}

// LocalStatus lists everything that the local supervisor runs.
type LocalStatus struct {
	Name       string           `json:"name"`
	URL        string           `json:"url"`
	Components []LocalComponent `json:"parts"`
	Workloads  []LocalWorkload  `json:"workloads"`
	// ChecksPorts is set by a supervisor that refuses a LocalJoin or LocalReload whose declared port is taken.
	ChecksPorts bool `json:"checksPorts,omitempty"`
	// Sessions lists the LocalJoined.Session of each project that runs, or has yet to finish its stop.
	Sessions []string `json:"sessions,omitempty"`
}

// WatchDrainTimeout is how long an agent delays the stop signal of a replica that AwaitsDisconnect. It is short,
// because a developer is waiting for the restart.
const WatchDrainTimeout = 2 * time.Second

// RemovalDrainTimeout replaces WatchDrainTimeout for a replica that a reload replaces or removes.
const RemovalDrainTimeout = 8 * time.Second
