package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestDeploymentKeepsDependencyAwake(t *testing.T) {
	t.Parallel()
	// sleep has `slimfaas sleep` take effect 5 s ago.
	sleep := func(f *decide.Function, isForced bool) {
		f.ReplicaOverride = &decide.Override{
			ExpiresAt:        noon.Add(5 * time.Second),
			Force:            isForced,
			SleepRequestedAt: ago(5 * time.Second),
		}
		f.ForcedToSleepAt = ago(4 * time.Second)
	}
	for name, c := range map[string]struct {
		edit          func(*decide.Function)
		wantReplicas  int
		wantSleepEnds bool
	}{
		"past its idle timeout": {func(*decide.Function) {}, 1, false},
		"unless it is asleep":   {func(f *decide.Function) { f.DesiredReplicas = 0 }, 0, false},
		"unless it is paused":   {func(f *decide.Function) { f.Paused = true }, 0, false},
		"started after a sleep": {func(f *decide.Function) {
			sleep(f, false)
			f.DiscoveredOrStartedAt = ago(time.Second)
		}, 1, true},
		"started after a sleep by an up that replaces nothing": {func(f *decide.Function) {
			sleep(f, false)
			f.NeededByDeployment = ""
			f.DiscoveredOrStartedAt = ago(time.Second)
			f.ScaledFromZeroAt = ago(time.Second)
		}, 1, true},
		"unless it was only discovered after a sleep": {func(f *decide.Function) {
			sleep(f, false)
			f.NeededByDeployment = ""
			f.DiscoveredOrStartedAt = ago(time.Second)
		}, 0, false},
		"started after a forced sleep": {func(f *decide.Function) {
			sleep(f, true)
			f.DiscoveredOrStartedAt = ago(time.Second)
		}, 1, true},
		"unless a forced sleep follows its start": {func(f *decide.Function) { sleep(f, true) }, 0, false},
		"a sleep that follows its start waits": {func(f *decide.Function) {
			sleep(f, false)
			f.ForcedToSleepAt = time.Time{}
		}, 1, false},
	} {
		db := newFunction("db", func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
			f.DiscoveredOrStartedAt = ago(time.Hour)
			f.NeededByDeployment = "a migration is running"
			c.edit(f)
		})
		got := decide.NewEvaluator(noon, []*decide.Function{db}).Decide(db)
		if got.Replicas != c.wantReplicas {
			t.Errorf("%s: Replicas = %d (%s), want %d", name, got.Replicas, got.Reason, c.wantReplicas)
		}
		if got.EndsSleep != c.wantSleepEnds {
			t.Errorf("%s: EndsSleep = %t (%s), want %t", name, got.EndsSleep, got.Reason, c.wantSleepEnds)
		}
	}
}
