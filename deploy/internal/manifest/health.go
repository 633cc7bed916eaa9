package manifest

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// readHealth returns a function's health check from n, the YAML node of its `health:` section. If n is nil,
// it returns fromAnnotation, the check that the annotation SlimFaas/Health defines, or else the default.
// keyPath, such as "functions.shop.health", locates the section in error messages.
func (b *manifestBuilder) readHealth(n *node, keyPath string, fromAnnotation *function.Health) function.Health {
	if n == nil && fromAnnotation != nil {
		return *fromAnnotation
	}
	if n != nil && fromAnnotation != nil {
		b.addProblem(n, keyPath, "is also set by the annotation %s: remove one of the two", function.AnnotationHealth)
	}
	fields := map[string]any{}
	if n != nil {
		for _, f := range n.fields {
			fields[f.key] = healthFieldAsJSON(f.key, f.value)
		}
	}
	if n.get("command") != nil { // the command runs once the port is open, so the rest is a TCP check
		delete(fields, "command")
		for _, key := range keysExcludedByCommand {
			delete(fields, key) // readHealthCommand reports them
		}
		fields["tcp"] = true
	}
	// The parser for the annotation's JSON also validates the section and fills in the defaults.
	health, problems := function.ReadHealth(fields)
	for _, p := range problems {
		// p.Key may name a nested key, such as "headers.Accept". The problem is located at the top-level
		// field.
		name, _, _ := strings.Cut(p.Key, ".")
		valueNode := n.get(name)
		foundText := strconv.Quote(p.Value)
		if valueNode != nil && valueNode.kind == scalar {
			foundText = valueNode.displayValue()
		}
		b.addProblem(valueNode, keyPath+"."+p.Key, "must be %s, found %s", p.Want, foundText)
	}
	return health
}

// markIfHealthIsGuessed sets f.Guessed unless n, the `health:` section, or the annotation configures a check. The
// startup timeout alone configures none.
func (f *Function) markIfHealthIsGuessed(n *node, hasValidAnnotations bool) {
	const timeoutKey = "startupTimeoutSeconds"
	var fields map[string]any
	_ = json.Unmarshal([]byte(f.Annotations[function.AnnotationHealth]), &fields) // function.Parse reports errors
	if hasValidAnnotations && len(fields) == 1 && fields[timeoutKey] != nil {
		// f.Health has the timeout. The edges would take the annotation for a check of /health.
		delete(f.Annotations, function.AnnotationHealth)
		f.Spec.Health = nil
	}
	f.Guessed = f.Spec.Health == nil && (n == nil || (len(n.fields) == 1 && n.get(timeoutKey) != nil))
}

// keysExcludedByCommand are the keys of `health:` that select another kind of check than `command`.
var keysExcludedByCommand = []string{"path", "headers", "contains", "port", "tcp", "none"}

// readHealthCommand returns `health.command` of the function whose YAML node is n, or nil if it has none.
func (b *manifestBuilder) readHealthCommand(n *node, keyPath string) []string {
	healthNode := n.get("health")
	commandNode := healthNode.get("command")
	if commandNode == nil {
		return nil
	}
	for _, key := range keysExcludedByCommand {
		if other := healthNode.get(key); other != nil {
			b.addProblem(other, keyPath+"."+key, "cannot be combined with health.command: remove one of the two")
		}
	}
	command := b.readCommand(commandNode, keyPath+".command")
	if len(command) == 0 {
		b.addProblem(commandNode, keyPath+".command", "must be a command, as in [pg_isready, -p, \"{port}\"]")
	}
	return command
}

// healthFieldAsJSON converts a field of `health:` to the type that it would have in the annotation's JSON. The parsed
// tree holds every scalar as a string.
func healthFieldAsJSON(name string, n *node) any {
	switch {
	case n.kind == mapping:
		values := map[string]any{}
		for _, f := range n.fields {
			values[f.key] = f.value.text
		}
		return values
	case name == "path" || name == "contains":
		return n.text
	case strings.EqualFold(n.text, "true"), strings.EqualFold(n.text, "false"):
		return strings.EqualFold(n.text, "true")
	}
	return json.Number(strings.TrimSpace(n.text))
}
