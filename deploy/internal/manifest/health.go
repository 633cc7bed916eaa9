package manifest

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// health reads `health:`. Where there is none, the annotation says the same.
func (r *reader) health(n *node, key string, annotated *function.Health) function.Health {
	if n == nil && annotated != nil {
		return *annotated
	}
	if n != nil && annotated != nil {
		r.fail(n, key, "is said by the annotation %s, too: keep one of the two", function.AnnotationHealth)
	}
	members := map[string]any{}
	if n != nil {
		for _, f := range n.fields {
			members[f.key] = member(f.key, f.value)
		}
	}
	health, problems := function.ReadHealth(members)
	for _, p := range problems {
		name, _, _ := strings.Cut(p.Key, ".")
		at := n.get(name)
		found := strconv.Quote(p.Value)
		if at != nil && at.kind == scalar {
			found = at.show()
		}
		r.fail(at, key+"."+p.Key, "must be %s, found %s", p.Want, found)
	}
	return health
}

// member gives a value the type that it would have in JSON: YAML writes 8080, "8080" and true alike.
func member(name string, n *node) any {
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
