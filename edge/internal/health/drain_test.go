package health

import (
	"strings"
	"testing"
	"time"
)

func TestWaitForDrainIsStuckOnlyAfterTenMinutes(t *testing.T) {
	t.Parallel()
	since := time.Unix(1e9, 0)
	for _, f := range []*Function{
		{Name: "sync", IsDraining: true, PendingSince: since},
		{Name: "async", IsDraining: true, OldestAsyncDueAt: since},
	} {
		if issue, found := checkStuckCalls(f, since.Add(9*time.Minute)); found {
			t.Errorf("a normal drain is reported: %+v", issue)
		}
		issue, found := checkStuckCalls(f, since.Add(11*time.Minute))
		if !found || !strings.Contains(issue.Reason, "draining") || strings.Contains(issue.Remedy, "restart") {
			t.Errorf("%s: a long drain: %+v", f.Name, issue)
		}
		f.ReadySince = since
		if _, found := checkStuckCalls(f, since.Add(35*time.Second)); !found {
			t.Errorf("%s: a draining replica hides that the ready ones take no calls", f.Name)
		}
	}
}

func TestWaitWithinALongerDrainTimeoutIsNotStuck(t *testing.T) {
	t.Parallel()
	since := time.Unix(1e9, 0)
	for _, f := range []*Function{{Name: "own", IsDraining: true}, {Name: "holder's", GroupHolder: "llm"}} {
		f.OldestAsyncDueAt = since
		f.LongestDrain = time.Hour
		for waited, want := range map[time.Duration]bool{59 * time.Minute: false, 61 * time.Minute: true} {
			if _, found := checkStuckCalls(f, since.Add(waited)); found != want {
				t.Errorf("%s drain after %s: stuck is %t", f.Name, waited, found)
			}
		}
	}
}
