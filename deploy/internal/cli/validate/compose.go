package validate

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// checkComposeDependsOn warns about functions that can scale to zero although a Compose service that is not a
// function lists them in depends_on. Such a service connects to the function directly, which neither wakes it
// nor keeps it awake, unless the function has a port on the edge.
// servicesNode is the value of the Compose file's `services` key.
func (r *Report) checkComposeDependsOn(servicesNode *yaml.Node) {
	var services map[string]struct {
		Image     string
		Labels    yaml.Node
		DependsOn yaml.Node `yaml:"depends_on"`
	}
	if servicesNode.Decode(&services) != nil {
		return // leave it to Compose to report the malformed file
	}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		dependent := services[name]
		labels := decodeStringMap(&dependent.Labels)
		// Labels mark a service as a function or a job. Those and SlimFaas's own containers are exempt.
		if function.IsFunction(labels) || job.IsJob(labels) || function.IsSlimFaasImage(dependent.Image) {
			continue
		}
		for _, dependencyName := range slices.Sorted(maps.Keys(decodeStringMap(&dependent.DependsOn))) {
			dependency := services[dependencyName]
			dependencyLabels := decodeStringMap(&dependency.Labels)
			// Problems are ignored here: the spec is usable anyway, with defaults in place of invalid values.
			spec, _ := function.Parse(dependencyName, dependencyLabels)
			if function.IsFunction(dependencyLabels) && spec.ReplicasMin == 0 && len(spec.Listen) == 0 {
				r.addWarning(dependent.DependsOn.Line, dependencyName, function.DependentServiceWarning(name))
			}
		}
	}
}

// decodeStringMap decodes a YAML mapping, or a list of name or name=value entries; Compose allows both forms.
// A value that is not a scalar becomes "".
func decodeStringMap(n *yaml.Node) map[string]string {
	values := map[string]string{}
	var list []string
	var mapping map[string]yaml.Node
	if n.IsZero() || n.Decode(&list) != nil && n.Decode(&mapping) != nil {
		return values
	}
	for _, item := range list {
		name, value, _ := strings.Cut(item, "=")
		values[name] = value
	}
	for name := range mapping {
		values[name] = mapping[name].Value
	}
	return values
}
