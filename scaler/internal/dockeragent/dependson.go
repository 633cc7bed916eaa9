package dockeragent

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// resolveDependsOn rewrites SlimFaas/DependsOn to the names of functions. Without that annotation, it derives it from
// Compose's depends_on. The caller holds d.mu.
func (d *Driver) resolveDependsOn(w *workload, annotations map[string]string) {
	for key := range annotations {
		if strings.EqualFold(key, function.AnnotationDependsOn) {
			spec, _ := function.Parse(w.name, annotations)
			if resolved := d.preferProject(w.workloadKey, spec.DependsOn); !slices.Equal(resolved, spec.DependsOn) {
				annotations[key] = strings.Join(resolved, ",")
			}
			return
		}
	}
	primary := w.primaryContainer()
	if primary == nil {
		return
	}
	if functions := d.composeDependencies(w.workloadKey, primary.labels[composeDependsOn]); len(functions) > 0 {
		annotations[function.AnnotationDependsOn] = strings.Join(functions, ",")
	}
}

// preferProject replaces each name that stands for another function in the project of from with that function's name.
// The caller holds d.mu.
func (d *Driver) preferProject(from workloadKey, dependsOn []string) []string {
	resolved := slices.Clone(dependsOn)
	for i, name := range dependsOn {
		if w := d.workloads[workloadKey{from.project, name}]; w != nil && w.workloadKey != from {
			resolved[i] = w.functionName
		} else if functions := d.composeDependencies(from, name); len(functions) > 0 {
			resolved[i] = functions[0]
		}
	}
	return resolved
}

// composeDependencies returns the other functions in the project of from that the value of a depends_on label names.
// Services that are not functions are omitted, because they always run. The caller holds d.mu.
func (d *Driver) composeDependencies(from workloadKey, dependsOnLabel string) (functions []string) {
	for entry := range strings.SplitSeq(dependsOnLabel, ",") {
		service, _, _ := strings.Cut(entry, ":")
		if service == "" {
			continue
		}
		for _, other := range d.workloads {
			if other.project != from.project || other.workloadKey == from {
				continue
			}
			if primary := other.primaryContainer(); primary != nil && primary.labels[composeService] == service {
				functions = append(functions, other.functionName)
			}
		}
	}
	slices.Sort(functions)
	return functions
}

// republishProject publishes the functions and jobs of a project again after a function was added, renamed or removed,
// because they may depend on it. The caller holds d.mu.
func (d *Driver) republishProject(project string) {
	for _, w := range d.workloads {
		if w.project == project {
			d.publishWorkload(w)
		}
	}
	d.runs.functionsChanged.Send()
}
