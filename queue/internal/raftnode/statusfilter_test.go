package raftnode

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// Nodes poll each other to exchange their statuses, normally every statusInterval, and less often while
// neither status changes. In a status, DiskLevel says which usage limit the disk has reached, and Incarnation
// identifies one run of the process.
func TestStatusPollIsSkippedOnlyWithoutChanges(t *testing.T) {
	t.Parallel()
	type status = admission.Status
	noChange := func(*status) {}
	for name, tc := range map[string]struct {
		ownName                 string // the peer is named "m"; the node with the lower name polls more often
		elapsed                 time.Duration
		changeOwn, changeRemote func(*status)
		wantSkip                bool
	}{
		"no change": {"a", statusInterval, noChange, noChange, true},
		"clock and disk move a bit": {"a", statusInterval, func(s *status) {
			s.UnixMs++
			s.DiskUsedPercent++
		}, noChange, true},
		"lower name, interval over":  {"a", idlePollInterval, noChange, noChange, false},
		"higher name, too early":     {"z", idleReversePollInterval - statusInterval, noChange, noChange, true},
		"higher name, interval over": {"z", idleReversePollInterval, noChange, noChange, false},
		"own commit index grows":     {"z", statusInterval, func(s *status) { s.CommitIndex++ }, noChange, false},
		"own disk level rises":       {"z", statusInterval, func(s *status) { s.DiskLevel++ }, noChange, false},
		"peer's disk level rises":    {"z", statusInterval, noChange, func(s *status) { s.DiskLevel++ }, false},
		"peer has restarted":         {"z", statusInterval, noChange, func(s *status) { s.Incarnation = "new" }, false},
	} {
		var filter statusPollFilter
		now := time.Unix(1000, 0)
		own := status{State: admission.Admitted.String()}
		remote := own
		if filter.trySkip(tc.ownName, "m", now, own) {
			t.Fatal("the first poll was skipped")
		}
		filter.recordResponse("m", now, own, remote)
		tc.changeOwn(&own)
		tc.changeRemote(&remote)
		// The peer's own poll delivers its new status.
		filter.recordRequest("m", remote)
		for range 2 { // no response is recorded in between, so a poll that was due must still be due
			if got := filter.trySkip(tc.ownName, "m", now.Add(tc.elapsed), own); got != tc.wantSkip {
				t.Errorf("%s: trySkip = %v, want %v", name, got, tc.wantSkip)
			}
		}
	}
}

// A restarted node is Unconfirmed, and does not vote, until its peers confirm that its log was not rolled
// back. It is then Admitted.
func TestStatusPollIsNeverSkippedBeforeAdmission(t *testing.T) {
	t.Parallel()
	admitted := admission.Status{State: admission.Admitted.String()}
	unconfirmed := admission.Status{State: admission.Unconfirmed.String()}
	for _, pair := range [][2]admission.Status{{admitted, unconfirmed}, {unconfirmed, admitted}} {
		var filter statusPollFilter
		now := time.Unix(1000, 0)
		filter.recordResponse("m", now, pair[0], pair[1])
		if filter.trySkip("z", "m", now, pair[0]) {
			t.Errorf("a node in state %s skipped polling a node in state %s", pair[0].State, pair[1].State)
		}
	}
}
