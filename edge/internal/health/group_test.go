package health

import (
	"strings"
	"testing"
	"time"
)

func TestWaitForTurnIsStuckOnlyAfterTenMinutes(t *testing.T) {
	t.Parallel()
	since := time.Unix(1e9, 0)
	f := &Function{Name: "speech", GroupHolder: "llm", PendingSince: since, OldestAsyncDueAt: since}
	if issue, found := checkStuckCalls(f, since.Add(9*time.Minute)); found {
		t.Errorf("a normal wait is reported: %+v", issue)
	}
	issue, found := checkStuckCalls(f, since.Add(11*time.Minute))
	if !found || !strings.Contains(issue.Reason, "llm holds") {
		t.Errorf("a long wait: %+v", issue)
	}
}
