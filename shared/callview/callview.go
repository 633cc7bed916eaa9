// Package callview is an async call as callers and operators read it in JSON. Edges and the queue answer with it.
package callview

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Status is the object of /async-calls; null is unknown.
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
	LastStatus *uint32 `json:"LastStatus"`
	LastError  *string `json:"LastError"`
}

// States are the names that people read.
var States = map[wire.CallState]string{
	wire.CallState_CALL_STATE_QUEUED:    "Queued",
	wire.CallState_CALL_STATE_RUNNING:   "Running",
	wire.CallState_CALL_STATE_AWAITING:  "Running",
	wire.CallState_CALL_STATE_WAITING:   "Waiting",
	wire.CallState_CALL_STATE_SUCCEEDED: "Succeeded",
	wire.CallState_CALL_STATE_DEAD:      "Dead",
	wire.CallState_CALL_STATE_CANCELLED: "Cancelled",
}

// Line is a call as operators see it.
type Line struct {
	Status
	// Method and Path are those of the request; empty: it is not kept any more.
	Method  string `json:"Method"`
	Path    string `json:"Path"`
	Size    uint64 `json:"Size"`    // of the request in bytes, with its headers
	Replica string `json:"Replica"` // that has the call now; empty: none
}

// LineOf a call that the queue has described.
func LineOf(id callid.ID, c *wire.Call) Line {
	line := Line{Status: StatusOf(id, c), Size: c.GetSize(), Replica: c.GetReplica()}
	line.Method, line.Path = Beginning(c.GetBeginning())
	return line
}

// StatusOf a call that the queue has described.
func StatusOf(id callid.ID, c *wire.Call) Status {
	s := Status{
		ID: id.String(), Function: c.GetFunction(), State: States[c.GetState()],
		Tries: c.GetTries(), MaxTries: c.GetMaxTries(),
		EnqueuedAt: Instant(c.GetEnqueuedUnixMs()), StartedAt: Instant(c.GetStartedUnixMs()),
		NextTryAt: Instant(c.GetNextTryUnixMs()), FinishedAt: Instant(c.GetFinishedUnixMs()),
	}
	if status := c.GetLastStatus(); status != 0 {
		s.LastStatus = &status
	}
	if text := c.GetLastError(); text != "" {
		s.LastError = &text
	}
	return s
}

// Instant is RFC 3339 in UTC with milliseconds; nil for 0.
func Instant(unixMs int64) *string {
	if unixMs == 0 {
		return nil
	}
	text := time.UnixMilli(unixMs).UTC().Format("2006-01-02T15:04:05.000Z07:00")
	return &text
}
