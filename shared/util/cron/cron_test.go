package cron

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func mustParseTime(t *testing.T, text string) time.Time {
	t.Helper()
	instant, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return instant
}

func mustParse(t *testing.T, expression, zone string) Schedule {
	t.Helper()
	schedule, err := Parse(expression, zone)
	if err != nil {
		t.Fatalf("Parse(%q, %q): %v", expression, zone, err)
	}
	return schedule
}

func TestGrammar(t *testing.T) {
	start := mustParseTime(t, "2026-01-01T00:00:00Z") // a Thursday
	// Each value lists the next times at which the schedule fires, as day of January, "T" and time of day.
	for expression, want := range map[string]string{
		"5/15 * * * *":      "01T00:05 01T00:20 01T00:35 01T00:50 01T01:05",
		"0/20 * * * *":      "01T00:20 01T00:40 01T01:00",
		"0 0 0/5 * *":       "06T00:00 11T00:00 16T00:00", // the 1st is not after the start
		"0 0 * * 5-7":       "02T00:00 03T00:00 04T00:00 09T00:00",
		"0 0 * * 5/1":       "02T00:00 03T00:00 09T00:00",
		"0 0 * * 0":         "04T00:00 11T00:00",
		"0 0 * * 7":         "04T00:00 11T00:00",
		"0 0 10 * 5":        "02T00:00 09T00:00 10T00:00", // either day is enough
		"0 0 10 * */1":      "02T00:00 03T00:00",          // unlike `*`, `*/1` counts as a restricted day field
		"1,3-4 0 * * *":     "01T00:01 01T00:03 01T00:04 02T00:01",
		"  0  12 * * * ":    "01T12:00 02T12:00",
		"0 8 * * MON-FRI":   "01T08:00 02T08:00 05T08:00",
		"0 8 * * Fri-Sun":   "02T08:00 03T08:00 04T08:00 09T08:00",
		"0 8 ? JAN mon,wed": "05T08:00 07T08:00 12T08:00",
		"@Daily":            "02T00:00 03T00:00",
		"@hourly":           "01T01:00 01T02:00",
	} {
		schedule, from := mustParse(t, expression, ""), start
		for next := range strings.FieldsSeq(want) {
			from = schedule.Next(from)
			if from.Format("02T15:04") != next {
				t.Errorf("%q: %s, want %s", expression, from, next)
				break
			}
		}
	}
}

func TestParseErrorNamesInvalidField(t *testing.T) {
	for expression, field := range map[string]string{
		"*/0 * * * *": "minute", "60 * * * *": "minute", "5-1 * * * *": "minute", "1,,2 * * * *": "minute",
		"+5 * * * *": "minute", "-5 * * * *": "minute",
		"99999999999999999999 * * * *": "minute", "1/ * * * *": "minute", "* 24 * * *": "hour", "* * 0 * *": "day of month",
		"? * * * *":  "minute",
		"* * 32 * *": "day of month", "* * * JANU *": "month", "* * * ANF *": "month", "* * * 13 *": "month",
		"* * * * MONDAY": "day of week", "* * * * 8": "day of week", "* * * * 7/1": "day of week",
	} {
		var fieldErr *FieldError
		if _, err := Parse(expression, ""); !errors.As(err, &fieldErr) || fieldErr.Field != field {
			t.Errorf("%q: got %v, want an error for field %q", expression, err, field)
		}
	}
	for _, expression := range []string{"", "@reboot", "@daily x", "* * * *", "* * * * * *"} {
		if _, err := Parse(expression, ""); err == nil {
			t.Errorf("%q was accepted", expression)
		}
	}
	if _, err := Parse("0 0 31 2 *", ""); !errors.Is(err, ErrNever) {
		t.Errorf("31 February: %v", err)
	}
	for _, zone := range []string{"europe/paris", "+01:00", "CET+1", " ", "Local", "../etc/passwd", "Mars/Base"} {
		var zoneErr *ZoneError
		if _, err := Parse("0 0 * * *", zone); !errors.As(err, &zoneErr) || zoneErr.Zone != zone {
			t.Errorf("zone %q: %v", zone, err)
		}
	}
}

func TestLatest(t *testing.T) {
	for _, c := range []struct{ expression, now, want string }{
		{"0 0 * * *", "2024-06-09T12:34:56Z", "2024-06-09T00:00:00Z"},
		{"0 12 * * *", "2024-06-09T12:00:00Z", "2024-06-09T12:00:00Z"},
		{"0 12 * * *", "2024-06-09T11:59:00Z", "2024-06-08T12:00:00Z"},
		{"*/15 * * * *", "2024-06-09T12:46:00Z", "2024-06-09T12:45:00Z"},
		{"0 0 * * 0", "2024-06-10T00:00:00Z", "2024-06-09T00:00:00Z"},
		{"0 0 31 12 *", "2023-12-31T23:59:59Z", "2023-12-31T00:00:00Z"},
		{"0 12 10 * 5", "2024-05-18T12:00:00Z", "2024-05-17T12:00:00Z"},
		{"0 * * * *", "2024-03-31T01:59:00Z", "2024-03-31T01:00:00Z"},
		{"0 0 29 2 *", "2027-03-01T00:00:00Z", "2024-02-29T00:00:00Z"},
	} {
		schedule, now := mustParse(t, c.expression, ""), mustParseTime(t, c.now)
		if got := schedule.Latest(time.Time{}, now); !got.Equal(mustParseTime(t, c.want)) {
			t.Errorf("%q at %s: %s, want %s", c.expression, c.now, got, c.want)
		}
		if got := schedule.Latest(mustParseTime(t, c.want), now); !got.IsZero() {
			t.Errorf("%q at %s, known to be run at %s: %s", c.expression, c.now, c.want, got)
		}
	}
}

func TestNext(t *testing.T) {
	for _, c := range []struct{ expression, zone, now, want string }{
		{"45 * * * *", "", "2026-01-15T12:30:00Z", "2026-01-15T12:45:00Z"},
		{"15 * * * *", "", "2026-01-15T12:50:00Z", "2026-01-15T13:15:00Z"},
		{"0 8 * * *", "", "2026-01-15T15:00:00Z", "2026-01-16T08:00:00Z"},
		{"*/2 * * * *", "", "2026-01-15T12:01:10Z", "2026-01-15T12:02:00Z"},
		{"0 0 31 * *", "", "2026-01-31T00:00:00Z", "2026-03-31T00:00:00Z"},
		{"0 0 29 2 *", "", "2026-01-31T00:00:00Z", "2028-02-29T00:00:00Z"},
		// Paris skips 2:00 to 3:00 on 29 March 2026, and has it twice on 25 October.
		{"30 2 * * *", "Europe/Paris", "2026-03-28T12:00:00Z", "2026-03-29T01:00:00Z"},
		{"30 2 * * *", "Europe/Paris", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"},
		{"0 3 * * *", "Europe/Paris", "2026-03-28T12:00:00Z", "2026-03-29T01:00:00Z"},
		{"30 2 * * *", "Europe/Paris", "2026-10-24T12:00:00Z", "2026-10-25T00:30:00Z"},
		{"30 2 * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"},
		{"30 2 * * *", "Europe/Paris", "2026-10-25T01:10:00Z", "2026-10-26T01:30:00Z"},
		{"30 * * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"},
		{"30 * * * *", "Europe/Paris", "2026-03-29T00:30:00Z", "2026-03-29T01:30:00Z"},
		{"0 */3 * * *", "Europe/Paris", "2026-03-28T23:30:00Z", "2026-03-29T01:00:00Z"},
		// New York skips 2:00 to 3:00 on 8 March 2026, and has 1:00 to 2:00 twice on 1 November.
		{"30 2 * * *", "America/New_York", "2026-03-07T12:00:00Z", "2026-03-08T07:00:00Z"},
		{"30 2 * * *", "America/New_York", "2026-03-08T07:00:00Z", "2026-03-09T06:30:00Z"},
		{"30 1 * * *", "America/New_York", "2026-10-31T12:00:00Z", "2026-11-01T05:30:00Z"},
		{"30 1 * * *", "America/New_York", "2026-11-01T05:30:00Z", "2026-11-02T06:30:00Z"},
		{"30 * * * *", "America/New_York", "2026-11-01T05:30:00Z", "2026-11-01T06:30:00Z"},
		// Lord Howe Island changes by half an hour: from 2:00 to 2:30 on 4 October 2026, and from 2:00 to 1:30 on 5 April.
		{"15 2 * * *", "Australia/Lord_Howe", "2026-10-03T12:00:00Z", "2026-10-03T15:30:00Z"},
		{"45 1 * * *", "Australia/Lord_Howe", "2026-04-04T12:00:00Z", "2026-04-04T14:45:00Z"},
		{"45 1 * * *", "Australia/Lord_Howe", "2026-04-04T14:45:00Z", "2026-04-05T15:15:00Z"},
		{"45 * * * *", "Australia/Lord_Howe", "2026-04-04T14:45:00Z", "2026-04-04T15:15:00Z"},
		// Apia left out the whole of 30 December 2011.
		{"0 9 30 12 *", "Pacific/Apia", "2011-12-30T00:00:00Z", "2011-12-30T10:00:00Z"},
	} {
		if got := mustParse(t, c.expression, c.zone).Next(mustParseTime(t, c.now)); !got.Equal(mustParseTime(t, c.want)) {
			t.Errorf("%q in %q after %s: %s, want %s", c.expression, c.zone, c.now, got.UTC().Format(time.RFC3339), c.want)
		}
	}
}

// A schedule with fixed hours fires exactly once a day. One whose hour field starts with `*` fires in every
// minute whose local time matches.
func TestFullYearAcrossDSTTransitions(t *testing.T) {
	for _, zone := range []string{
		"UTC", "Europe/Paris", "America/New_York", "Australia/Lord_Howe", "America/Sao_Paulo", "Africa/Casablanca",
	} {
		location, err := time.LoadLocation(zone)
		if err != nil {
			t.Fatal(err)
		}
		start := time.Date(2026, 1, 1, 0, 0, 0, 0, location)
		end := start.AddDate(1, 0, 0)
		for _, expression := range []string{"30 0 * * *", "30 1 * * *", "15 2 * * *", "0 3 * * *"} {
			days := 0
			for firesAt := mustParse(t, expression, zone).Next(start); firesAt.Before(end); firesAt = mustParse(t, expression,
				zone).Next(firesAt) {
				days++
			}
			if days != 365 {
				t.Errorf("%q in %s: %d times in 365 days", expression, zone, days)
			}
		}
		schedule := mustParse(t, "0,30 */2 * * *", zone)
		firesAt := schedule.Next(start)
		for minute := start.Add(time.Minute); minute.Before(end); minute = minute.Add(time.Minute) {
			if local := minute.In(location); local.Hour()%2 != 0 || local.Minute()%30 != 0 {
				continue
			}
			if !firesAt.Equal(minute) {
				t.Fatalf("every second hour in %s: due at %s, want %s", zone, firesAt.In(location), minute.In(location))
			}
			firesAt = schedule.Next(firesAt)
		}
	}
}
