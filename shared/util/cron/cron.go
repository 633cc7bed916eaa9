// Package cron parses five-field cron expressions and computes when they fire, taking daylight saving time
// into account.
//
// The fields are minute, hour, day of month, month and day of week. Each is a list of `*`, `a` and `a-b`,
// each with an optional `/n`. Months and days of the week may be given by name (JAN, MON-FRI), `?` means `*`
// in a day field, and @hourly, @daily, @weekly, @monthly and @yearly replace the whole expression. If both
// day fields are restricted, a match of either is enough, as in Kubernetes; Vixie cron requires both if one
// of them starts with `*`. Advice describes the one difference from Kubernetes.
//
// A schedule with fixed hours (`30 2 * * *`) fires once a day even when the clocks change: a skipped time
// fires right after the gap, and a repeated time fires on its first occurrence. A schedule whose hour field
// starts with `*` fires in every hour that really passes.
package cron

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // container images have no zone files, and a host's may be outdated

	"github.com/robfig/cron/v3"
)

// starBit tells the cron library that a field is exactly `*`. If one day field has it, only the other day
// field is considered.
const starBit = 1 << 63

// Schedule is a parsed cron expression with its time zone. The zero value never fires; use Parse.
type Schedule struct {
	spec            cron.SpecSchedule // always evaluated in UTC; callers pass it local clock readings labeled as UTC
	zone            *time.Location
	hasWildcardHour bool // the hour field begins with `*`
}

// ErrNever is returned for a schedule that never fires, such as one for 31 February.
var ErrNever = errors.New("no date matches")

// FieldError describes an invalid field of a cron expression.
type FieldError struct {
	Field string // such as "hour"
	Text  string // as written
	Want  string // a description of the valid syntax
}

func (e *FieldError) Error() string {
	return fmt.Sprintf("%s %q: expected %s", e.Field, e.Text, e.Want)
}

// ZoneError is returned for a time zone that is not in the IANA database.
type ZoneError struct{ Zone string }

func (e *ZoneError) Error() string {
	return fmt.Sprintf("time zone %q: expected an IANA time zone, such as Europe/Paris", e.Zone)
}

// Parse parses a cron expression for the named time zone; an empty zone means UTC. The error is a *FieldError
// or a *ZoneError, wraps ErrNever, or reports a wrong number of fields.
func Parse(expression, zone string) (Schedule, error) {
	fieldTexts := strings.Fields(expression)
	if len(fieldTexts) == 1 && macros[strings.ToLower(fieldTexts[0])] != "" {
		fieldTexts = strings.Fields(macros[strings.ToLower(fieldTexts[0])])
	}
	if len(fieldTexts) != len(fieldSpecs) {
		return Schedule{}, fmt.Errorf("schedule %q has %d fields: expected 5 (minute hour day-of-month month day-of-week), "+
			"or a macro such as @daily", expression, len(fieldTexts))
	}
	var bits [len(fieldSpecs)]uint64
	for i, text := range fieldTexts {
		var err error
		bits[i], err = fieldSpecs[i].parse(text)
		if err != nil {
			return Schedule{}, err
		}
	}
	location, err := loadZone(zone)
	if err != nil {
		return Schedule{}, err
	}
	schedule := Schedule{
		spec: cron.SpecSchedule{
			// The fields are bit sets, so Second: 1 selects second 0.
			Second:   1,
			Minute:   bits[0],
			Hour:     bits[1],
			Dom:      bits[2],
			Month:    bits[3],
			Dow:      bits[4],
			Location: time.UTC,
		},
		zone:            location,
		hasWildcardHour: strings.HasPrefix(fieldTexts[1], "*"),
	}
	// Reject a schedule that never fires. The library searches only five years ahead, so the search starts in
	// a leap year in order to find 29 February.
	if schedule.spec.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return Schedule{}, fmt.Errorf("schedule %q is never due: %w", expression, ErrNever)
	}
	return schedule, nil
}

// zoneCache holds the loaded time zones by name, because loading one takes longer than the rest of parsing.
var zoneCache = struct {
	sync.Mutex

	loaded map[string]*time.Location
}{loaded: map[string]*time.Location{}}

// maxCachedZones bounds zoneCache. It exceeds the number of zones, because a zone's name can be spelled in
// several ways.
const maxCachedZones = 1_000

func loadZone(name string) (*time.Location, error) {
	if name == "" {
		return time.UTC, nil
	}
	zoneCache.Lock()
	defer zoneCache.Unlock()
	if cached := zoneCache.loaded[name]; cached != nil {
		return cached, nil
	}
	// "Local" is rejected because it differs between machines. LoadLocation itself rejects path traversal.
	location, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, &ZoneError{Zone: name}
	}
	if len(zoneCache.loaded) < maxCachedZones {
		zoneCache.loaded[name] = location
	}
	return location, nil
}

// macros maps the predefined schedules of a Kubernetes CronJob to their expressions.
var macros = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// fieldSpec describes one of the five cron fields: its range and the names of its values.
type fieldSpec struct {
	name       string
	min, max   int
	valueNames string // concatenated three-letter names, starting with that of min
}

var fieldSpecs = [5]fieldSpec{
	{"minute", 0, 59, ""}, {"hour", 0, 23, ""}, {"day of month", 1, 31, ""},
	{"month", 1, 12, "JANFEBMARAPRMAYJUNJULAUGSEPOCTNOVDEC"}, {"day of week", 0, 7, "SUNMONTUEWEDTHUFRISAT"},
}

// isDayField reports whether f is the day of month or the day of week, in which `?` is allowed.
func (f fieldSpec) isDayField() bool { return f.isDayOfWeek() || f.max == 31 }

// parseValue parses a number or a three-letter name.
func (f fieldSpec) parseValue(text string) (int, bool) {
	if len(text) == 3 {
		if i := strings.Index(f.valueNames, strings.ToUpper(text)); i >= 0 && i%3 == 0 {
			return f.min + i/3, true
		}
	}
	return parseDigits(text)
}

func (f fieldSpec) isDayOfWeek() bool { return f.max == 7 }

// parse returns a bit set of the values that text selects.
func (f fieldSpec) parse(text string) (uint64, error) {
	if text == "?" && f.isDayField() {
		text = "*"
	}
	var bits uint64
	for part := range strings.SplitSeq(text, ",") {
		first, last, step, ok := f.parseRange(part)
		if !ok {
			return 0, &FieldError{Field: f.name, Text: text, Want: f.describeSyntax()}
		}
		for value := first; value <= last; value += step {
			if f.isDayOfWeek() {
				bits |= 1 << (value % 7) // 0 and 7 are both Sunday
			} else {
				bits |= 1 << value
			}
		}
	}
	if text == "*" {
		bits |= starBit
	}
	return bits, nil
}

func (f fieldSpec) describeSyntax() string {
	names := ""
	if f.isDayOfWeek() {
		names = " (0 and 7 are Sunday) or names such as MON"
	} else if f.valueNames != "" {
		names = " or names such as JAN"
	}
	return fmt.Sprintf("numbers from %d to %d%s, as *, a or a-b, each with an optional /n, separated by commas",
		f.min, f.max, names)
}

// parseRange parses one list element: `*`, `a` or `a-b`, with an optional `/n`.
func (f fieldSpec) parseRange(part string) (first, last, step int, ok bool) {
	values, stepText, hasStep := strings.Cut(part, "/")
	step = 1
	if hasStep {
		step, ok = parseDigits(stepText)
		if !ok || step < 1 {
			return 0, 0, 0, false
		}
	}
	last = f.max
	if f.isDayOfWeek() {
		last = 6 // `*` and `a/n` end on Saturday
	}
	if values == "*" {
		return f.min, last, step, true
	}
	firstText, lastText, isRange := strings.Cut(values, "-")
	first, ok = f.parseValue(firstText)
	if !ok || first > f.max {
		return 0, 0, 0, false
	}
	switch {
	case isRange:
		last, ok = f.parseValue(lastText)
		if last == 0 && f.isDayOfWeek() && first > 0 {
			last = 7 // FRI-SUN
		}
		if !ok || last > f.max || last < first {
			return 0, 0, 0, false
		}
	case !hasStep:
		last = first
	case first == 0:
		first = f.min // `0/n` means `*/n`, also where the field begins at 1
	}
	return first, last, step, first >= f.min && first <= last
}

// parseDigits parses an unsigned number of at most four digits, which is more than any field needs.
func parseDigits(text string) (int, bool) {
	if text == "" || len(text) > 4 || strings.Trim(text, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.Atoi(text)
	return n, err == nil
}
