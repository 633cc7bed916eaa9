package overdue

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
)

var midnight = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// at returns a time of day, such as 1h5m, or the zero time for "".
func at(timeOfDay string) time.Time {
	offset, err := time.ParseDuration(timeOfDay)
	if err != nil {
		return time.Time{}
	}
	return midnight.Add(offset)
}

func parse(t *testing.T, expression string) cron.Schedule {
	t.Helper()
	times, err := cron.Parse(expression, "UTC")
	if err != nil {
		t.Fatal(err)
	}
	return times
}

func TestJudgeNamesWhatStopsTheWorkNow(t *testing.T) {
	t.Parallel()
	failed := Verdict{Cause: Failed, Detail: "exit status 1"}
	cancelled := Verdict{Cause: Cancelled}
	refused := Verdict{Cause: Refused, Detail: "status 503"}
	short := Wait{CouldStartAt: at("55m"), Reason: "no slot", Run: "b", BlockingRun: "a"}
	long := short
	long.CouldStartAt = at("54m59s")
	for name, c := range map[string]struct {
		progress Progress
		want     Verdict
	}{
		"nothing":                {Progress{}, Verdict{}},
		"a wait of five minutes": {Progress{Wait: short}, Verdict{}},
		"a failure":              {Progress{Last: failed, Wait: short}, failed},
		"a cancellation":         {Progress{Last: cancelled, Wait: short}, Verdict{Cancelled, "no slot", "", "a"}},
		"a skip after a failure": {Progress{Last: failed, WasSkipped: true}, Verdict{Cause: Skipped}},
		"a refusal and a skip":   {Progress{WasSkipped: true, Refusal: refused}, refused},
		"a longer wait":          {Progress{failed, true, refused, long}, Verdict{NotStarted, "no slot", "b", "a"}},
	} {
		if got := Judge(c.progress, at("1h")); got != c.want {
			t.Errorf("Judge(%s) = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestUnhandledSeparatesSkippedFromDueTimes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		deadline                  time.Duration
		now, wantSkipped, wantDue string
	}{
		{0, "1h59m", "", ""},
		{0, "4h30m", "", "2h"},
		{10 * time.Minute, "2h9m", "", "2h"},
		{10 * time.Minute, "2h11m", "2h", ""},
		{10 * time.Minute, "4h5m", "3h", "4h"},
	} {
		skipped, due := Unhandled(parse(t, "@hourly"), c.deadline, at("1h"), at(c.now))
		if !skipped.Equal(at(c.wantSkipped)) || !due.Equal(at(c.wantDue)) {
			t.Errorf("Unhandled(deadline %v, at %s) = %v, %v; want %q, %q",
				c.deadline, c.now, skipped, due, c.wantSkipped, c.wantDue)
		}
	}
}

func TestExcuseEndsAtTheNextTimeOrAfterSixHours(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ schedule, since, want string }{
		{"* * * * *", "1h", "1h1m"},
		{"@hourly", "1h20m", "2h"},
		{"@daily", "0h", "6h"},
		{"@daily", "22h", "24h"},
	} {
		if got := ExcusedUntil(parse(t, c.schedule), at(c.since)); !got.Equal(at(c.want)) {
			t.Errorf("ExcusedUntil(%q, %s) = %v, want %s", c.schedule, c.since, got, c.want)
		}
	}
	if got := ExcusedUntil(cron.Schedule{}, at("1h")); !got.Equal(at("7h")) {
		t.Errorf("ExcusedUntil(a schedule without a next time, 1h) = %v, want 7h", got)
	}
}

func TestOnlyFailingSchedulesAreOverdue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status Status
		want   time.Duration
	}{
		{Status{DueAt: at("1h")}, 0},
		{Status{Verdict: Verdict{Cause: Failed}, DueAt: at("1h")}, time.Hour},
		{Status{Verdict: Verdict{Cause: Failed}, DueAt: at("2h")}, time.Millisecond},
	} {
		if got := c.status.OverdueBy(at("2h")); got != c.want {
			t.Errorf("OverdueBy(2h) of %+v = %v, want %v", c.status, got, c.want)
		}
		if got := c.status.Failure(); (got != nil) != (c.want > 0) {
			t.Errorf("Failure() of %+v = %v, want one only if it is overdue", c.status, got)
		}
	}
}

func TestFirstFailingListsEachJobAndFunctionOnce(t *testing.T) {
	t.Parallel()
	failed := Verdict{Cause: Failed}
	var got []string
	for _, status := range FirstFailing([]Status{
		{Job: "report", Schedule: "healthy"},
		{Job: "report", Schedule: "first", Verdict: failed},
		{Job: "report", Schedule: "second", Verdict: failed},
		{Job: "backup", Schedule: "of the job", Verdict: failed},
		{Function: "backup", Schedule: "of the function", Verdict: failed},
	}) {
		got = append(got, status.Schedule)
	}
	if want := []string{"of the job", "of the function", "first"}; !slices.Equal(got, want) {
		t.Errorf("FirstFailing() = %q, want %q", got, want)
	}
}
