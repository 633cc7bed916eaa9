package decide_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestWakeCause(t *testing.T) {
	t.Parallel()
	type edit = func(db, app *decide.Function)
	for name, c := range map[string]struct {
		edit     edit
		wantKind function.ActivityKind
		wantText string
	}{
		"a waiting request": {
			func(db, _ *decide.Function) { db.OpenCalls.WaitingForReplica = 1 }, function.ActivityRequest, "a call",
		},
		"a wake that precedes the edge's load report": {
			func(db, _ *decide.Function) { db.LastWakeRequestAt = noon }, function.ActivityRequest, "a call",
		},
		"a queued call": {func(db, _ *decide.Function) {
			db.AsyncCalls.Queued = 1
			db.LastWakeRequestAt = noon
		}, function.ActivityAsyncCall, "a queued call"},
		"a job": {func(db, _ *decide.Function) {
			db.NeededByJob = true
			db.LastWakeRequestAt = noon
		}, function.ActivityDependent, "a job"},
		"a dependent": {
			func(_, app *decide.Function) { app.LastWakeRequestAt = noon }, function.ActivityDependent, "app, which depends",
		},
		"a schedule": {func(db, _ *decide.Function) {
			db.Spec.Schedule.TimeZoneID = "UTC"
			db.Spec.Schedule.Default.WakeUp = []string{"12:00"}
		}, function.ActivitySchedule, "its schedule"},
		"an override": {func(db, _ *decide.Function) {
			db.ReplicaOverride = &decide.Override{Replicas: 2, ExpiresAt: noon.Add(time.Minute)}
		}, function.ActivityOperator, "an operator asked for 2"},
		"wake-all": {
			func(db, _ *decide.Function) { db.KeepAwakeStage = decide.WakeAfterDependencies },
			function.ActivityOperator, "wake-all",
		},
		"the minimum": {
			func(db, _ *decide.Function) { db.Spec.ReplicasMin = 1 }, function.ActivityMinimum, "ReplicasMin is 1",
		},
		"the minimum under its other name": {func(db, _ *decide.Function) {
			db.Spec.ReplicasMin = 1
			db.Spec.ReplicasMinFrom = function.AnnotationMinIdleReplicas
		}, function.ActivityMinimum, "MinIdleReplicas is 1"},
		"docker start": {func(db, _ *decide.Function) {
			db.DesiredReplicas = 1
			db.DiscoveredOrStartedAt = noon
		}, function.ActivityPlatform, "outside SlimFaas"},
	} {
		db := newFunction("db", nil)
		app := newFunction("app", func(f *decide.Function) { f.Spec.DependsOn = []string{"db"} })
		c.edit(db, app)
		kind, text := decide.NewEvaluator(noon, []*decide.Function{app, db}).WakeCause(db)
		if kind != c.wantKind || !strings.Contains(text, c.wantText) {
			t.Errorf("%s: WakeCause() = %s, %q, want %s with %q", name, kind, text, c.wantKind, c.wantText)
		}
	}
}
