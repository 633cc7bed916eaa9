package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestJobsSettingIsChecked(t *testing.T) {
	const job = `{"Configurations": {"backup": {"Image": "app"`
	for value, want := range map[string]string{
		job + `}}, "Schedules": {"backup": [{"Schedule": "0 3 * * *"}]}}`:  "",
		job + `}}, "Schedules": {"backup": [{"Schedule": "0 3 * * *",}]}}`: "all its jobs and schedules are ignored",
		job + `, "NumberParallelJob": "2"}}}`:                              "NumberParallelJob",
		job + `}}, "Schedules": {"backup": [{"Schedule": "0 3 * *"}]}}`:    "job backup",
		job + `}}, "Shedules": {}}`:                                        "warning: the unknown field Shedules is ignored",
	} {
		for _, format := range []string{
			"services: {slimfaas: {image: s, environment: {SlimFaas__JobsConfiguration: '%s'}}}",
			"services: {slimfaas: {image: s, environment: ['SCALER_JOBS_CONFIGURATION=%s']}}",
			"{kind: ConfigMap, data: {SlimFaas__JobsConfiguration: '%s'}}",
			"{kind: Secret, data: {SlimFaas__JobsConfiguration: e30=}, stringData: {SlimFaas__JobsConfiguration: '%s'}}",
			"{kind: Pod, spec: {containers: [{env: [{name: SlimFaas__JobsConfiguration, value: '%s'}]}]}}",
		} {
			file := fmt.Sprintf(format, value)
			report, err := CheckFile(t.Context(), []byte(file), Source{})
			if err != nil {
				t.Fatal(err)
			}
			got := report.Findings
			if len(got) != min(len(want), 1) || (want != "" && !strings.Contains(got[0].String(), want)) {
				t.Errorf("findings for %s = %v, want %q", file, got, want)
			}
		}
	}
}
