package validate

import (
	"cmp"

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
	podNode := n
	for _, key := range []string{"spec", "jobTemplate", "spec", "template", "spec"} {
		podNode = mappingValue(podNode, key)
	}
	var pod struct {
		Resources  resources
		Containers []struct{ Resources resources }
	}
	if podNode == nil || podNode.Decode(&pod) != nil || len(pod.Containers) == 0 {
		return
	}
	if pod.Resources.isEmpty() && pod.Containers[0].Resources.isEmpty() {
		r.addWarning(cmp.Or(mappingValue(podNode, "containers"), podNode).Line, name, defaultResourcesWarning)
	}
}

// resources are those of a pod or a container.
type resources struct{ Requests, Limits map[string]any }

func (r resources) isEmpty() bool { return len(r.Requests)+len(r.Limits) == 0 }
