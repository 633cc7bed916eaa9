package dashboard

import (
	"slices"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
)

// State of a function, in a word.
type State string

// The states, beginning with those that need a person.
const (
	Broken   State = "Broken"   // its annotations have problems
	Crashing State = "Crashing" // its replicas end again and again
	Starting State = "Starting"
	Draining State = "Draining"
	Ready    State = "Ready"
	Asleep   State = "Asleep"
)

// Function is a line of the page.
type Function struct {
	Name  string `json:"Name"`
	State State  `json:"State"`
	Why   string `json:"Why"`
	// Paused is true while an operator holds the function at zero replicas. State is then Asleep or Draining.
	Paused bool `json:"Paused,omitempty"`
	// Idle says that Why is only this: the function was active within its idle time.
	Idle bool `json:"Idle,omitempty"`
	// Trouble is the kind of the function's worst trouble, and TroubleText is its sentence. Empty: all is well.
	Trouble     health.Kind `json:"Trouble,omitempty"`
	TroubleText string      `json:"TroubleText,omitempty"`
	// SleepsAt is when the function goes to sleep if nobody calls it, in Unix milliseconds. 0: it does not, or this edge cannot know.
	SleepsAt int64 `json:"SleepsAt,omitempty"`
	// Takes is how long starts of the function take, in milliseconds, while it starts. 0: this edge has seen none.
	Takes int64 `json:"Takes,omitempty"`
	// Running replicas are ready, Wanted ones are asked for.
	Running int32 `json:"Running"`
	Wanted  int32 `json:"Wanted"`
	// InFlight are calls under way, and Parked are requests that wait for a replica, on all edges.
	InFlight int64 `json:"InFlight,omitempty"`
	Parked   int64 `json:"Parked,omitempty"`
	// Calls and Errors are those a second that have ended, on all edges.
	Calls  float64 `json:"Calls,omitempty"`
	Errors float64 `json:"Errors,omitempty"`
	// Queued are async calls that have not begun, or wait for another attempt.
	Queued uint64 `json:"Queued,omitempty"`
	// WaitsSince is when the oldest of them that is due began to wait, in Unix milliseconds. 0: none is due.
	WaitsSince int64 `json:"WaitsSince,omitempty"`
	// Dead calls failed for good, and are kept for an operator.
	Dead uint64 `json:"Dead,omitempty"`
}

// System is what holds for all functions.
type System struct {
	Edge    string `json:"Edge"`
	Version string `json:"Version"`
	Edges   int    `json:"Edges"`  // that share the work
	Scaler  string `json:"Scaler"` // that leads; empty: none is heard
	Queue   string `json:"Queue"`  // the node that leads; empty: none is known
	Asked   bool   `json:"Asked"`  // of late the queue was asked who leads
	Nodes   int    `json:"Nodes"`  // of the queue
	Synced  bool   `json:"Synced"` // the table has been read, so no function is missing
}

// Snapshot is the state of one moment. Functions are in the order of their names.
type Snapshot struct {
	Now       int64            `json:"Now"` // Unix milliseconds, for those whose clock differs
	System    System           `json:"System"`
	Troubles  []health.Trouble `json:"Troubles"` // one of each kind, the worst first
	Functions []Function       `json:"Functions"`

	found []health.Trouble // one for each function
}

// change is the difference between two snapshots.
type change struct {
	Now       int64      `json:"Now"`
	System    *System    `json:"System,omitempty"`
	Functions []Function `json:"Functions,omitempty"` // new ones, and those that differ
	Gone      []string   `json:"Gone,omitempty"`
	// Troubles are the whole list, which may be empty, where the list differs.
	Troubles []health.Trouble `json:"Troubles,omitzero"`
}

// since is what changed since an earlier snapshot. changed is false where only time has passed.
func (p Snapshot) since(last Snapshot) (c change, changed bool) {
	c.Now = p.Now
	if p.System != last.System {
		c.System = &p.System
	}
	if !slices.Equal(p.Troubles, last.Troubles) {
		c.Troubles = append([]health.Trouble{}, p.Troubles...)
	}
	old := last.Functions
	for _, f := range p.Functions {
		for len(old) > 0 && old[0].Name < f.Name {
			c.Gone, old = append(c.Gone, old[0].Name), old[1:]
		}
		if len(old) > 0 && old[0].Name == f.Name {
			was := old[0]
			old = old[1:]
			if was == f {
				continue
			}
		}
		c.Functions = append(c.Functions, f)
	}
	for _, f := range old {
		c.Gone = append(c.Gone, f.Name)
	}
	return c, c.System != nil || c.Troubles != nil || len(c.Functions) > 0 || len(c.Gone) > 0
}

// milliseconds of a time; 0 for the zero time.
func milliseconds(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
