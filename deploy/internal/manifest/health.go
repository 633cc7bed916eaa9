package manifest

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// readHealth reads `health:`. If the key is absent, it returns the check from the annotation, or the default.
func (r *reader) readHealth(n *node, key string, annotated *function.Health) function.Health {
	if n == nil && annotated != nil {
		return *annotated
	}
	if n != nil && annotated != nil {
		r.addProblem(n, key, "is said by the annotation %s, too: keep one of the two", function.AnnotationHealth)
	}
	fields := map[string]any{}
	if n != nil {
		for _, f := range n.fields {
			fields[f.key] = jsonValue(f.key, f.value)
		}
	}
	health, problems := function.ReadHealth(fields)
	for _, p := range problems {
		name, _, _ := strings.Cut(p.Key, ".")
		valueNode := n.get(name)
		found := strconv.Quote(p.Value)
		if valueNode != nil && valueNode.kind == scalar {
			found = valueNode.displayValue()
		}
		r.addProblem(valueNode, key+"."+p.Key, "must be %s, found %s", p.Want, found)
	}
	return health
}

// jsonValue converts a field of `health:` to the type that it would have in the annotation's JSON. The parsed
// tree holds every scalar as a string.
func jsonValue(name string, n *node) any {
	switch {
	case n.kind == mapping:
		texts := map[string]any{}
		for _, f := range n.fields {
			texts[f.key] = f.value.text
		}
		return texts
	case name == "path" || name == "contains":
		return n.text
	case strings.EqualFold(n.text, "true"), strings.EqualFold(n.text, "false"):
		return strings.EqualFold(n.text, "true")
	}
	return json.Number(strings.TrimSpace(n.text))
}
