package validate

import (
	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/job"
)

const defaultResourcesWarning = "its first container has no resources, so SlimFaas limits each run to " +
	job.DefaultMemory + " of memory and " + job.DefaultCPU + " of CPU, even if the namespace has a LimitRange: " +
	"set resources.requests or resources.limits"

// checkCronJob reports what would break a CronJob that is declared to be a job. It ignores other objects.
func (r *Report) checkCronJob(n *yaml.Node) {
	var object struct {
		Kind     string
		Metadata metadata
	}
	if n.Decode(&object) != nil || object.Kind != "CronJob" || !job.IsJob(object.Metadata.Annotations) {
		return
	}
	name := object.Metadata.Name
	if err := job.CheckCronJobName(name); err != nil && name != "" { // it may have a generateName
		r.Findings = append(r.Findings, Finding{Line: n.Line, Name: name, IsError: true, Text: err.Error()})
	}
	list := n
	for _, key := range []string{"spec", "jobTemplate", "spec", "template", "spec", "containers"} {
		list = mappingValue(list, key)
	}
	var containers []struct {
		Resources struct{ Requests, Limits map[string]any }
	}
	if list == nil || list.Decode(&containers) != nil || len(containers) == 0 {
		return
	}
	if resources := containers[0].Resources; len(resources.Requests)+len(resources.Limits) == 0 {
		r.addWarning(list.Line, name, defaultResourcesWarning)
	}
}
