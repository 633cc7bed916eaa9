package raftnode

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

func TestStatusPollIsSkippedOnlyWithoutChanges(t *testing.T) {
	t.Parallel()
	type status = admission.Status
	same := func(*status) {}
	for name, tc := range map[string]struct {
		name        string // the other node is "m"
		after       time.Duration
		own, remote func(*status)
		wantSkip    bool
	}{
		"no change":                  {"a", statusInterval, same, same, true},
		"clock and disk move a bit":  {"a", statusInterval, func(s *status) { s.UnixMs++; s.DiskUsedPercent++ }, same, true},
		"the lower name's turn":      {"a", idlePollInterval, same, same, false},
		"the higher name waits":      {"z", idleReversePollInterval - statusInterval, same, same, true},
		"the higher name's turn":     {"z", idleReversePollInterval, same, same, false},
		"more is committed":          {"z", statusInterval, func(s *status) { s.CommitIndex++ }, same, false},
		"this disk fills":            {"z", statusInterval, func(s *status) { s.DiskLevel++ }, same, false},
		"the other disk fills":       {"z", statusInterval, same, func(s *status) { s.DiskLevel++ }, false},
		"the other node has started": {"z", statusInterval, same, func(s *status) { s.Incarnation = "new" }, false},
	} {
		var c statusPollFilter
		now := time.Unix(1000, 0)
		own := status{State: admission.Admitted.String()}
		remote := own
		if c.canSkip(tc.name, "m", now, own) {
			t.Fatal("the first poll was skipped")
		}
		c.recordResponse("m", now, own, remote)
		tc.own(&own)
		tc.remote(&remote)
		c.recordRequest("m", remote)
		for range 2 { // an unanswered poll is required again
			if got := c.canSkip(tc.name, "m", now.Add(tc.after), own); got != tc.wantSkip {
				t.Errorf("%s: canSkip = %v, want %v", name, got, tc.wantSkip)
			}
		}
	}
}

func TestStatusPollIsNeverSkippedBeforeAdmission(t *testing.T) {
	t.Parallel()
	member := admission.Status{State: admission.Admitted.String()}
	other := admission.Status{State: admission.Unconfirmed.String()}
	for _, pair := range [][2]admission.Status{{member, other}, {other, member}} {
		var c statusPollFilter
		now := time.Unix(1000, 0)
		c.recordResponse("m", now, pair[0], pair[1])
		if c.canSkip("z", "m", now, pair[0]) {
			t.Errorf("a node in state %s skipped polling a node in state %s", pair[0].State, pair[1].State)
		}
	}
}
