package health

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStalledQueue(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, tc := range map[string]struct {
		change func(*Function)
		want   string
	}{
		"attempts are no progress": {func(*Function) {}, "it is busy"},
		"within the timeout":       {func(f *Function) { f.Stall.AttemptTimeout = time.Hour }, ""},
		"waits for its group":      {func(f *Function) { f.GroupHolder = "llm" }, ""},
		"just resumed":             {func(f *Function) { f.ReadySince = now.Add(-time.Second) }, ""},
		"long Retry-After": {func(f *Function) {
			f.Stall.AttemptTimeout = time.Hour
			f.RecentCalls.LastAttemptAt = f.Stall.Since
		}, "it is busy"},
		"draining": {func(f *Function) {
			f.ReadySince = time.Time{}
			f.IsDraining = true
			f.Stall.Cause = wire.StallNoReplica
		}, "draining"},
	} {
		since := now.Add(-3 * time.Minute)
		f := Function{
			Name:             "f",
			ReadySince:       since,
			OldestAsyncDueAt: since,
			RecentCalls:      RecentCalls{LastAttemptAt: now},
			Stall:            Stall{Since: since, ObservedAt: now, Cause: wire.StallBusy, AttemptTimeout: 2 * time.Minute},
		}
		tc.change(&f)
		issue, found := checkStuckCalls(&f, now)
		if found != (tc.want != "") || !strings.Contains(issue.Reason, tc.want) {
			t.Errorf("%s: got %+v, want %q", name, issue, tc.want)
		}
	}
}

func TestAdviceForHangingCallsSkipsDrain(t *testing.T) {
	t.Parallel()
	f := Function{Name: "f", Stall: Stall{Cause: wire.StallNoResponse}}
	const want = "`slimfaas restart f --force`"
	if remedy := f.describeStall(time.Minute).Remedy; !strings.Contains(remedy, want) {
		t.Errorf("Remedy = %q, want it to contain %q", remedy, want)
	}
}

func TestReservedReplicaIsNotReportedAsHanging(t *testing.T) {
	t.Parallel()
	f := Function{Name: "f", Stall: Stall{Cause: wire.StallIsolation}}
	issue := f.describeStall(time.Minute)
	if want := "reserved"; !strings.Contains(issue.Reason, want) {
		t.Errorf("Reason = %q, want it to contain %q", issue.Reason, want)
	}
	if strings.Contains(issue.Remedy, "restart") {
		t.Errorf("Remedy = %q, want no advice to restart", issue.Remedy)
	}
}

func TestRestartIsAdvisedOnlyIfItWouldBeAccepted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		function Function
		want     string
	}{
		{Function{Name: "ordinary", ReadySince: secondsAgo(900)}, "slimfaas restart"},
		{Function{Name: "asleep", IsScaledExternally: true}, "SlimFaas does not start"},
		{Function{Name: "awake", IsScaledExternally: true, ReadySince: secondsAgo(900)}, "where they run"},
		{Function{Name: "protected", CannotScaleDown: true, ReadySince: secondsAgo(900)}, "where they run"},
	} {
		c.function.PendingSince = secondsAgo(600)
		issue, _ := checkStuckCalls(&c.function, now)
		if !strings.Contains(issue.Remedy, c.want) {
			t.Errorf("remedy for %s = %q, want one with %q", c.function.Name, issue.Remedy, c.want)
		}
	}
}
