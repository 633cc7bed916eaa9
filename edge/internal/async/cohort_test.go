package async

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyResultsOfLargeUnfinishedCohortsWait(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		size                  int
		ackLatency, wantDelay time.Duration
	}{
		{1, 3 * ms, 0},
		{minCohortSize - 1, 3 * ms, 0},
		{minCohortSize, 3 * ms, 3 * ms},
		{minCohortSize, 0, 0},
		{64, time.Minute, maxResultDelay},
	} {
		tracker := cohortTracker{ackLatency: c.ackLatency}
		for range minCohortSize - 1 { // neither earlier attempts nor those of other functions count
			tracker.join("f")
			tracker.join("other")
			tracker.join("other")
		}
		tracker.closeAll()
		var joined *cohort
		for range c.size {
			tracker.join("other")
			joined = tracker.join("f")
		}
		var got []time.Duration
		for range c.size {
			got = append(got, tracker.leave(joined))
		}
		if want := append(slices.Repeat([]time.Duration{c.wantDelay}, c.size-1), 0); !slices.Equal(got, want) {
			t.Errorf("cohort of %d with latency %v: delays %v, want %v", c.size, c.ackLatency, got, want)
		}
	}
}

func TestOneSmallCohortWaitsAfterLargeOne(t *testing.T) {
	t.Parallel()
	const latency = 3 * time.Millisecond
	tracker := cohortTracker{ackLatency: latency}
	for i, step := range []struct {
		size          int
		wantLastDelay time.Duration
	}{{1, 0}, {64, 0}, {minCohortSize, 0}, {2, 2 * latency}, {2, 0}, {1, 0}} {
		var joined *cohort
		for range step.size {
			joined = tracker.join("f")
		}
		var delay time.Duration
		for range step.size {
			delay = tracker.leave(joined)
		}
		tracker.closeAll()
		if delay != step.wantLastDelay {
			t.Errorf("cohort %d, of size %d: its last result waits %v, want %v", i, step.size, delay, step.wantLastDelay)
		}
	}
}

func TestSlowAttemptDelaysItsCohortByOneCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const commitLatency = 3 * time.Millisecond
		d := New(Options{})
		d.conn = &connection{wakeWriter: notify.NewSignal()}
		var attempts []*attempt
		for i := range minCohortSize + 1 {
			a := &attempt{attemptKey: attemptKey{fencingToken: uint64(i)}, cohort: d.cohorts.join("f")}
			d.heldAttempts[a.attemptKey] = a
			attempts = append(attempts, a)
		}
		checkSentTogether := func(finished []*attempt, wantDelay time.Duration) {
			t.Helper()
			finishedAt := time.Now()
			d.mu.Lock()
			for _, a := range finished {
				d.setResultLocked(a, newResult(a, wire.TryOutcome_TRY_OUTCOME_ANSWERED, ""))
			}
			d.mu.Unlock()
			<-d.conn.wakeWriter
			sent := d.takePendingMessages(d.conn, false, false)
			if delay := time.Since(finishedAt); len(sent) != len(finished) || delay != wantDelay {
				t.Fatalf("%d results sent after %v, want %d after %v", len(sent), delay, len(finished), wantDelay)
			}
		}
		checkSentTogether(attempts[:1], 0) // the latency is not known yet
		<-time.After(commitLatency)
		d.handleResultAck(&wire.ResultAck{Id: attempts[0].id[:], Code: wire.Code_CODE_OK})
		checkSentTogether(attempts[1:4], commitLatency)
		checkSentTogether(attempts[4:6], commitLatency)
		checkSentTogether(attempts[6:], 0)
	})
}
