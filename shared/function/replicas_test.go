package function_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestMinimumsHaveTwoNames(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		annotations              string
		wantIdle, wantActive     int
		wantKey                  string
		wantProblem, wantWarning string
	}{
		{"ReplicasMin=1 ReplicasAtStart=2", 1, 2, "ReplicasMin", "", ""},
		{"MinIdleReplicas=1 MinActiveReplicas=2", 1, 2, "MinIdleReplicas", "", ""},
		{"MinIdleReplicas=1 ReplicasMin=1", 1, 1, "MinIdleReplicas", "", ""},
		{"MinIdleReplicas=0 ReplicasMin=1", 0, 1, "ReplicasMin", "", "SlimFaas/ReplicasMin is ignored"},
		{"MinActiveReplicas=3 ReplicasAtStart=x", 0, 3, "ReplicasMin", "", "SlimFaas/ReplicasAtStart is ignored"},
		{"MinIdleReplicas=-1 ReplicasMin=2", 2, 1, "ReplicasMin", `MinIdleReplicas="-1"`, ""},
	} {
		annotations := map[string]string{}
		for item := range strings.FieldsSeq(tt.annotations) {
			name, value, _ := strings.Cut(item, "=")
			annotations["SlimFaas/"+name] = value
		}
		spec := checkReview(t, annotations, tt.wantProblem, tt.wantWarning)
		if spec.ReplicasMin != tt.wantIdle || spec.ReplicasAtStart != tt.wantActive {
			t.Errorf("%s: minimums = %d and %d, want %d and %d",
				tt.annotations, spec.ReplicasMin, spec.ReplicasAtStart, tt.wantIdle, tt.wantActive)
		}
		if got := spec.ReplicasMinKey(); got != "SlimFaas/"+tt.wantKey {
			t.Errorf("%s: ReplicasMinKey() = %s, want SlimFaas/%s", tt.annotations, got, tt.wantKey)
		}
	}
}

func scheduleWith(rules string) string {
	return `{"TimeZoneID":"UTC","Default":{"ScaleDownTimeout":[` + rules + `]}}`
}

func TestScheduleSetsMinimums(t *testing.T) {
	t.Parallel()
	parsed := checkReview(t, map[string]string{
		function.AnnotationIdleTimeout:       "600",
		function.AnnotationMinIdleReplicas:   "1",
		function.AnnotationMinActiveReplicas: "2",
		function.AnnotationSchedule: scheduleWith(`
			{"Time":"08:00","MinIdleReplicas":3,"ReplicasMin":9,"MinActiveReplicas":5},
			{"Time":"12:00","Value":30,"ReplicasAtStart":4},
			{"Time":"16:00","Value":0,"MinIdleReplicas":-1},
			{"Time":"20:00","Value":null,"ReplicasMin":0}`),
	}, "MinIdleReplicas", "")
	spec, err := function.Decode(function.Encode(parsed))
	if err != nil {
		t.Fatal(err)
	}
	type settings struct {
		idle, active int
		idleTimeout  time.Duration
		key          string
	}
	for hour, want := range map[int]settings{
		1:  {0, 2, 10 * time.Minute, "the minimum in SlimFaas/Schedule"},
		9:  {3, 5, 10 * time.Minute, "the minimum in SlimFaas/Schedule"},
		13: {1, 4, 30 * time.Second, function.AnnotationMinIdleReplicas},
		17: {1, 2, 0, function.AnnotationMinIdleReplicas},
	} {
		now := time.Date(2026, 3, 10, hour, 0, 0, 0, time.UTC)
		at := spec.At(now)
		if got := (settings{at.ReplicasMin, at.ReplicasAtStart, at.IdleTimeout(now), at.ReplicasMinKey()}); got != want {
			t.Errorf("settings at %d:00 = %+v, want %+v", hour, got, want)
		}
	}
}

func TestExclusiveGroupRefusesMinimumsUnderEveryName(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ key, value string }{
		{function.AnnotationMinIdleReplicas, "1"},
		{function.AnnotationMinActiveReplicas, "2"},
		{function.AnnotationSchedule, scheduleWith(`{"MinIdleReplicas":1}`)},
		{function.AnnotationSchedule, scheduleWith(`{"MinActiveReplicas":2}`)},
	} {
		_, problems := function.Parse("f", map[string]string{function.AnnotationExclusiveGroup: "gpu0", tt.key: tt.value})
		if len(problems) != 1 || !strings.HasPrefix(problems[0].Key, tt.key) {
			t.Errorf("problems with %s = %v, want one about %s", tt.value, problems, tt.key)
		}
	}
}
