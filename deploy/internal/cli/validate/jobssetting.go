package validate

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/job"
)

// jobsSettingNames are the names of the environment variable that defines jobs.
var jobsSettingNames = []string{job.SettingName, "SCALER_JOBS_CONFIGURATION", "SLIMFAAS_JOBS_CONFIGURATION"}

// checkJobsSettings checks that variable wherever a document sets it: as a key of a mapping, as in a ConfigMap or in
// Compose, as NAME=VALUE in a list, or as a name and a value, as in a container's env.
func (r *Report) checkJobsSettings(n *yaml.Node) {
	if kind := mappingValue(n, "kind"); kind != nil && kind.Value == "Secret" {
		n = mappingValue(n, "stringData") // data is in base64
	}
	if n == nil {
		return
	}
	if name, value := mappingValue(n, "name"), mappingValue(n, "value"); name != nil && value != nil {
		r.checkJobsSetting(name.Value, value.Value, value.Line)
	}
	for i, child := range n.Content {
		switch {
		case n.Kind != yaml.MappingNode:
			name, value, _ := strings.Cut(child.Value, "=")
			r.checkJobsSetting(name, value, child.Line)
			r.checkJobsSettings(child)
		case i%2 == 1 && !strings.HasPrefix(n.Content[i-1].Value, "x-"): // checked where an alias uses it
			r.checkJobsSetting(n.Content[i-1].Value, child.Value, child.Line)
			r.checkJobsSettings(child)
		}
	}
}

func (r *Report) checkJobsSetting(name, value string, line int) {
	isVariable := strings.HasPrefix(value, "$") // whose value is not in the file
	if !slices.Contains(jobsSettingNames, name) || isVariable {
		return
	}
	problems, warnings := job.CheckSetting(value)
	for _, text := range problems {
		r.Findings = append(r.Findings, Finding{Line: line, Name: name, IsError: true, Text: text})
	}
	for _, text := range warnings {
		r.addWarning(line, name, text)
	}
}
