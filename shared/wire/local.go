package wire

import "github.com/slimfaas/slimfaas/shared/function"

// The API of whoever owns the functions of one machine: bin/local owns processes, `scaler docker-driver` containers. JSON over HTTP on a
// unix socket in the state directory, `Authorization: Bearer <token>` on every request. The scaler's process driver is its client.
// Revisions count changes over all workloads and only grow within one life of the supervisor.
const (
	LocalSocket = "local.sock" // file name in the state directory

	LocalPathWatch  = "/v1/watch"  // GET → newline-delimited LocalEvent, first the whole state, then changes
	LocalPathScale  = "/v1/scale"  // POST LocalScale → LocalScaled
	LocalPathWake   = "/v1/wake"   // POST LocalWake → LocalScaled
	LocalPathStatus = "/v1/status" // GET → LocalStatus
	// LocalPathOutput is what a replica has printed: GET ?function=f&replica=r&tail=n&follow=true → the last n lines as text, and then what
	// comes. Without replica: the newest that there is or was.
	LocalPathOutput = "/v1/output"
)

// Types of LocalEvent.
const (
	LocalEventWorkload  = "workload" // Workload is set: its whole new state
	LocalEventDeleted   = "deleted"  // Name is set
	LocalEventComponent = "part"     // Component is set: one of our own processes
	LocalEventSynced    = "synced"   // all that existed at the start of the watch has been sent
	LocalEventPing      = "ping"     // each 2 s without another event: silence longer than 6 s means the watch is dead
)

// LocalEvent is one line of the watch.
type LocalEvent struct {
	Type      string          `json:"type"`
	Revision  uint64          `json:"revision"`
	Name      string          `json:"name,omitempty"`
	Workload  *LocalWorkload  `json:"workload,omitempty"`
	Component *LocalComponent `json:"part,omitempty"`
	Job       *LocalJob       `json:"job,omitempty"`
	Run       *LocalRun       `json:"run,omitempty"`
}

// LocalWorkload is one function of the manifest as the supervisor runs it.
type LocalWorkload struct {
	Name        string            `json:"name"`
	Namespace   string            `json:"namespace"`
	Annotations map[string]string `json:"annotations"`
	Wanted      int               `json:"wanted"`   // replicas last asked for
	Revision    uint64            `json:"revision"` // of the last change of Wanted: the precondition of scale and wake
	Fixed       bool              `json:"fixed"`    // debugUrl: one replica that is never scaled
	// StoppedByUser: somebody stopped it past us. It stays down until a call, a wake or its user starts it.
	StoppedByUser bool `json:"stoppedByUser,omitempty"`
	// Finished: it ended by itself and is to rest. It counts as ready for what depends on it, and is not started again.
	Finished bool `json:"finished,omitempty"`
	// Restarting is set while a restart keeps the function at zero replicas.
	Restarting bool `json:"restarting,omitempty"`
	// Problems are why it cannot run as a function at all, Warnings what is odd about it; each says what to write instead.
	Problems []string `json:"problems,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	Replicas []LocalReplica `json:"replicas"`
}

// States of a LocalReplica.
const (
	LocalStarting = "starting" // process exists, not ready yet
	LocalReady    = "ready"
	LocalNotReady = "notReady" // was ready, health fails now
	LocalStopping = "stopping" // told to stop
	LocalBackoff  = "backoff"  // died, waits to be started again; no address
)

// LocalReplica is one process of a function.
type LocalReplica struct {
	Name     string `json:"name"` // fn-<function>-<n>
	Instance string `json:"instance"`
	PID      int    `json:"pid,omitempty"`
	Host     string `json:"host,omitempty"`
	Port     int    `json:"port"` // 0 until it is known
	// PortReason is why calls go to Port, for people; empty: it is the one that the process was given.
	PortReason string `json:"portReason,omitempty"`

	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
	// Health is what an early probe asks. Nil: only the supervisor can tell whether it is ready.
	Health *function.Health `json:"health,omitempty"`
	// HealthPath is Health's path, for scripts that read `status --json` as it was before there was a Health.
	HealthPath string `json:"healthPath,omitempty"`
	WasReady   bool   `json:"wasReady,omitempty"`
	// Unplaced: there cannot be one, and Detail says why. Asking for more would not help.
	Unplaced bool `json:"unplaced,omitempty"`
}

// LocalComponent is a process of ours: edge-0, queue-1, scaler-0.
type LocalComponent struct {
	Name  string `json:"name"`
	PID   int    `json:"pid,omitempty"`
	Alive bool   `json:"alive"`
}

// LocalScale asks for a number of replicas. Epoch lower than one seen answers 412; IfRevision other than the workload's 409 with the
// current state; Victims names the replicas to stop first when shrinking.
type LocalScale struct {
	Function   string   `json:"function"`
	Replicas   int      `json:"replicas"`
	Victims    []string `json:"victims,omitempty"`
	Epoch      uint64   `json:"epoch"`
	IfRevision uint64   `json:"ifRevision"`
	// End: replicas that go are to end, also where they would be paused. It travels as ?end=true, because older
	// servers refuse members that they do not know.
	End bool `json:"-"`
}

// LocalWake raises 0 → ReplicasAtStart and does nothing else: a workload with replicas already is a success. No epoch.
type LocalWake struct {
	Function   string `json:"function"`
	IfRevision uint64 `json:"ifRevision,omitempty"` // 0: whatever it is
}

// LocalScaled is the answer to scale and wake (200, and 409 with the state that forbade it).
type LocalScaled struct {
	Wanted   int    `json:"wanted"`
	Revision uint64 `json:"revision"`
	Error    string `json:"error,omitempty"`
}

// LocalStatus lists everything bin/local runs.
type LocalStatus struct {
	Name       string           `json:"name"`
	URL        string           `json:"url"`
	Components []LocalComponent `json:"parts"`
	Workloads  []LocalWorkload  `json:"workloads"`
}
