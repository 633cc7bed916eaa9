package statusview

import (
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Explanation gives the reasons for a function's replica count. It is the JSON response of GET
// /explain/{function}, PUT /scale/{function} and POST /restart/{function}.
type Explanation struct {
	Function          string         `json:"Function"`
	Replicas          ReplicaCounts  `json:"Replicas"`
	DecidedReplicas   int            `json:"Decision"` // replicas the function should have
	Reason            string         `json:"Reason"`
	Inputs            DecisionInputs `json:"Facts"`
	WhatWouldChangeIt string         `json:"WhatWouldChangeIt"`
	// Command is the command line of a local process, without secrets. Images are those of the containers.
	Command string   `json:"Command,omitempty"`
	Images  []string `json:"Images,omitempty"`
	// Origins says where the values come from that a Kubernetes Namespace can set. It is empty if that sets none.
	Origins []function.Origin `json:"Origins,omitempty"`
	// Restarting is true while the function's replicas are being replaced.
	Restarting bool `json:"Restarting,omitempty"`
	// Restart is the latest restart that this leader knows. It also covers the start of the last new replicas.
	Restart *Restart `json:"Restart,omitempty"`
	// Pause is set while an operator holds the function at zero replicas.
	Pause *Pause `json:"Pause,omitempty"`
	// IdleCheck is set if the function has SlimFaas/IdleCheck.
	IdleCheck *IdleCheckStatus `json:"IdleCheck,omitempty"`
	// ScaledBy names what scales the function instead of SlimFaas, if anything.
	ScaledBy string `json:"ScaledBy,omitempty"`
	// Scaling is set while a function with a scaling target or metric triggers is awake, and SlimFaas alone
	// changes the replicas.
	Scaling *ScalingExplanation `json:"Scaling,omitempty"`
	// AsyncLimitNote describes the reduced async concurrency of a function that reported being busy. It is empty
	// if the configured limit applies.
	AsyncLimitNote string `json:"AsyncCalls,omitempty"`
	// WaitingFor lists the dependencies, or the drain condition, that the function is waiting for.
	WaitingFor []string `json:"Awaited"`
	// DrainTimeoutSeconds is the timeout that an operator has given for the restart or pause in progress.
	DrainTimeoutSeconds *float64 `json:"DrainTimeoutSeconds,omitempty"`
	// Cuts lists the latest work that was ended in order to stop a replica, oldest first.
	Cuts []Cut `json:"Cuts,omitempty"`
	// Port is the port on which replicas are called, and why. It is empty if there is no replica or only one
	// candidate.
	Port string `json:"Port"`
	// Ports are the edge ports that the function has been granted.
	Ports []PortStatus `json:"Ports,omitempty"`
	// NotReadyReasons lists up to ten reasons why replicas cannot be made or are not ready, as far as the
	// orchestrator tells, or why edges cannot reach replicas reported as ready.
	NotReadyReasons []string `json:"NotReady"`
	Problems        []string `json:"Problems"`
	Warnings        []string `json:"Warnings"`
	Epoch           uint64   `json:"Epoch"`
	Leader          string   `json:"Leader"`

	// ReasonCode is the code of Reason.
	ReasonCode function.ReasonCode `json:"ReasonCode,omitempty"`
	// AwakeReason says what keeps the function awake although an operator has asked for zero replicas.
	AwakeReason string `json:"AwakeReason,omitempty"`
	// AwaitsOpenCalls is true if open calls or connections delay a drain. It is the code of WaitingFor.
	AwaitsOpenCalls bool `json:"AwaitsOpenCalls,omitempty"`
	// LastFailedStart is set until a start succeeds or the function changes.
	LastFailedStart function.FailedStart `json:"LastFailedStart,omitzero"`
	// LastWake is what woke the function last. The scaler knows the kind, and the edge adds the caller.
	LastWake *Activity `json:"LastWake,omitempty"`

	// The edge adds the remaining fields.

	// LastCall is a call from the last second in which calls kept the function awake.
	LastCall *Activity `json:"LastCall,omitempty"`
	// Namespace is the function's Kubernetes namespace.
	Namespace string `json:"Namespace,omitempty"`
	// Holders lists the clients that have standing connections open, the oldest first.
	Holders []ConnectionHolder `json:"Holders,omitempty"`
	// RateLimit and OrderingKeys describe what holds back async calls, if anything does.
	RateLimit    string   `json:"RateLimit,omitempty"`
	OrderingKeys []string `json:"OrderingKeys,omitempty"`
	// Schedules are the valid entries of SlimFaas/Schedules.
	Schedules []callview.Schedule `json:"Schedules,omitempty"`
}

// ReplicaCounts counts a function's replicas. Requested is the number requested from the orchestrator, and
// the other fields count existing replicas.
type ReplicaCounts struct {
	Requested int `json:"Wanted"`
	Ready     int `json:"Ready"`
	Starting  int `json:"Starting"`
	Draining  int `json:"Draining"`
}

// DecisionInputs are the inputs of a decision. Ages are in milliseconds, and nil means never.
type DecisionInputs struct {
	InFlight           int       `json:"InFlight"`
	Streams            int       `json:"Streams"`
	Connections        int       `json:"Connections,omitempty"` // open TCP connections
	Pending            int       `json:"Parked"`
	Deliveries         int       `json:"Deliveries"`
	Queued             uint64    `json:"Queued"`
	Running            uint64    `json:"Running"`
	AwaitingCallback   uint64    `json:"Awaiting"`
	Delayed            uint64    `json:"Waiting"`
	NextAttemptInMs    *int64    `json:"NextTryInMs"`
	ConcurrencyLimit   int       `json:"AtOnce,omitempty"` // the reduced async limit that AsyncLimitNote describes
	LastActiveAgoMs    *int64    `json:"LastActiveAgoMs"`
	IdleTimeoutSeconds int       `json:"IdleTimeoutSeconds"`
	ReplicasMin        int       `json:"ReplicasMin"`
	ReplicasAtStart    int       `json:"ReplicasAtStart"`
	DependsOn          []string  `json:"DependsOn"`
	WakeGroup          string    `json:"WakeGroup,omitempty"`
	WakeSchedule       string    `json:"WakeSchedule,omitempty"`
	Override           *Override `json:"Override"`
	LiveEdges          []string  `json:"LiveEdges"`
	// QueueReadAgoMs is the age of the leader's copy of the queue's state.
	QueueReadAgoMs *int64 `json:"QueueReadAgoMs"`
	// RememberedDependsOn lists the entries of DependsOn that only a replaced container has named.
	RememberedDependsOn []string `json:"RememberedDependsOn,omitempty"`
}

// Override is a replica count that an operator has pinned for RemainingMs more milliseconds.
type Override struct {
	Replicas    int   `json:"Replicas"`
	RemainingMs int64 `json:"ForMs"`
}

// Pause describes the pause of a function in an explanation.
type Pause struct {
	// Stopped is true once no replica is left, not even a terminating or frozen one.
	Stopped bool `json:"Stopped"`
}

// IdleCheckStatus describes a function's idle check and its latest results.
type IdleCheckStatus struct {
	Rule string `json:"Rule"` // when a replica counts as idle
	// Busy is true if a result keeps the function awake, and Pending if only the first results are outstanding.
	Busy    bool `json:"Busy"`
	Pending bool `json:"Pending"`
	// Results has a line for each of up to ten checked replicas.
	Results []string `json:"Results"`
}

// PortStatus is an edge port of a function, with the names of the edges that do and do not listen on it.
type PortStatus struct {
	portview.Port
	OpenOn   []string `json:"OpenOn"`
	ClosedOn []string `json:"ClosedOn"`
}

// Cut describes work that was ended in order to stop a replica, and the setting that would have prevented that.
type Cut struct {
	AgoMs  int64  `json:"AgoMs"`
	Detail string `json:"Detail"`
}

// Activity is something that has woken a function or keeps it awake.
type Activity struct {
	Kind  function.ActivityKind `json:"Kind"`
	AgoMs int64                 `json:"AgoMs"`
	// Text describes it to users, with all of the fields below.
	Text string `json:"Text"`
	// Address is that of the caller, behind any trusted proxy.
	Address string `json:"Address,omitempty"`
	// Method, Path and UserAgent are the caller's text: shortened, and with control characters escaped. Path is the one
	// that the function receives, without the query.
	Method    string `json:"Method,omitempty"`
	Path      string `json:"Path,omitempty"`
	UserAgent string `json:"UserAgent,omitempty"`
}

// ConnectionHolder is a client that has WebSockets, event streams or TCP connections open to a function.
type ConnectionHolder struct {
	Address     string `json:"Address"`
	Connections uint32 `json:"Connections"`
	OpenForMs   uint64 `json:"OpenForMs"` // of the oldest
}

// ScalingExplanation explains the autoscaler's replica count for an awake function.
type ScalingExplanation struct {
	Recommended int      `json:"Wanted"`    // what the signals ask for
	Replicas    int      `json:"Replicas"`  // the count after applying the limits
	SuggestOnly bool     `json:"Suggested"` // Mode is Suggest: nothing is changed
	Signals     []Signal `json:"Signals"`
	Limits      []Limit  `json:"Limits"`
	// Changes lists the latest changes, oldest first.
	Changes []Change `json:"Changes"`
}

// Signal is the replica count that one Target field or trigger recommends.
type Signal struct {
	Name          string  `json:"Name"`
	Value         float64 `json:"Value"`
	Target        float64 `json:"Target"`
	Formula       string  `json:"Formula"`
	Replicas      int     `json:"Replicas"`
	UnknownReason string  `json:"Unknown,omitempty"`
}

// Limit is a rule that changed the recommended replica count.
type Limit struct {
	Name        string `json:"Name"`
	Replicas    int    `json:"Replicas"`
	Description string `json:"Words"`
}

// Change is one change of the number of replicas.
type Change struct {
	AgoMs  int64  `json:"AgoMs"`
	From   int    `json:"From"`
	To     int    `json:"To"`
	Reason string `json:"Reason"`
}
