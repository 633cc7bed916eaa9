package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
)

const (
	// MaxScheduleBytes is the largest JSON of one schedule, in bytes.
	MaxScheduleBytes = 8 << 10
	// MaxSchedules is the maximum number of schedules in one request.
	MaxSchedules = 1_000
)

// Schedule starts runs at the times of a cron expression.
type Schedule struct {
	Request
	Schedule string `json:"Schedule"`           // a five-field cron expression
	TimeZone string `json:"TimeZone,omitempty"` // an IANA zone; empty means UTC
	// ConcurrencyPolicy and StartingDeadlineSeconds work as in a Kubernetes CronJob. Like Since, they do not
	// exist in SlimFaas for .NET.
	ConcurrencyPolicy       ConcurrencyPolicy `json:"ConcurrencyPolicy,omitempty"`
	StartingDeadlineSeconds *int              `json:"StartingDeadlineSeconds,omitempty"` // 0 or nil means no deadline
	// Since is the schedule's start time in RFC 3339 format. If it is empty, the schedule starts when
	// SlimFaas first learns of it. If it is in the past, the latest missed occurrence runs immediately.
	Since string `json:"Since,omitempty"`
}

// ConcurrencyPolicy determines what happens if a schedule's previous run has not finished.
type ConcurrencyPolicy string

// Values of ConcurrencyPolicy. Empty is Allow.
const (
	Allow ConcurrencyPolicy = "Allow"
	// Forbid waits for the previous run, and then starts the latest missed one unless StartingDeadlineSeconds
	// has passed.
	Forbid  ConcurrencyPolicy = "Forbid"
	Replace ConcurrencyPolicy = "Replace" // cancel the previous run
)

// Check validates the schedule and returns its parsed cron expression. An error names the field, and wraps a
// *cron.ZoneError for an unknown time zone.
func (s Schedule) Check() (cron.Schedule, error) {
	parsed, err := cron.Parse(s.Schedule, s.TimeZone)
	if zoneErr := (*cron.ZoneError)(nil); errors.As(err, &zoneErr) {
		return cron.Schedule{}, fmt.Errorf("TimeZone: %w", err)
	}
	if err != nil {
		return cron.Schedule{}, fmt.Errorf("Schedule: %w", err)
	}
	if !slices.Contains([]ConcurrencyPolicy{"", Allow, Forbid, Replace}, s.ConcurrencyPolicy) {
		return cron.Schedule{}, invalidField("ConcurrencyPolicy", string(s.ConcurrencyPolicy), "Allow, Forbid or Replace")
	}
	if s.StartingDeadlineSeconds != nil && *s.StartingDeadlineSeconds < 0 {
		return cron.Schedule{}, invalidField("StartingDeadlineSeconds", fmt.Sprint(*s.StartingDeadlineSeconds),
			"seconds, at least 0")
	}
	if _, err := time.Parse(time.RFC3339, s.Since); err != nil && s.Since != "" {
		return cron.Schedule{}, invalidField("Since", s.Since, "a time such as 2026-12-24T18:00:00Z")
	}
	return parsed, nil
}

// Advice returns a warning for each valid schedule with a surprising effect. It is for checks before a deployment.
func (c Configuration) Advice() []string {
	var warnings []string
	for _, schedule := range c.Schedules {
		if advice := cron.Advice(schedule.Schedule); advice != "" {
			warnings = append(warnings, AnnotationSchedules+": "+advice)
		}
	}
	return warnings
}

// StartUnixMs returns Since in Unix milliseconds, or 0 if Since is empty.
func (s Schedule) StartUnixMs() int64 {
	since, err := time.Parse(time.RFC3339, s.Since)
	if err != nil {
		return 0
	}
	return max(1, since.UnixMilli())
}

// ParseSchedule decodes one schedule. Unlike ParseSchedules, it neither calls Check nor limits the size, so
// the result may be invalid. It does reject misspelled field names, because a schedule that silently runs in
// the wrong time zone is noticed late.
func ParseSchedule(body []byte) (Schedule, error) {
	var schedule *Schedule
	if err := decodeJSON(body, &schedule); err != nil {
		return Schedule{}, err
	}
	if schedule == nil {
		return Schedule{}, errors.New("the body is null: expected a JSON object, such as {\"Schedule\":\"0 0 * * *\"}")
	}
	return *schedule, checkMisspelledFields(body, *schedule)
}

// ParseSchedules parses and validates a request body that holds one schedule, or an array of them as returned
// by GET /job-schedules/{name}. isList reports whether it was an array. An unknown field is an error.
func ParseSchedules(body []byte) (schedules []Schedule, isList bool, err error) {
	rawSchedules := []json.RawMessage{body}
	isList = bytes.HasPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("["))
	if isList {
		rawSchedules = nil // otherwise decoding would overwrite body
		if err := decodeJSON(body, &rawSchedules); err != nil {
			return nil, isList, err
		}
		if len(rawSchedules) == 0 || len(rawSchedules) > MaxSchedules {
			return nil, isList, fmt.Errorf("the list has %d schedules: expected 1 to %d", len(rawSchedules), MaxSchedules)
		}
	}
	for i, raw := range rawSchedules {
		schedule, err := ParseSchedule(raw)
		if err == nil {
			err = checkScheduleFields(raw)
		}
		if err == nil {
			_, err = schedule.Check()
		}
		if err == nil && len(raw) > MaxScheduleBytes {
			err = fmt.Errorf("the schedule has %d bytes, the limit is %d", len(raw), MaxScheduleBytes)
		}
		if err != nil && isList {
			err = fmt.Errorf("schedule %d of the list: %w", i, err)
		}
		if err != nil {
			return nil, isList, err
		}
		schedules = append(schedules, schedule)
	}
	return schedules, isList, nil
}

// ExpandDefaults returns s as it is shown to callers, with unset fields taken from the configuration.
// StripDefaults reverses this, so a schedule can be read and posted back and still follow later changes of
// the configuration.
func (c Configuration) ExpandDefaults(s Schedule) Schedule {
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

// StripDefaults returns s as it is stored: each field whose value equals that of the configuration is
// cleared. See ExpandDefaults.
func (c Configuration) StripDefaults(s Schedule) Schedule {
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
