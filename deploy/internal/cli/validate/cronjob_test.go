package validate

import (
	"fmt"
	"strings"
	"testing"
)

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
		if !strings.Contains(fmt.Sprint(report.Findings), tc.want) || (len(report.Findings) == 0) != (tc.want == "") ||
			report.HasErrors() != tc.isError {
			t.Errorf("%+v: got %v", tc, report.Findings)
		}
	}
}
