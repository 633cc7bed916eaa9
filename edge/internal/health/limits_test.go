package health

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func refusedBy(limit wire.QueueLimit, quota wire.Reason, function string) *wire.LimitReport {
	return &wire.LimitReport{Limit: limit, Quota: quota, Function: function, Allowed: 50, HasRefused: true}
}

func TestRefusalNamesItsLimitAndRemedy(t *testing.T) {
	t.Parallel()
	const backlog = "See the backlog with `slimfaas calls shop`"
	for _, c := range []struct {
		limit                *wire.LimitReport
		wantText, wantRemedy string
	}{
		{
			refusedBy(wire.QueueLimit_QUEUE_LIMIT_CALLS, 0, "shop"),
			"the queue's limit of 50 unfinished calls is reached. Of all functions, shop uses the most.", backlog,
		},
		{
			refusedBy(wire.QueueLimit_QUEUE_LIMIT_BYTES, wire.Reason_REASON_FUNCTION, "shop"),
			"warn: Async calls get 429, because the quota of 50 bytes for shop is reached.", backlog,
		},
		{
			refusedBy(wire.QueueLimit_QUEUE_LIMIT_KEYS, wire.Reason_REASON_OUTSIDE, "shop"),
			"the quota of 50 idempotency keys for external callers", "Raise QUEUE_MAX_IDEMPOTENCY_KEYS",
		},
		{
			refusedBy(wire.QueueLimit_QUEUE_LIMIT_DATA_KEYS, 0, ""),
			"Writes to /data get 429", "Raise QUEUE_MAX_IDEMPOTENCY_KEYS",
		},
		{
			refusedBy(wire.QueueLimit_QUEUE_LIMIT_UPLOADS, 0, ""),
			"the queue's limit of 50 bytes of unfinished uploads is reached", "Send fewer large bodies at once",
		},
	} {
		input := Input{Limits: []*wire.LimitReport{c.limit}}
		wantIssue(t, c.limit.String(), input, c.wantText)
		remedy := Find(input, now)[0].Remedy
		if !strings.HasPrefix(remedy, c.wantRemedy) || strings.Contains(remedy, "QUEUE_SHARE_PERCENT") {
			t.Errorf("remedy for %v = %q, want %q first, and no QUEUE_SHARE_PERCENT", c.limit, remedy, c.wantRemedy)
		}
	}
}

// A second issue would be a duplicate series, which fails the whole scrape.
func TestFunctionAtSeveralLimitsHasOneIssue(t *testing.T) {
	t.Parallel()
	issues := Find(Input{Limits: []*wire.LimitReport{
		refusedBy(wire.QueueLimit_QUEUE_LIMIT_CALLS, wire.Reason_REASON_FUNCTION, "shop"),
		refusedBy(wire.QueueLimit_QUEUE_LIMIT_KEYS, 0, "shop"),
	}}, now)
	if len(issues) != 1 || !strings.Contains(issues[0].Text, "calls for shop is reached. So is the queue's limit") ||
		!strings.Contains(issues[0].Remedy, "QUEUE_MAX_IDEMPOTENCY_KEYS") {
		t.Errorf("Find() = %+v, want one issue about both limits", issues)
	}
}

func TestScarceKeysAreOnlyANote(t *testing.T) {
	t.Parallel()
	scarce := refusedBy(wire.QueueLimit_QUEUE_LIMIT_KEYS, wire.Reason_REASON_FUNCTION, "shop")
	scarce.HasRefused = false
	scarce.Used = 41
	limits := []*wire.LimitReport{scarce}
	wantIssue(t, "scarce keys", Input{Limits: limits}, "")
	const want = "82% of the quota of 50 idempotency keys for shop is used."
	if notes := checkAsyncCalls(&Installation{Limits: limits}, now).Notes; len(notes) != 1 || notes[0].Text != want {
		t.Errorf("notes = %+v, want %q", notes, want)
	}
}

func TestRemedyNamesTheRetentionOfItsKeys(t *testing.T) {
	t.Parallel()
	for limit, want := range map[wire.QueueLimit]string{
		wire.QueueLimit_QUEUE_LIMIT_KEYS:      "kept for 24 hours",
		wire.QueueLimit_QUEUE_LIMIT_DATA_KEYS: "kept for 10 minutes",
	} {
		if got := keysRemedy(&wire.LimitReport{Limit: limit}); !strings.Contains(got, want) {
			t.Errorf("remedy for %v = %q, want it to contain %q", limit, got, want)
		}
	}
}
