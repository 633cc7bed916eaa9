package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestCronJobWithPodResourcesGetsNoWarning(t *testing.T) {
	report, err := CheckFile(t.Context(), []byte(`apiVersion: batch/v1
kind: CronJob
metadata: {name: report, annotations: {SlimFaas/Job: "true"}}
spec: {jobTemplate: {spec: {template: {spec: {resources: {limits: {memory: 2Gi}}, containers: [{name: main}]}}}}}
`), Source{})
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Findings) > 0 {
		t.Errorf("findings = %v, want none", report.Findings)
	}
}

func TestCronJobNameAndResources(t *testing.T) {
	const requests = "{requests: {cpu: 1}}"
	for _, tc := range []struct {
		name, isJob, resources, want string
		isError                      bool
	}{
		{"a", "true", requests, "", false},
		{strings.Repeat("a", 52), "true", "{limits: {memory: 1Gi}}", "", false},
		{strings.Repeat("a", 53), "true", requests, "52", true},
		{"a.b", "true", requests, "dot", true},
		{"report", "true", "{}", "100Mi", false},
		{"report", "true", "null", "100Mi", false},
		{"a.b", "false", "{}", "not a function", false},
	} {
		report, err := CheckFile(t.Context(), fmt.Appendf(nil, `apiVersion: batch/v1
kind: CronJob
metadata: {name: %s, annotations: {SlimFaas/Job: %q}}
spec: {jobTemplate: {spec: {template: {spec: {containers: [{resources: %s}]}}}}}
`, tc.name, tc.isJob, tc.resources), Source{})
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(fmt.Sprint(report.Findings), tc.want) {
			t.Errorf("%+v: findings = %v, want them to contain %q", tc, report.Findings, tc.want)
		}
		if wantNone := tc.want == ""; (len(report.Findings) == 0) != wantNone {
			t.Errorf("%+v: findings = %v, want none: %t", tc, report.Findings, wantNone)
		}
		if got := report.HasErrors(); got != tc.isError {
			t.Errorf("%+v: HasErrors() of %v = %t, want %t", tc, report.Findings, got, tc.isError)
		}
	}
}
