package surface

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/surface"
)

// Types holds the JSON schemas that the programs declare. It maps a source of JSON, such as "GET /cluster",
// to the types of its fields by path.
type Types map[string]map[string]string

// TypesOf builds Types from the facts that begin with "json ".
func TypesOf(facts Facts) Types {
	types := Types{}
	for fact := range facts {
		name, fieldType, _ := strings.Cut(fact, " | ")
		rest, ok := strings.CutPrefix(name, "json ")
		if !ok {
			continue
		}
		split := strings.LastIndexByte(rest, ' ')
		what, path := rest[:split], rest[split+1:]
		if types[what] == nil {
			types[what] = map[string]string{}
		}
		types[what][path] = fieldType
	}
	return types
}

// Check returns the ways in which a decoded JSON value deviates from the schema of source. path locates the
// value within the schema, and is empty for the whole document.
func (t Types) Check(what, path string, value any) (wrong []string) {
	fields, ok := t[what]
	if !ok {
		return []string{what + " answers JSON that no program lists"}
	}
	c := checker{source: what, fields: fields}
	c.checkValue(path, value)
	slices.Sort(c.problems)
	return slices.Compact(c.problems)
}

// checker validates a JSON value against one schema and collects the problems.
type checker struct {
	source   string
	fields   map[string]string
	problems []string
}

func (c *checker) addProblem(path, format string, values ...any) {
	c.problems = append(c.problems, fmt.Sprintf("%s answers %s, which %s", c.source, path, fmt.Sprintf(format, values...)))
}

// checkValue checks the value at path and everything that it contains.
func (c *checker) checkValue(path string, value any) {
	listed, known := c.fields[path]
	got := typeOf(value)
	want, _, _ := strings.Cut(listed, surface.Sometimes)
	want, nullable := strings.CutSuffix(want, surface.Null)
	switch {
	case known && want == surface.Any:
		return
	case known && value == nil:
		if !nullable {
			c.addProblem(path, "is null and has to be %s", listed)
		}
		return
	case known && want != got:
		c.addProblem(path, "is %s and has to be %s", got, listed)
		return
	case !known && (got != surface.Object && got != surface.Array || !c.hasFieldsUnder(path)):
		c.addProblem(path, "no program lists")
		return
	}
	switch v := value.(type) {
	case []any:
		for _, elem := range v {
			c.checkValue(path+"[]", elem)
		}
	case map[string]any:
		c.checkObject(path, v)
	}
}

// hasFieldsUnder reports whether the schema has fields nested under path.
func (c *checker) hasFieldsUnder(path string) bool {
	for field := range c.fields {
		if path == "" || strings.HasPrefix(field, path+".") || strings.HasPrefix(field, path+"[]") {
			return true
		}
	}
	return false
}

func (c *checker) checkObject(path string, object map[string]any) {
	if _, isMap := c.fields[path+"{}"]; isMap {
		for _, elem := range object {
			c.checkValue(path+"{}", elem)
		}
		return
	}
	prefix := ""
	if path != "" {
		prefix = path + "."
	}
	for name, elem := range object {
		c.checkValue(prefix+name, elem)
	}
	for field, listed := range c.fields {
		name, ok := strings.CutPrefix(field, prefix)
		if !ok || strings.ContainsAny(name, ".[{") || strings.Contains(listed, surface.Sometimes) {
			continue
		}
		if _, present := object[name]; !present {
			c.addProblem(path, "lacks the member %s", name)
		}
	}
}

func typeOf(value any) string {
	switch value.(type) {
	case string:
		return surface.Text
	case float64:
		return surface.Number
	case bool:
		return surface.Boolean
	case []any:
		return surface.Array
	case map[string]any:
		return surface.Object
	}
	return "null"
}
