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
	for name, f := range v.Functions {
		var problems []string
		if _, _, err := function.NeededMember(name, v.lookupSpec); err != nil {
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

// CheckDependencies returns an error if the named functions can never be ready together, because they need two
// members of exclusive groups.
func (v *Snapshot) CheckDependencies(names []string) error {
	if len(v.GroupMembers) == 0 {
		return nil
	}
	const dependent = "" // no function has this name
	_, _, err := function.NeededMember(dependent, func(name string) (string, *function.Specification) {
		if name == dependent {
			return "", &function.Specification{DependsOn: names}
		}
		return v.lookupSpec(name)
	})
	return err
}

// lookupSpec returns a function's namespace and specification, which is nil if the name is unknown.
func (v *Snapshot) lookupSpec(name string) (namespace string, spec *function.Specification) {
	if f := v.Functions[name]; f != nil {
		return f.Namespace, f.Spec
	}
	return "", nil
}
