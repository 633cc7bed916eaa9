package dashboard

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

// State summarizes the state of a function.
type State string

// The states, starting with those that need attention.
const (
	Broken   State = "Broken"   // its annotations are invalid
	Crashing State = "Crashing" // its replicas keep exiting
	Starting State = "Starting"
	Draining State = "Draining"
	Ready    State = "Ready"
	Asleep   State = "Asleep"
)

// Function is one row of the dashboard's table.
type Function struct {
	Name   string `json:"Name"`
	State  State  `json:"State"`
	Reason string `json:"Why"`
	// Paused is true while an operator holds the function at zero replicas. State is then Asleep or Draining.
	Paused bool `json:"Paused,omitempty"`
	// Idle is true if the function is awake only because its idle timeout has not expired.
	Idle bool `json:"Idle,omitempty"`
	// Issue and IssueText describe the function's most severe health issue. They are empty if it is healthy.
	Issue     health.Kind `json:"Trouble,omitempty"`
	IssueText string      `json:"TroubleText,omitempty"`
	// SleepsAt is when the function will scale to zero if it gets no more calls, in Unix milliseconds. It is
	// 0 if that will not happen or is unknown.
	SleepsAt int64 `json:"SleepsAt,omitempty"`
	// TypicalStartMs is the usual cold start time. It is set only while the function starts, and only if this
	// edge has seen a start before.
	TypicalStartMs int64 `json:"Takes,omitempty"`
	// Running is the number of ready replicas, and Wanted the desired number.
	Running int32 `json:"Running"`
	Wanted  int32 `json:"Wanted"`
	// InFlight counts the calls in progress, and Pending the requests that wait for a replica, across all
	// edges.
	InFlight int64 `json:"InFlight,omitempty"`
	Pending  int64 `json:"Parked,omitempty"`
	// Calls and Errors are the rates per second of finished and failed calls, across all edges.
	Calls  float64 `json:"Calls,omitempty"`
	Errors float64 `json:"Errors,omitempty"`
	// Queued counts the async calls that wait for their first attempt or for a retry.
	Queued uint64 `json:"Queued,omitempty"`
	// OldestDueAt is when the oldest deliverable async call began to wait, in Unix milliseconds, or 0 if
	// there is none.
	OldestDueAt int64 `json:"WaitsSince,omitempty"`
	// DeadLetters counts the async calls that failed permanently.
	DeadLetters uint64 `json:"Dead,omitempty"`
}

// System describes the installation as a whole.
type System struct {
	Edge         string `json:"Edge"`
	Version      string `json:"Version"`
	Edges        int    `json:"Edges"`  // the number of edges, including this one
	ScalerLeader string `json:"Scaler"` // empty if unknown
	QueueLeader  string `json:"Queue"`  // empty if unknown
	QueuePolled  bool   `json:"Asked"`  // QueueLeader is current
	QueueNodes   int    `json:"Nodes"`
	Synced       bool   `json:"Synced"` // the edge has the complete function table
}

// Snapshot is the state of the installation at one moment. Functions is sorted by name.
type Snapshot struct {
	Now       int64          `json:"Now"` // Unix milliseconds, to correct the viewer's clock
	System    System         `json:"System"`
	Issues    []health.Issue `json:"Troubles"` // one per kind, most severe first
	Functions []Function     `json:"Functions"`

	allIssues []health.Issue // before they are merged by kind
}

// delta is the difference between two snapshots.
type delta struct {
	Now       int64      `json:"Now"`
	System    *System    `json:"System,omitempty"`
	Functions []Function `json:"Functions,omitempty"` // added or changed
	Removed   []string   `json:"Gone,omitempty"`
	// Issues is the complete, possibly empty list if it has changed, and nil otherwise.
	Issues []health.Issue `json:"Troubles,omitzero"`
}

// diff returns the changes since an earlier snapshot. changed is false if only the time differs.
func (s Snapshot) diff(last Snapshot) (c delta, changed bool) {
	c.Now = s.Now
	if s.System != last.System {
		c.System = &s.System
	}
	if !slices.Equal(s.Issues, last.Issues) {
		c.Issues = append([]health.Issue{}, s.Issues...)
	}
	old := last.Functions
	for _, f := range s.Functions {
		for len(old) > 0 && old[0].Name < f.Name {
			c.Removed, old = append(c.Removed, old[0].Name), old[1:]
		}
		if len(old) > 0 && old[0].Name == f.Name {
			previous := old[0]
			old = old[1:]
			if previous == f {
				continue
			}
		}
		c.Functions = append(c.Functions, f)
	}
	for _, f := range old {
		c.Removed = append(c.Removed, f.Name)
	}
	return c, c.System != nil || c.Issues != nil || len(c.Functions) > 0 || len(c.Removed) > 0
}

func unixMilliOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
