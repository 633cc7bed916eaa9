package statusview

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Overview is the response of GET /.
type Overview struct {
	Version   string           `json:"Version,omitempty"`
	Functions []ListedFunction `json:"Functions"`
	Links     []Link           `json:"Links"`
	Issues    []function.Issue `json:"Troubles,omitzero"` // only for operators who pass ?troubles
	Checks    []function.Check `json:"Checks,omitzero"`   // only for operators who pass ?troubles&checks
	// Followers are only for operators.
	Followers []Follower `json:"Followers,omitempty"`
	// NowUnixMs is the edge's time, to which SleepsAt relates. It is set together with Issues.
	NowUnixMs int64 `json:"Now,omitempty"`
}

// ListedFunction is a function's entry in an Overview.
type ListedFunction struct {
	FunctionStatus
	State  string `json:"State"`            // Ready, Starting or Asleep, or a dashboard.State if details are visible
	Reason string `json:"Reason"`           // explains the desired replica count; empty if hidden from the caller
	Paused bool   `json:"Paused,omitempty"` // false if hidden from the caller

	// Stopped is true while the function's container is stopped by hand. It is false if hidden from the caller.
	Stopped bool `json:"Stopped,omitempty"`
	// ReasonCode is the code of Reason.
	ReasonCode function.ReasonCode `json:"ReasonCode,omitempty"`
	// LastFailedStart is only for operators and internal callers.
	LastFailedStart function.FailedStart `json:"LastFailedStart,omitzero"`

	IssueKind function.IssueKind `json:"Trouble,omitempty"` // the most severe health issue
	IssueText string             `json:"TroubleText,omitempty"`

	// Like the health issues, these are only for operators who pass ?troubles.
	Address Address         `json:"Address,omitzero"`
	Ports   []portview.Port `json:"Ports,omitempty"`
	TCPOnly bool            `json:"TCPOnly,omitempty"` // the function has no HTTP routes
	// Unreachable says why edges cannot call the function, or is empty.
	Unreachable string `json:"Unreachable,omitempty"`
	FunctionSummary
}

// FunctionStatus is the response of /status-function. Clients rely on the order of its fields.
type FunctionStatus struct {
	NumberReady     int    `json:"NumberReady"`
	NumberRequested int    `json:"NumberRequested"` // the desired replica count
	PodType         string `json:"PodType"`         // the workload's kind, such as Deployment
	Visibility      string `json:"Visibility"`
	Name            string `json:"Name"`
}

// FunctionSummary holds the facts about a function that `slimfaas ls` shows in addition to its status.
type FunctionSummary struct {
	BlockedCalls uint64 `json:"Blocked,omitempty"`
	// SleepsAtUnixMs is when the function will scale to zero if it gets no more calls, or 0 if that is unknown.
	SleepsAtUnixMs int64  `json:"SleepsAt,omitempty"`
	DeadLetters    uint64 `json:"DeadLetters,omitempty"`
	// Connections counts the open TCP connections, across all edges.
	Connections int64 `json:"Connections,omitempty"`
	// Warning is the first warning about the function's annotations.
	Warning string `json:"Warning,omitempty"`
}

// Address is the address at which users reach a function, as far as the edge knows.
type Address struct {
	Port int    `json:"Port,omitempty"` // the public port as seen from outside its container
	Host string `json:"Host,omitempty"` // from the annotation SlimFaas/Host
	TLS  bool   `json:"TLS,omitempty"`  // the port serves HTTPS

	// BehindProxy is true if a reverse proxy serves the domain names, on a port that the edge does not know.
	BehindProxy bool `json:"-"`
}

// WithHost returns the address with a function's host name.
func (a Address) WithHost(host string) Address {
	a.Host = host
	if a.BehindProxy && host != "" && !strings.HasSuffix(host, ".localhost") {
		a.Port = 0
	}
	a.BehindProxy = false // so that an empty address is still omitted
	return a
}

// Link names another route of the edge.
type Link struct {
	Path        string `json:"Path"`
	Description string `json:"About"`
}
