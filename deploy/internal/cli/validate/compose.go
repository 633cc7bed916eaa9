package validate

import (
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// normalizeComposeLabels rewrites each service's labels as the mapping that its container would get. It drops those
// that it cannot know, with a warning. servicesNode may be nil.
func (r *Report) normalizeComposeLabels(servicesNode *yaml.Node) {
	for i := 0; servicesNode != nil && i+1 < len(servicesNode.Content); i += 2 {
		service := servicesNode.Content[i+1]
		node := mappingValue(service, "labels")
		if node == nil {
			continue
		}
		labels := decodeStringMap(node)
		normalized := &yaml.Node{Kind: yaml.MappingNode, Line: node.Line}
		for _, key := range slices.Sorted(maps.Keys(labels)) {
			if value, isKnown := interpolateDefaults(labels[key]); isKnown {
				normalized.Content = append(normalized.Content, stringNode(key), stringNode(value))
			} else if function.IsSlimFaasKey(key) {
				r.addWarning(node.Line, servicesNode.Content[i].Value,
					key+" is not checked, because it uses a variable; run: docker compose config | slimfaas validate -")
			}
		}
		service.Content = slices.Clone(service.Content) // other services may share it through an anchor
		service.Content[slices.Index(service.Content, node)] = normalized
	}
}

func stringNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

// interpolateDefaults replaces $$ and ${NAME:-default}. isKnown is false if text has a variable without a default.
func interpolateDefaults(text string) (value string, isKnown bool) {
	isKnown = true
	value = os.Expand(text, func(expression string) string {
		if expression == "$" {
			return "$"
		}
		name, fallback, hasDefault := strings.Cut(expression, "-")
		isKnown = isKnown && hasDefault && !strings.ContainsAny(name, "?+") && !strings.Contains(fallback, "$")
		return fallback
	})
	return value, isKnown
}

// checkComposeSettings warns about the keys of a function's service that do not work with its labels.
func (r *Report) checkComposeSettings(servicesNode *yaml.Node) {
	for i := 0; i+1 < len(servicesNode.Content); i += 2 {
		name := servicesNode.Content[i].Value
		service := servicesNode.Content[i+1]
		labels := mappingValue(service, "labels")
		if labels == nil || !function.IsFunction(decodeStringMap(labels)) {
			continue
		}
		spec, _ := function.Parse(name, decodeStringMap(labels))
		if restart := mappingValue(service, "restart"); restart != nil && restart.Value == "always" && spec.Group != nil {
			r.addWarning(restart.Line, name, function.RestartAlwaysWarning)
		}
		switch mode := mappingValue(service, "network_mode"); {
		case mode == nil:
		case mode.Value == "host":
			r.addWarning(mode.Line, name, function.HostNetworkWarning)
		case spec.Port == 0 && (strings.HasPrefix(mode.Value, "service:") || strings.HasPrefix(mode.Value, "container:")):
			r.addWarning(mode.Line, name, function.BorrowedNetworkWarning)
		}
	}
}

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
// A value that is null or not a scalar becomes "".
func decodeStringMap(n *yaml.Node) map[string]string {
	values := map[string]string{}
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode:
			name, value, _ := strings.Cut(child.Value, "=")
			values[name] = value
		case i%2 == 0:
			values[child.Value] = ""
		case child.Tag != "!!null":
			values[n.Content[i-1].Value] = child.Value
		}
	}
	return values
}
