package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/cron"
)

const (
	// MaxSchedule is the largest JSON of one schedule, in bytes.
	MaxSchedule = 8 << 10
	// MaxSchedules is how many one request may have.
	MaxSchedules = 1_000
)

// Schedule starts runs by the clock.
type Schedule struct {
	Request
	Schedule string `json:"Schedule"`           // five fields, see package cron
	TimeZone string `json:"TimeZone,omitempty"` // of the IANA database; empty: UTC
	// ConcurrencyPolicy and StartingDeadlineSeconds (ours) mean what they mean for a CronJob of Kubernetes.
	ConcurrencyPolicy       ConcurrencyPolicy `json:"ConcurrencyPolicy,omitempty"`
	StartingDeadlineSeconds *int              `json:"StartingDeadlineSeconds,omitempty"` // 0 or absent: however late
	// Since (ours) is when the schedule begins, as RFC 3339 has it. Empty: when it is first seen. Of the instants between then and now, the
	// latest was missed, and runs at once.
	Since string `json:"Since,omitempty"`
}

// ConcurrencyPolicy says what happens when the run before of the same schedule has not ended.
type ConcurrencyPolicy string

// Values of ConcurrencyPolicy. Empty is Allow.
const (
	Allow   ConcurrencyPolicy = "Allow"
	Forbid  ConcurrencyPolicy = "Forbid"  // nothing is started meanwhile. Afterwards the latest instant runs, if StartingDeadlineSeconds allows
	Replace ConcurrencyPolicy = "Replace" // the run before is cancelled
)

// Check says what is wrong with a schedule, with the name of the field. An unknown zone is a *cron.ZoneError.
func (s Schedule) Check() (cron.Schedule, error) {
	due, err := cron.Parse(s.Schedule, s.TimeZone)
	if zone := (*cron.ZoneError)(nil); errors.As(err, &zone) {
		return cron.Schedule{}, fmt.Errorf("TimeZone: %w", err)
	}
	if err != nil {
		return cron.Schedule{}, fmt.Errorf("Schedule: %w", err)
	}
	if !slices.Contains([]ConcurrencyPolicy{"", Allow, Forbid, Replace}, s.ConcurrencyPolicy) {
		return cron.Schedule{}, wrong("ConcurrencyPolicy", string(s.ConcurrencyPolicy), "Allow, Forbid or Replace")
	}
	if s.StartingDeadlineSeconds != nil && *s.StartingDeadlineSeconds < 0 {
		return cron.Schedule{}, wrong("StartingDeadlineSeconds", fmt.Sprint(*s.StartingDeadlineSeconds), "seconds, at least 0")
	}
	if _, err := time.Parse(time.RFC3339, s.Since); err != nil && s.Since != "" {
		return cron.Schedule{}, wrong("Since", s.Since, "a time such as 2026-12-24T18:00:00Z")
	}
	return due, nil
}

// Begins is when the schedule begins, in UTC milliseconds; 0: when it is first seen.
func (s Schedule) Begins() int64 {
	since, err := time.Parse(time.RFC3339, s.Since)
	if err != nil {
		return 0
	}
	return max(1, since.UnixMilli())
}

// ParseSchedule reads a schedule: a request for a run, with Schedule and what belongs to it. A member that is nearly one of these is a
// mistake: a schedule that runs in another time zone than its writer thinks is noticed late.
func ParseSchedule(body []byte) (Schedule, error) {
	var schedule *Schedule
	if err := decode(body, &schedule); err != nil {
		return Schedule{}, err
	}
	if schedule == nil {
		return Schedule{}, errors.New("the body is null: expected a JSON object, such as {\"Schedule\":\"0 0 * * *\"}")
	}
	return *schedule, misspelt(body, *schedule)
}

// ParseSchedules reads the body of a request for schedules: one, or a list of them as GET /job-schedules/{name} gives it (listed). They are
// checked.
func ParseSchedules(body []byte) (all []Schedule, listed bool, err error) {
	written := []json.RawMessage{body}
	listed = bytes.HasPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("["))
	if listed {
		written = nil // else the first item would be written over the body
		if err := decode(body, &written); err != nil {
			return nil, listed, err
		}
		if len(written) == 0 || len(written) > MaxSchedules {
			return nil, listed, fmt.Errorf("the list has %d schedules: expected 1 to %d", len(written), MaxSchedules)
		}
	}
	for i, one := range written {
		schedule, err := ParseSchedule(one)
		if err == nil {
			_, err = schedule.Check()
		}
		if err == nil && len(one) > MaxSchedule {
			err = fmt.Errorf("the schedule has %d bytes, the limit is %d", len(one), MaxSchedule)
		}
		if err != nil && listed {
			err = fmt.Errorf("schedule %d of the list: %w", i, err)
		}
		if err != nil {
			return nil, listed, err
		}
		all = append(all, schedule)
	}
	return all, listed, nil
}

// Shown is a schedule as callers see it: what it leaves to the configuration, with the configuration's values. Kept is the way back: what
// equals the configuration is left to it. So a schedule that was read can be written again, and still follows its configuration.
func (c Configuration) Shown(s Schedule) Schedule {
	if s.BackoffLimit == nil {
		s.BackoffLimit = c.BackoffLimit
	}
	if s.TtlSecondsAfterFinished == nil {
		s.TtlSecondsAfterFinished = c.TtlSecondsAfterFinished
	}
	if s.RestartPolicy == "" {
		s.RestartPolicy = c.RestartPolicy
	}
	return s
}

// Kept is the schedule to be stored: see Shown.
func (c Configuration) Kept(s Schedule) Schedule {
	if s.BackoffLimit != nil && *s.BackoffLimit == *c.BackoffLimit {
		s.BackoffLimit = nil
	}
	if s.TtlSecondsAfterFinished != nil && *s.TtlSecondsAfterFinished == *c.TtlSecondsAfterFinished {
		s.TtlSecondsAfterFinished = nil
	}
	if s.RestartPolicy == c.RestartPolicy {
		s.RestartPolicy = ""
	}
	if len(s.DependsOn) == 0 {
		s.DependsOn = nil // GET shows an empty list where none is given
	}
	return s
}
