package decide_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestWakeGroup(t *testing.T) {
	t.Parallel()
	type fn = *decide.Function
	start := func(functions ...fn) {
		for _, f := range functions {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
		}
	}
	// startSlowly has web called some time ago, and worker starting since then.
	startSlowly := func(since time.Duration, web, worker fn) {
		start(web)
		web.LastObservedActivityAt = ago(since)
		worker.DesiredReplicas = 1
		worker.DiscoveredOrStartedAt = ago(since)
	}
	// Before edit, web has a pending request if isCalled is set.
	for name, c := range map[string]struct {
		isCalled bool
		edit     func(web, worker, db fn)
		want     string
	}{
		"all start at once":       {true, func(_, _, _ fn) {}, "web worker db"},
		"another namespace":       {true, func(_, _, db fn) { db.Namespace = "other" }, "web worker"},
		"another group":           {true, func(_, _, db fn) { db.Spec.WakeGroup = "b" }, "web worker"},
		"DependsOn orders starts": {true, func(_, worker, _ fn) { worker.Spec.DependsOn = []string{"db"} }, "web db"},
		"a broken member":         {true, func(_, _, db fn) { db.HasInvalidConfig = true }, "web worker"},
		"a paused member":         {true, func(_, _, db fn) { db.Paused = true }, "web worker"},
		"a finished member":       {true, func(_, _, db fn) { db.RanToCompletion = true }, "web worker"},
		"each has its own timeout": {false, func(web, worker, db fn) {
			start(web, worker, db)
			web.LastKnownActivityAt = ago(time.Minute)
			worker.Spec.TimeoutSecondBeforeSetReplicasMin = 61
		}, "worker"},
		"being awake or restarting is not shared": {false, func(web, worker, db fn) {
			start(web, worker, db)
			db.Spec.ReplicasMin = 1
			worker.ReadySince = noon
		}, "worker db"},
		"a slow start holds members, but wakes none": {false, func(web, worker, _ fn) {
			startSlowly(5*time.Minute, web, worker)
		}, "web worker"},
		"timeouts begin when the last is ready": {false, func(web, worker, _ fn) {
			startSlowly(5*time.Minute, web, worker)
			start(worker)
			worker.ReadySince = ago(time.Second)
		}, "web worker"},
		"all sleep after a slow start": {false, func(web, worker, _ fn) {
			startSlowly(5*time.Minute, web, worker)
			start(worker)
			worker.ReadySince = ago(2 * time.Minute)
		}, ""},
		"a failed start holds none": {false, func(web, worker, _ fn) { startSlowly(time.Hour, web, worker) }, ""},
		"a wake outlasts a slow dependency": {false, func(web, worker, db fn) {
			start(web, db)
			web.LastObservedActivityAt = ago(5 * time.Minute)
			worker.Spec.DependsOn = []string{"db"}
			worker.WaitedForDependencies = true
		}, "web worker db"},
		"a TCP connection is not shared": {false, func(web, worker, db fn) {
			start(web, worker, db)
			db.OpenCalls = decide.OpenCalls{InFlight: 2, Streams: 2, Connections: 2}
			db.LastObservedActivityAt = noon
			db.SharedActivity = &decide.SharedActivity{}
		}, "db"},
		"a deployment's need is not shared": {false, func(_, _, db fn) {
			start(db)
			db.NeededByDeployment = "a migration is running"
		}, "db"},
		"a request beside a TCP port is shared": {false, func(_, _, db fn) {
			start(db)
			db.LastKnownActivityAt = noon
			db.SharedActivity = &decide.SharedActivity{LastRequestAt: noon}
		}, "web worker db"},
	} {
		var members []fn
		for _, name := range []string{"web", "worker", "db"} {
			members = append(members, newFunction(name, func(f fn) { f.Spec.WakeGroup = "a" }))
		}
		if c.isCalled {
			members[0].OpenCalls.WaitingForReplica = 1
		}
		c.edit(members[0], members[1], members[2])
		var running []string
		for _, f := range members {
			if decide.NewEvaluator(noon, members).Decide(f).Replicas > 0 {
				running = append(running, f.Name)
			}
		}
		if got := strings.Join(running, " "); got != c.want {
			t.Errorf("%s: %q run, want %q", name, got, c.want)
		}
	}
}

func TestReconnectingMemberDoesNotWakeItsGroup(t *testing.T) {
	t.Parallel()
	var wakes decide.SharedWakes
	for _, wakeAt := range []time.Time{{}, ago(time.Second), noon.Add(time.Second)} { // the edge repeats a wake
		if got := wakes.Observe(wakeAt, noon); !got.IsZero() {
			t.Errorf("Observe(%v) = %v, want no shared wake", wakeAt, got)
		}
	}
	later := noon.Add(time.Minute)
	if got := wakes.Observe(later, noon); !got.Equal(later) {
		t.Errorf("shared wake of a sleeping group = %v, want %v", got, later)
	}
}
