package health

import (
	"strings"
	"testing"
	"time"
)

func TestCallsToStoppedFunctionAreStuckOnlyAfterTenMinutes(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for waited, want := range map[time.Duration]bool{9 * time.Minute: false, 11 * time.Minute: true} {
		f := &Function{Name: "web", StoppedBy: "db", OldestAsyncDueAt: now.Add(-waited)}
		issue, got := checkStuckCalls(f, now)
		if got != want || (got && !strings.Contains(issue.Remedy, "docker compose start")) {
			t.Errorf("after %v: stuck = %t with the remedy %q, want %t and a start", waited, got, issue.Remedy, want)
		}
	}
}
