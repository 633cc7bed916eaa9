package up

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A statusTracker turns the successive states of one function into messages for the user. The rows are
// consecutive updates of one tracker. It reports a crash (LocalBackoff: waiting to be restarted) at once, but
// a slow start only after the problem has lasted for problemReportDelay.
func TestStatusTrackerReportsEachChangeOnce(t *testing.T) {
	t.Parallel()
	tracker := &statusTracker{}
	startedAt := time.Now()
	oneReplica := func(state, detail string) []wire.LocalReplica {
		return []wire.LocalReplica{{Name: "fn-shop-0", State: state, Detail: detail}}
	}
	for _, c := range []struct {
		elapsedSeconds  int
		desiredReplicas int
		replicas        []wire.LocalReplica
		want            []string
	}{
		{0, 1, oneReplica(wire.LocalStarting, ""), nil},
		{1, 1, oneReplica(wire.LocalStarting, "no port"), nil},
		{3, 1, oneReplica(wire.LocalStarting, "no port"), nil},
		{7, 1, oneReplica(wire.LocalStarting, "no port"), []string{"is not ready yet: no port"}},
		{8, 1, oneReplica(wire.LocalStarting, "no port"), nil},
		{9, 1, oneReplica(wire.LocalBackoff, "exit status 1; crash 1"), []string{"is down: exit status 1; crash 1"}},
		{9, 1, oneReplica(wire.LocalBackoff, "exit status 1; crash 1"), nil},
		{10, 1, oneReplica(wire.LocalReady, ""), []string{"is awake"}},
		{11, 0, oneReplica(wire.LocalStopping, ""), []string{"is asleep; the next call wakes it"}},
		{12, 0, nil, nil},
		{13, 1, oneReplica(wire.LocalReady, ""), []string{"is awake"}},
		{14, 1, oneReplica(wire.LocalStopping, ""), nil}, // a restart
		{15, 1, oneReplica(wire.LocalReady, ""), []string{"is awake"}},
	} {
		now := startedAt.Add(time.Duration(c.elapsedSeconds) * time.Second)
		got := append(tracker.takeOverdueMessages(now),
			tracker.update(&wire.LocalWorkload{Name: "shop", DesiredReplicas: c.desiredReplicas, Replicas: c.replicas}, now)...)
		if !slices.Equal(got, c.want) {
			t.Errorf("after %d s: %q, want %q", c.elapsedSeconds, got, c.want)
		}
	}
}

// A function that is being restarted briefly wants no replicas, like one that has been scaled to zero.
func TestRestartIsNotReportedAsSleep(t *testing.T) {
	t.Parallel()
	tracker := &statusTracker{desiredReplicas: 1}
	if got := tracker.update(&wire.LocalWorkload{Restarting: true}, time.Now()); len(got) > 0 {
		t.Errorf("a restart is reported as %q", got)
	}
}
