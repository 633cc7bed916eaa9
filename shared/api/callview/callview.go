// Package callview defines the JSON representation of an async call. Both the edge (the proxy) and the queue
// (the service that stores async calls) return it to callers and operators.
package callview

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Status is the state of an async call as returned by /async-calls. Unknown values are null. A "try" in the
// field names is one attempt to deliver the call to its function.
type Status struct {
	ID         string  `json:"Id"`
	Function   string  `json:"Function"`
	State      string  `json:"State"`
	Tries      uint32  `json:"Tries"`
	MaxTries   uint32  `json:"MaxTries"`
	EnqueuedAt *string `json:"EnqueuedAt"`
	StartedAt  *string `json:"StartedAt"`
	NextTryAt  *string `json:"NextTryAt"`
	FinishedAt *string `json:"FinishedAt"`
	LastStatus *uint32 `json:"LastStatus"` // HTTP status of the latest attempt
	LastError  *string `json:"LastError"`
	// Stream and MessageID are present only if the call delivers a stream message.
	Stream    string `json:"Stream,omitempty"`
	MessageID string `json:"MessageId,omitempty"`
	// WaitsForOrderingKey is true while another call with the same ordering key has to finish first.
	WaitsForOrderingKey bool `json:"WaitsForOrderingKey,omitempty"`
	// Paused is true while no attempt can start, because the function or one of its dependencies is paused.
	Paused bool `json:"Paused,omitempty"`
}

// StateName returns the name that people see for the call's state. It is more specific than State. The dashboard uses
// the same names.
func (s Status) StateName() string {
	switch {
	case s.WaitsForOrderingKey:
		return "Blocked"
	case s.State == "Waiting" && s.StartedAt != nil:
		return "Retrying"
	case s.State == "Waiting":
		return "Delayed"
	}
	return s.State
}

// NotePause sets Paused, given whether a pause keeps the call's function from running.
func (s *Status) NotePause(isFunctionPaused bool) {
	s.Paused = isFunctionPaused && (s.State == "Queued" || s.State == "Waiting")
}

// HeaderRetention is the header in which a list of finished calls says how many seconds they are retained.
const HeaderRetention = "SlimFaas-Retention"

// With count=true, a list of calls has their total number in HeaderCount, and a token that stands for them in
// HeaderCounted. A bulk action that gets the token as its counted parameter touches no other calls.
const (
	HeaderCount   = "SlimFaas-Count"
	HeaderCounted = "SlimFaas-Counted"
)

// States maps call states to their names in the API.
var States = map[wire.CallState]string{
	wire.CallState_CALL_STATE_QUEUED:    "Queued",
	wire.CallState_CALL_STATE_RUNNING:   "Running",
	wire.CallState_CALL_STATE_AWAITING:  "Running", // the function responded with 202, and its callback is outstanding
	wire.CallState_CALL_STATE_WAITING:   "Waiting", // the call waits for its scheduled time or for a retry
	wire.CallState_CALL_STATE_SUCCEEDED: "Succeeded",
	wire.CallState_CALL_STATE_DEAD:      "Dead", // failed permanently
	wire.CallState_CALL_STATE_CANCELLED: "Cancelled",
}

// Line is one row of the list of async calls that operators see. It adds details of the request to Status.
type Line struct {
	Status
	// Method and Path are empty if the request is no longer stored.
	Method  string `json:"Method"`
	Path    string `json:"Path"`
	Size    uint64 `json:"Size"`    // size of the request in bytes, including its header
	Replica string `json:"Replica"` // the replica that is processing the call, if any
	// LastResponse is the beginning of the last response to a dead letter, or to a call that is being retried.
	LastResponse string `json:"LastResponse,omitempty"`
	// OrderingKey is empty if the request is no longer stored. BlockedBy is the ID of the call that holds the key.
	OrderingKey string `json:"OrderingKey,omitempty"`
	BlockedBy   string `json:"BlockedBy,omitempty"`
}

// NewLine converts the queue's description of a call to a Line.
func NewLine(id callid.ID, c *wire.Call) Line {
	line := Line{Status: NewStatus(id, c), Size: c.GetSize(), Replica: c.GetReplica(), LastResponse: c.GetLastResponse()}
	line.Method, line.Path = ParseRequestPrefix(c.GetRequestPrefix())
	line.OrderingKey = c.GetOrderingKey()
	if holder := c.GetBlockedBy(); len(holder) == len(id) {
		line.BlockedBy = callid.ID(holder).String()
	}
	return line
}

// NewStatus converts the queue's description of a call to a Status.
func NewStatus(id callid.ID, c *wire.Call) Status {
	s := Status{
		ID:                  id.String(),
		Function:            c.GetFunction(),
		State:               States[c.GetState()],
		Tries:               c.GetTries(),
		MaxTries:            c.GetMaxTries(),
		EnqueuedAt:          FormatTime(c.GetEnqueuedUnixMs()),
		StartedAt:           FormatTime(c.GetStartedUnixMs()),
		NextTryAt:           FormatTime(c.GetNextTryUnixMs()),
		FinishedAt:          FormatTime(c.GetFinishedUnixMs()),
		Stream:              c.GetStream(),
		MessageID:           c.GetStreamMessageId(),
		WaitsForOrderingKey: len(c.GetBlockedBy()) > 0,
	}
	if status := c.GetLastStatus(); status != 0 {
		s.LastStatus = &status
	}
	if text := c.GetLastError(); text != "" {
		s.LastError = &text
	}
	return s
}

// FormatTime formats Unix milliseconds as RFC 3339 in UTC. It returns nil for 0.
func FormatTime(unixMs int64) *string {
	if unixMs == 0 {
		return nil
	}
	text := time.UnixMilli(unixMs).UTC().Format("2006-01-02T15:04:05.000Z07:00")
	return &text
}
