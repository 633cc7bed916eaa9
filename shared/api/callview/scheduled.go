package callview

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Schedule describes an entry of a function's SlimFaas/Schedules.
type Schedule struct {
	Schedule string `json:"Schedule"`
	TimeZone string `json:"TimeZone"`
	Method   string `json:"Method"`
	Path     string `json:"Path"`
	// NextAt is the next due time in RFC 3339, with the offset of TimeZone. It is empty if that is years away.
	NextAt string `json:"NextAt,omitempty"`
	// Problem says why calls cannot be made now, or why Last is unknown.
	Problem string         `json:"Problem,omitempty"`
	Last    *ScheduledCall `json:"Last,omitempty"`
}

// ScheduledCall is the latest call of a schedule. Its fields are like those of Status.
type ScheduledCall struct {
	ID         string `json:"Id"`
	DueAt      string `json:"DueAt"` // formatted like Schedule.NextAt
	State      string `json:"State"`
	LastStatus uint32 `json:"LastStatus,omitempty"`
	LastError  string `json:"LastError,omitempty"`
}

// NewSchedule returns what follows from the entry alone.
func NewSchedule(entry function.ScheduledCall, now time.Time) Schedule {
	s := Schedule{Schedule: entry.Schedule, TimeZone: entry.TimeZone, Method: entry.Method, Path: entry.Path}
	if next := entry.Next(now); !next.IsZero() {
		s.NextAt = next.Format(time.RFC3339)
	}
	return s
}
