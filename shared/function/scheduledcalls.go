package function

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// AnnotationSchedules lists a function's scheduled calls. Jobs have an annotation of the same name.
const AnnotationSchedules = "SlimFaas/Schedules"

const (
	maxScheduledCalls     = 100
	maxScheduledPathBytes = 2048
	scheduledCallsExample = `[{"Schedule": "0 3 * * *", "Path": "/cleanup"}]`
	// scheduledCallsHint is for those who put a cron schedule into SlimFaas/Schedule.
	scheduledCallsHint = "for calls on a cron schedule, use " + AnnotationSchedules + ": '" + scheduledCallsExample + "'"
)

var (
	scheduledCallFields = []string{
		"Schedule", "Path", "Method", "TimeZone", "StartingDeadlineSeconds", "Since", "ConcurrencyPolicy",
	}
	scheduledCallMethods = []string{"POST", "GET", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"}
)

// ScheduledCall is an async call that is made at the times of a cron expression. The fields that it shares with
// job.Schedule have the same meaning.
type ScheduledCall struct {
	Schedule                string `json:"Schedule"`
	TimeZone                string `json:"TimeZone"`
	Method                  string `json:"Method"`
	Path                    string `json:"Path"` // as in a request line, so it may have a query
	StartingDeadlineSeconds int    `json:"StartingDeadlineSeconds,omitempty"`
	Since                   string `json:"Since,omitempty"`
}

// Start returns the time in Since, or the zero time.
func (c ScheduledCall) Start() time.Time {
	since, _ := time.Parse(time.RFC3339, c.Since)
	return since
}

// Next returns the first due time after t, in the entry's time zone. It is zero if there is none within years.
func (c ScheduledCall) Next(t time.Time) time.Time {
	times, err := cron.Parse(c.Schedule, c.TimeZone)
	zone, zoneErr := loadZone(c.TimeZone)
	if err != nil || zoneErr != nil {
		return time.Time{}
	}
	if start := c.Start(); start.After(t) {
		t = start
	}
	return times.Next(t).In(zone)
}

// readScheduledCalls returns the valid entries of SlimFaas/Schedules. No mistake in it stops the function. Messages
// never quote the whole annotation, because someone may have put credentials there.
func (a annotationSet) readScheduledCalls(isTCPOnly bool) (calls []ScheduledCall) {
	text, ok := a.text(AnnotationSchedules)
	if !ok {
		return nil
	}
	var entries []any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if !json.Valid([]byte(text)) || decoder.Decode(&entries) != nil {
		if strings.Contains(strings.ToLower(text), "path") {
			a.diag.tolerate("no call is scheduled", Problem{AnnotationSchedules, "…",
				"a JSON array without comments and trailing commas, such as " + scheduledCallsExample})
		} else {
			a.warnNoPath(AnnotationSchedules)
		}
		return nil
	}
	warnRepeatedField(AnnotationSchedules, text, a.diag)
	for i, value := range entries {
		entry := newScheduleEntry(fmt.Sprintf("%s[%d]", AnnotationSchedules, i), value)
		if _, hasPath := entry.get("Path"); !hasPath {
			a.warnNoPath(entry.path)
			continue
		}
		call := readScheduledCall(entry)
		if isTCPOnly {
			entry.diag.addProblem(entry.path, call.Schedule, "a function that serves HTTP, but it has only TCP ports")
		}
		if len(calls) == maxScheduledCalls {
			entry.diag.addProblem(entry.path, call.Schedule, "at most %d entries", maxScheduledCalls)
		}
		switch {
		case len(entry.diag.problems) > 0:
			a.diag.tolerate("such an entry makes no calls", entry.diag.problems...)
		case slices.ContainsFunc(calls, func(other ScheduledCall) bool { return other.Key() == call.Key() }):
			a.diag.addWarning("%s is ignored: it repeats an earlier entry", entry.path)
		default:
			calls = append(calls, call)
		}
	}
	return calls
}

// Key identifies an entry among those of its function. The queue stores the entry's progress under it.
func (c ScheduledCall) Key() string {
	return strings.Join([]string{c.Method, c.Path, c.TimeZone, c.Schedule}, " ")
}

func (a annotationSet) warnNoPath(key string) {
	a.diag.addWarning("%s is ignored: a function's scheduled call needs a Path, as in %s; "+
		"to wake it by time of day, use %s", key, scheduledCallsExample, AnnotationSchedule)
}

// newScheduleEntry returns an entry with diagnostics of its own. As in a job's schedule, field names ignore case.
func newScheduleEntry(path string, value any) section {
	entry := section{path: path, fields: map[string]any{}, knownFields: map[string]bool{}, diag: &diagnostics{}}
	fields, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		i := slices.IndexFunc(scheduledCallFields, func(known string) bool { return strings.EqualFold(known, name) })
		if i >= 0 {
			entry.fields[scheduledCallFields[i]] = fields[name]
			continue
		}
		// Without the field, the call would be made at another time or with another meaning than intended.
		expected := "only " + strings.Join(scheduledCallFields, ", ") + " (a scheduled call has no headers or body)"
		if suggestion := userinput.ClosestMatch(name, scheduledCallFields); suggestion != "" {
			expected = "the name " + suggestion
		}
		entry.diag.addProblem(path+"."+abbreviate(name), "…", "%s", expected)
	}
	return entry
}

func readScheduledCall(entry section) ScheduledCall {
	call := ScheduledCall{
		Schedule: strings.Join(strings.Fields(entry.text("Schedule", "")), " "),
		TimeZone: entry.text("TimeZone", ""),
		Method:   strings.ToUpper(entry.text("Method", "POST")),
		Path:     entry.text("Path", ""),
		Since:    entry.text("Since", ""),
	}
	if call.TimeZone == "" {
		call.TimeZone = "UTC"
	}
	if seconds := entry.optionalWhole("StartingDeadlineSeconds", atLeast(0, "seconds")); seconds != nil {
		call.StartingDeadlineSeconds = *seconds
	}
	reject := func(field, value, expected string) {
		entry.diag.addProblem(entry.path+"."+field, value, "%s", expected)
	}
	_, err := cron.Parse(call.Schedule, call.TimeZone)
	if zoneErr := (*cron.ZoneError)(nil); errors.As(err, &zoneErr) {
		reject("TimeZone", call.TimeZone, "an IANA time zone, such as Europe/Paris")
	} else if err != nil {
		reject("Schedule", call.Schedule, fmt.Sprintf("a cron expression such as 0 3 * * * (%.250s)", err))
	}
	if !isRequestTarget(call.Path) {
		reject("Path", call.Path, fmt.Sprintf("a percent-encoded path of at most %d bytes that begins with /, "+
			"such as /cleanup?days=30", maxScheduledPathBytes))
	}
	if !slices.Contains(scheduledCallMethods, call.Method) {
		reject("Method", call.Method, "one of "+strings.Join(scheduledCallMethods, ", "))
	}
	if call.Since != "" && call.Start().IsZero() {
		reject("Since", call.Since, "a time such as 2026-12-24T18:00:00Z")
	}
	if policy := entry.text("ConcurrencyPolicy", "Forbid"); policy != "Forbid" {
		reject("ConcurrencyPolicy", policy, "Forbid, because a scheduled call waits for the previous one")
	}
	return call
}

// isRequestTarget reports whether text is a path, with an optional query, that can stand in a request line.
func isRequestTarget(text string) bool {
	_, err := url.ParseRequestURI(text)
	return err == nil && len(text) <= maxScheduledPathBytes &&
		strings.HasPrefix(text, "/") && !strings.HasPrefix(text, "//") &&
		!strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '#' })
}
