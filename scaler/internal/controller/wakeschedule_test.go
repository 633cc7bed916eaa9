package controller

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestDescribeWakeSchedule(t *testing.T) {
	t.Parallel()
	for schedule, want := range map[string]string{
		`{}`:                               "",
		`{"Default":{"WakeUp":["08:00"]}}`: "08:00 on all days (GB)",
		`{"TimeZoneID":"UTC","Default":{"Days":"Sat-Sun","WakeUp":["08:00"]}}`: "08:00 on Sat, Sun (UTC)",
	} {
		spec, _ := function.Parse("f", map[string]string{"SlimFaas/Schedule": schedule})
		if got := describeWakeSchedule(spec.Schedule); got != want {
			t.Errorf("%s: got %q, want %q", schedule, got, want)
		}
	}
}
