package validate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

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

// checkComposeStartSteps warns about what Compose does only when it starts or stops a container itself. The container
// shows no sign of it, so SlimFaas would leave it out.
func (r *Report) checkComposeStartSteps(p *composeProject) {
	for _, name := range slices.Sorted(maps.Keys(p.services)) {
		cases := "a clone, and a container that SlimFaas starts after up --no-start or a failed up,"
		if job.IsJob(p.labels(name)) {
			cases = "its runs"
		} else if p.services[name].Spec == nil {
			continue
		}
		for _, kind := range []string{"config", "secret"} {
			references := p.field(name, kind+"s")
			for _, reference := range references.Content {
				source := cmp.Or(mappingValue(reference, "source"), reference).Value
				definition := mappingValue(mappingValue(p.root, kind+"s"), source)
				if cmp.Or(mappingValue(definition, "content"), mappingValue(definition, "environment")) != nil {
					r.addWarning(references.Line, name,
						fmt.Sprintf("%s lack the inline %s %s; define it with file: instead", cases, kind, source))
				}
			}
		}
		for _, hook := range []string{"pre_start", "post_start"} {
			if commands := p.field(name, hook); len(commands.Content) > 0 {
				r.addWarning(commands.Line, name, "SlimFaas starts its containers without "+hook+", even the first time "+
					"after up --no-start or a failed up; move the commands into its entrypoint")
			}
		}
		if commands := p.field(name, "pre_stop"); len(commands.Content) > 0 {
			r.addWarning(commands.Line, name,
				"SlimFaas stops its containers without pre_stop; run the commands when it receives its stop signal")
		}
	}
}

// checkComposeDependsOn warns about functions that can scale to zero although a Compose service that is not a
// function lists them in depends_on. Such a service connects to the function directly, which does not wake it,
// unless the function has a port on the edge.
func (r *Report) checkComposeDependsOn(p *composeProject) {
	for _, name := range slices.Sorted(maps.Keys(p.services)) {
		dependent := p.services[name]
		isManaged := dependent.Spec != nil || job.IsJob(p.labels(name)) ||
			function.IsSlimFaasImage(p.field(name, "image").Value)
		if isManaged || dependent.IsOneShot || isOneOffService(p.nodes[name]) {
			continue
		}
		dependsOn := p.field(name, "depends_on")
		for _, dependency := range keysOf(dependsOn) {
			spec := p.services[dependency].Spec
			// A running service keeps awake its dependencies on private networks, and those that it has joined unless
			// they pause.
			pauses := strings.EqualFold(p.labels(dependency)[function.AnnotationSleepMode], "pause")
			isKeptAwake := p.isPrivate(dependency) || (slices.Contains(p.joinedServices(name), dependency) && !pauses)
			if spec != nil && spec.ReplicasMin == 0 && len(spec.Listen) == 0 && !isKeptAwake {
				r.addWarning(dependsOn.Line, dependency, function.DependentServiceWarning(name))
			}
		}
	}
}

// isOneOffService reports whether a service is meant for `docker compose run`, whose containers keep their
// dependencies awake: a plain `docker compose up` does not start it, and it has no restart policy of a daemon.
func isOneOffService(service *yaml.Node) bool {
	hasValue := func(n *yaml.Node, key string, values ...string) bool {
		value := mappingValue(n, key)
		return value != nil && slices.Contains(values, value.Value)
	}
	if hasValue(service, "scale", "0") || hasValue(mappingValue(service, "deploy"), "replicas", "0") {
		return true
	}
	profiles := mappingValue(service, "profiles")
	return profiles != nil && len(profiles.Content) > 0 && !hasValue(service, "restart", "always", "unless-stopped")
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
