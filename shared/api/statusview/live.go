package statusview

import "github.com/slimfaas/slimfaas/shared/function"

// State summarizes the state of a function, such as Ready or Asleep.
type State string

// FunctionRow is one row of the dashboard's table.
type FunctionRow struct {
	Name  string `json:"Name"`
	State State  `json:"State"`
	// Reason explains to a user why the function is in this state.
	Reason string `json:"Why"`
	// ReasonCode is the code of Reason.
	ReasonCode function.ReasonCode `json:"-"`
	// LastFailedStart is set until a start succeeds or the function changes.
	LastFailedStart function.FailedStart `json:"LastFailedStart,omitzero"`
	// Paused is true while an operator has forced the function to zero replicas. State is then Asleep or
	// Draining.
	Paused bool `json:"Paused,omitempty"`
	// Stopped is true while the function's container is stopped by hand, so that no call starts it. State is then Asleep.
	Stopped bool `json:"Stopped,omitempty"`
	// IsIdle is true if the function is awake only because its idle timeout has not expired.
	IsIdle bool `json:"Idle,omitempty"`
	// IssueKind and IssueText describe the function's most severe health issue. They are empty if it is
	// healthy.
	IssueKind function.IssueKind `json:"Trouble,omitempty"`
	IssueText string             `json:"TroubleText,omitempty"`
	// Warning is the first warning about the function's annotations, such as a misspelt name.
	Warning string `json:"Warning,omitempty"`
	// TCPOnly is true if the function has only TCP ports, and therefore no URL.
	TCPOnly bool `json:"TCPOnly,omitempty"`
	// Ports lists the ports of such a function.
	Ports string `json:"Ports,omitempty"`
	// Unreachable says why edges cannot call the function, or is empty. Such a function has no URL either.
	Unreachable string `json:"Unreachable,omitempty"`
	// SleepsAtUnixMs is when the function will scale to zero if it gets no more calls, in Unix milliseconds. It is
	// 0 if that will not happen or is unknown.
	SleepsAtUnixMs int64 `json:"SleepsAt,omitempty"`
	// TypicalStartMs is the usual cold start time. It is set only while the function starts, and only if this
	// edge has seen a start before.
	TypicalStartMs int64 `json:"Takes,omitempty"`
	// ReadyReplicas and DesiredReplicas are the actual and the target number of replicas.
	ReadyReplicas   int32 `json:"Running"`
	DesiredReplicas int32 `json:"Wanted"`
	// InFlight counts the calls in progress, and PendingRequests the requests that wait for a replica, across
	// all edges.
	InFlight        int64 `json:"InFlight,omitempty"`
	PendingRequests int64 `json:"Parked,omitempty"`
	// Streams counts those calls in flight that are open streams or upgraded connections.
	Streams int64 `json:"Streams,omitempty"`
	// Connections counts the open TCP connections, across all edges.
	Connections int64 `json:"Connections,omitempty"`
	// CallsPerSecond and ErrorsPerSecond are the rates of finished and failed calls, across all edges.
	CallsPerSecond  float64 `json:"Calls,omitempty"`
	ErrorsPerSecond float64 `json:"Errors,omitempty"`
	// QueuedCalls counts the async calls that wait for their first attempt or for a retry.
	QueuedCalls uint64 `json:"Queued,omitempty"`
	// BlockedCalls is the part of QueuedCalls that waits for ordering keys.
	BlockedCalls uint64 `json:"Blocked,omitempty"`
	// OldestDueAtUnixMs is when the oldest deliverable async call began to wait, in Unix milliseconds, or 0 if
	// there is none.
	OldestDueAtUnixMs int64 `json:"WaitsSince,omitempty"`
	// DeadLetters counts the async calls that failed permanently.
	DeadLetters uint64 `json:"Dead,omitempty"`
}

// System describes the installation as a whole.
type System struct {
	EdgeName            string `json:"Edge"`
	Version             string `json:"Version"`
	EdgeCount           int    `json:"Edges"`  // the number of edges, including this one
	ScalerLeader        string `json:"Scaler"` // empty if unknown
	QueueLeader         string `json:"Queue"`  // empty if unknown
	QueuePollIsRecent   bool   `json:"Asked"`  // if false, QueueLeader may be stale
	QueueNodeCount      int    `json:"Nodes"`
	FunctionTableSynced bool   `json:"Synced"` // the edge has the complete function table
	// PublicPort is the port at which users reach the functions, or 0 if unknown. PublicTLS is true if it serves
	// HTTPS.
	PublicPort int  `json:"Port,omitempty"`
	PublicTLS  bool `json:"TLS,omitempty"`
	// AmbiguousNames lists, separated by spaces, the names that a command must qualify under `slimfaas up`.
	AmbiguousNames string `json:"AmbiguousNames,omitempty"`
}

// SnapshotDelta is the difference between two snapshots of GET /live. A whole snapshot is the difference to none.
type SnapshotDelta struct {
	NowUnixMs        int64         `json:"Now"`
	System           *System       `json:"System,omitempty"`
	ChangedFunctions []FunctionRow `json:"Functions,omitempty"` // added or changed
	RemovedFunctions []string      `json:"Gone,omitempty"`
	// Issues is the complete, possibly empty list if it has changed, and nil otherwise.
	Issues []function.Issue `json:"Troubles,omitzero"`
	Notes  []function.Issue `json:"Notes,omitzero"` // likewise
	// Followers is like Issues.
	Followers []Follower `json:"Followers,omitzero"`
	// Hosts has the host names that have changed. An empty one has been removed.
	Hosts map[string]string `json:"Hosts,omitempty"`
	// Addresses has the addresses that have changed, likewise.
	Addresses map[string]Address `json:"Addresses,omitempty"`
}
