package validate

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/deploy/helm"
)

// schema of the chart's values, compiled once, and the names that it knows: those of the whole file under "".
var schema, known = func() (*jsonschema.Schema, map[string][]string) {
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(helm.Schema))
	if err != nil {
		panic(err) // the schema is a part of this program
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("values", document); err != nil {
		panic(err)
	}
	compiled := compiler.MustCompile("values")
	names := map[string][]string{"": append(slices.Sorted(maps.Keys(compiled.Properties)), "global")}
	for name, property := range compiled.Properties {
		names[name] = slices.Sorted(maps.Keys(property.Properties))
	}
	return compiled, names
}()

// isValues says whether a document has values for the chart: half of its names or more are those of values, and nothing else is known of it.
func isValues(n *yaml.Node) bool {
	if n.Kind != yaml.MappingNode || member(n, "apiVersion") != nil || member(n, "services") != nil {
		return false
	}
	is := 0
	for i := 0; i < len(n.Content); i += 2 {
		if slices.Contains(known[""], n.Content[i].Value) {
			is++
		}
	}
	return is > 0 && is*4 >= len(n.Content)
}

func (r *Report) values(n *yaml.Node) {
	var values any
	if err := n.Decode(&values); err != nil {
		r.Findings = append(r.Findings, Finding{Line: n.Line, Name: "values", Wrong: true, Text: err.Error()})
		return
	}
	var invalid *jsonschema.ValidationError
	if err := schema.Validate(values); errors.As(err, &invalid) {
		for _, cause := range leaves(invalid) {
			at, line := n, n.Line
			for _, key := range cause.InstanceLocation {
				if next := member(at, key); next != nil {
					at, line = next, next.Line
				}
			}
			r.Findings = append(r.Findings, Finding{
				Line: line, Name: strings.Join(cause.InstanceLocation, "."), Wrong: true, Text: fmt.Sprintf("%q is no value for it: expected %s", at.Value, meaning(cause.InstanceLocation)),
			})
		}
	}
	r.unknown(n, "")
	for i := 0; i+1 < len(n.Content); i += 2 {
		if name := n.Content[i].Value; len(known[name]) > 0 {
			r.unknown(n.Content[i+1], name)
		}
	}
}

// unknown names what the chart does not read.
func (r *Report) unknown(n *yaml.Node, of string) {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if name := n.Content[i].Value; !slices.Contains(known[of], name) {
			r.Findings = append(r.Findings, Finding{
				Line: n.Content[i].Line, Name: strings.TrimPrefix(of+"."+name, "."), Text: "it is not known and is ignored" + nearly(name, known[of]),
			})
		}
	}
}

// leaves are one error for each value that is wrong, however many forms it could have had.
func leaves(err *jsonschema.ValidationError) []*jsonschema.ValidationError {
	var all []*jsonschema.ValidationError
	for _, cause := range err.Causes {
		if slices.Equal(cause.InstanceLocation, err.InstanceLocation) && len(err.InstanceLocation) > 0 {
			return []*jsonschema.ValidationError{err}
		}
		all = append(all, leaves(cause)...)
	}
	if len(err.Causes) == 0 {
		return []*jsonschema.ValidationError{err}
	}
	return all
}

// meaning is what the schema says of the values at a place, or of what is around them.
func meaning(location []string) string {
	text, at := "another type", schema
	for _, key := range location {
		if next := at.Properties[key]; next != nil {
			at = next
		}
		if at.Ref != nil {
			at = at.Ref
		}
		if at.Description != "" {
			text = at.Description
		}
	}
	return text
}
