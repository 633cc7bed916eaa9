package main

import (
	"cmp"
	"go/ast"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// referToSchema returns a reference to a named schema, and adds the schema to the document on first use.
func (b *builder) referToSchema(name string) *schema {
	if _, ok := b.doc.Components.Schemas[name]; !ok {
		b.doc.Components.Schemas[name] = nil // ends the recursion for a type that contains itself
		b.doc.Components.Schemas[name] = b.buildObject(name)
	}
	return &schema{Ref: "#/components/schemas/" + name}
}

// buildObject returns the schema of a described struct, following the rules of encoding/json.
func (b *builder) buildObject(name string) *schema {
	d := b.described.Schemas[name]
	object := &schema{Description: d.Text, Type: schemaTypes{"object"}}
	b.usedTypes[name] = true
	if d.Text == "" {
		b.failf("schema %s has no description", name)
		return object
	}
	definition, err := b.source.findType(d.Go)
	structType, isStruct := definition.expr.(*ast.StructType)
	if !isStruct {
		b.failf("schema %s: %s is not a struct: %v", name, d.Go, err)
		return object
	}
	for _, field := range structType.Fields.List {
		if len(field.Names) == 0 {
			b.addEmbeddedFields(object, definition.with(field.Type))
		}
		for _, goName := range field.Names {
			jsonName, isOptional := parseJSONTag(field, goName.Name)
			if !goName.IsExported() || jsonName == "-" {
				continue
			}
			property := b.buildProperty(name, jsonName, definition.with(field.Type), isOptional)
			object.Properties = append(object.Properties, entry[*schema]{jsonName, property})
			if !isOptional {
				object.Required = append(object.Required, jsonName)
			}
		}
	}
	if d.Required != nil {
		object.Required = *d.Required
	}
	for _, jsonName := range slices.Concat(sortedKeys(d.Fields), sortedKeys(d.Enums), d.Nullable, object.Required) {
		if _, ok := object.Properties.get(jsonName); !ok {
			b.failf("field %s.%s is described, but %s has no such field", name, jsonName, d.Go)
		}
	}
	return object
}

func parseJSONTag(field *ast.Field, goName string) (jsonName string, isOptional bool) {
	var tags string
	if field.Tag != nil {
		tags, _ = strconv.Unquote(field.Tag.Value) // the parser has checked the syntax
	}
	jsonName, options, _ := strings.Cut(reflect.StructTag(tags).Get("json"), ",")
	return cmp.Or(jsonName, goName), strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero")
}

// addEmbeddedFields copies the fields of an embedded struct. Those of an embedded pointer are optional.
func (b *builder) addEmbeddedFields(object *schema, embedded goType) {
	pointer, isPointer := embedded.expr.(*ast.StarExpr)
	if isPointer {
		embedded = embedded.with(pointer.X)
	}
	name, ok := b.findSchemaName(embedded.qualifiedName())
	if ident, isIdent := embedded.expr.(*ast.Ident); isIdent && embedded.dir == "" { // a literal names a schema
		name = ident.Name
		_, ok = b.described.Schemas[name]
	}
	if !ok {
		b.failf("type %s has no description", embedded.qualifiedName())
		return
	}
	inner := b.buildObject(name)
	object.Properties = append(object.Properties, inner.Properties...)
	if !isPointer {
		object.Required = append(object.Required, inner.Required...)
	}
}

func (b *builder) findSchemaName(goName string) (string, bool) {
	for _, name := range sortedKeys(b.described.Schemas) {
		if b.described.Schemas[name].Go == goName {
			return name, true
		}
	}
	return "", false
}

func (b *builder) buildProperty(schemaName, jsonName string, fieldType goType, isOptional bool) *schema {
	d := b.described.Schemas[schemaName]
	property := b.buildType(fieldType)
	property.Enum = d.Enums[jsonName]
	_, isPointer := fieldType.expr.(*ast.StarExpr)
	isNullable := isPointer && !isOptional && d.Required == nil || slices.Contains(d.Nullable, jsonName)
	switch {
	case isNullable && property.Ref != "":
		property = &schema{AnyOf: []*schema{property, {Type: schemaTypes{"null"}}}}
	case isNullable:
		property.Type = append(property.Type, "null")
	}
	property.Description = d.Fields[jsonName]
	if property.Description == "" {
		b.failf("field %s.%s has no description", schemaName, jsonName)
	}
	return property
}

// basicTypes maps Go's predeclared types to a JSON Schema type and format.
var basicTypes = map[string][2]string{
	"string": {"string"}, "bool": {"boolean"}, "float64": {"number", "double"}, "int32": {"integer", "int32"},
	"int": {"integer", "int64"}, "int64": {"integer", "int64"}, "uint32": {"integer", "int64"},
	"uint64": {"integer", "int64"},
}

func (b *builder) buildType(t goType) *schema {
	switch e := t.expr.(type) {
	case *ast.StarExpr:
		return b.buildType(t.with(e.X))
	case *ast.ArrayType:
		return &schema{Type: schemaTypes{"array"}, Items: b.buildType(t.with(e.Elt))}
	case *ast.MapType:
		return &schema{Type: schemaTypes{"object"}, Values: b.buildType(t.with(e.Value))}
	case *ast.Ident:
		if basic, ok := basicTypes[e.Name]; ok {
			return &schema{Type: schemaTypes{basic[0]}, Format: basic[1]}
		}
		if t.dir == "" { // a struct type literal in the descriptions
			return b.referToSchema(e.Name)
		}
	}
	goName := t.qualifiedName()
	if goName == "time.Time" {
		return &schema{Type: schemaTypes{"string"}, Format: "date-time"}
	}
	if name, ok := b.findSchemaName(goName); ok {
		return b.referToSchema(name)
	}
	definition, err := b.source.findType(goName)
	if _, isStruct := definition.expr.(*ast.StructType); isStruct || err != nil {
		b.failf("type %s has no description", goName)
		return &schema{}
	}
	return b.buildType(definition)
}
