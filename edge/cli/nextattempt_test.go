package cli

import (
	"strings"
	"testing"
)

func TestExplainSaysWhatDueRetryWaitsFor(t *testing.T) {
	t.Parallel()
	for want, tc := range map[string]struct {
		inMs           int64
		ready, running int
	}{
		"in 5": {5000, 1, 1}, "no replica": {0, 0, 0}, "behind 1 call in progress": {0, 1, 1}, "due now": {0, 1, 0},
	} {
		var e explanation
		e.Inputs.NextAttemptInMs = &tc.inMs
		e.Inputs.Running = uint64(tc.running)
		e.Replicas.Ready = tc.ready
		if got := e.describeNextAttempt(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestExplainShowsCallsThatWaitForRateLimit(t *testing.T) {
	t.Parallel()
	for want, nextAttemptInMs := range map[string]*int64{"none": nil, "waiting for the rate limit": new(int64)} {
		result := explanation{RateLimit: "1/1h"}
		result.Inputs.NextAttemptInMs = nextAttemptInMs
		if row := result.detailRows("Asleep")[1]; row[0] != "  Open calls:" || row[1] != want {
			t.Errorf("got the row %q, want the calls to be %q", row, want)
		}
	}
}
