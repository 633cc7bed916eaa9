package surface

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/surface"
)

// Schemas holds the JSON schemas that the programs declare. It maps a source of JSON, such as "GET /cluster",
// to the types of its fields by path. In a path, "." separates field names, "[]" stands for the elements of
// an array, and "{}" for the values of a map.
type Schemas map[string]map[string]string

// ParseSchemas builds Schemas from the list of the public API, in which each entry (a "fact") describes one
// route, flag, JSON field or the like. It uses the entries of the form "json SOURCE PATH | TYPE".
func ParseSchemas(apiEntries Facts) Schemas {
	schemas := Schemas{}
	for entry := range apiEntries {
		name, fieldType, _ := strings.Cut(entry, " | ")
		sourceAndPath, ok := strings.CutPrefix(name, "json ")
		if !ok {
			continue
		}
		lastSpace := strings.LastIndexByte(sourceAndPath, ' ')
		source, path := sourceAndPath[:lastSpace], sourceAndPath[lastSpace+1:]
		if schemas[source] == nil {
			schemas[source] = map[string]string{}
		}
		schemas[source][path] = fieldType
	}
	return schemas
}

// Check returns the ways in which a decoded JSON value deviates from the schema of source. path locates the
// value within the schema, and is empty for the whole document.
func (s Schemas) Check(source, path string, value any) (problems []string) {
	fields, ok := s[source]
	if !ok {
		return []string{source + " answers JSON that no program lists"}
	}
	c := schemaChecker{source: source, typesByPath: fields}
	c.checkValue(path, value)
	slices.Sort(c.problems)
	return slices.Compact(c.problems)
}

// schemaChecker validates a JSON value against one schema and collects the problems.
type schemaChecker struct {
	source      string
	typesByPath map[string]string
	problems    []string
}

func (c *schemaChecker) addProblem(path, format string, values ...any) {
	c.problems = append(c.problems, fmt.Sprintf("%s answers %s, which %s", c.source, path, fmt.Sprintf(format, values...)))
}

// checkValue checks the value at path and everything that it contains.
func (c *schemaChecker) checkValue(path string, value any) {
	declaredType, isDeclared := c.typesByPath[path]
	actualType := jsonTypeName(value)
	// A declared type may be followed by two markers: NullableSuffix if the field may be null, and
	// OptionalSuffix if it may be omitted.
	wantType, _, _ := strings.Cut(declaredType, surface.OptionalSuffix)
	wantType, nullable := strings.CutSuffix(wantType, surface.NullableSuffix)
	switch {
	case isDeclared && wantType == surface.Any:
		return
	case isDeclared && value == nil:
		if !nullable {
			c.addProblem(path, "is null and has to be %s", declaredType)
		}
		return
	case isDeclared && wantType != actualType:
		c.addProblem(path, "is %s and has to be %s", actualType, declaredType)
		return
	case !isDeclared && (actualType != surface.Object && actualType != surface.Array || !c.hasFieldsUnder(path)):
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
func (c *schemaChecker) hasFieldsUnder(path string) bool {
	for field := range c.typesByPath {
		if path == "" || strings.HasPrefix(field, path+".") || strings.HasPrefix(field, path+"[]") {
			return true
		}
	}
	return false
}

func (c *schemaChecker) checkObject(path string, object map[string]any) {
	if _, isMap := c.typesByPath[path+"{}"]; isMap {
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
	for field, declaredType := range c.typesByPath {
		name, ok := strings.CutPrefix(field, prefix)
		// Skip the fields of other objects, and those that are marked as optional.
		if !ok || strings.ContainsAny(name, ".[{") || strings.Contains(declaredType, surface.OptionalSuffix) {
			continue
		}
		if _, present := object[name]; !present {
			c.addProblem(path, "lacks the member %s", name)
		}
	}
}

func jsonTypeName(value any) string {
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
