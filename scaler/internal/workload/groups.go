package workload

import (
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// HasProcess reports whether any replica has not ended yet. Unlike ExistingReplicas, it also counts a terminating
// replica that has no address.
func (f *Function) HasProcess() bool {
	return slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return !r.HasEnded })
}

// checkGroups lists the members of exclusive groups, and adds a configuration error to each function that cannot
// work with them. It must follow qualifyDependencies.
func (v *Snapshot) checkGroups() {
	for name, f := range v.Functions {
		if f.Spec.Group != nil {
			v.GroupMembers = append(v.GroupMembers, name)
		}
	}
	if len(v.GroupMembers) == 0 {
		return
	}
	slices.Sort(v.GroupMembers)
	lookup := func(name string) (string, *function.Specification) {
		if f := v.Functions[name]; f != nil {
			return f.Namespace, f.Spec
		}
		return "", nil
	}
	for name, f := range v.Functions {
		var problems []string
		if _, err := function.NeededMembers(name, lookup); err != nil {
			problems = append(problems, err.Error())
		}
		if f.Spec.Group != nil && f.ExternalAutoscaler != "" && !f.ExternallyManaged {
			problems = append(problems, function.AnnotationExclusiveGroup+": a member must have at most one replica, but "+
				f.ExternalAutoscaler+" scales it; remove that autoscaler")
		}
		if len(problems) > 0 {
			updated := *f
			updated.ConfigErrors = slices.Concat(f.ConfigErrors, problems)
			v.Functions[name] = &updated
		}
	}
}
