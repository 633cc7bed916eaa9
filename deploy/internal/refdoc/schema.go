package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// jsonSchema is the part of JSON Schema (draft 7) that describes a manifest.
type jsonSchema struct {
	Schema               string                 `json:"$schema,omitempty"`
	ID                   string                 `json:"$id,omitempty"`
	Title                string                 `json:"title,omitempty"`
	Description          string                 `json:"description,omitempty"`
	Type                 []string               `json:"type,omitempty"`
	Pattern              string                 `json:"pattern,omitempty"`
	PatternErrorMessage  string                 `json:"patternErrorMessage,omitempty"` // an extension that editors show
	Minimum              *int                   `json:"minimum,omitempty"`
	Maximum              *int                   `json:"maximum,omitempty"`
	Enum                 []any                  `json:"enum,omitempty"`
	AnyOf                []*jsonSchema          `json:"anyOf,omitempty"`
	Not                  *jsonSchema            `json:"not,omitempty"`
	PropertyNames        *jsonSchema            `json:"propertyNames,omitempty"`
	Examples             []string               `json:"examples,omitempty"`
	Items                *jsonSchema            `json:"items,omitempty"`
	Properties           map[string]*jsonSchema `json:"properties,omitempty"`
	AdditionalProperties any                    `json:"additionalProperties,omitempty"`
}

// renderSchema returns the JSON Schema with which editors complete and check a manifest. Any value may also
// be a ${VARIABLE}, or null to remove what an earlier file has set.
func renderSchema(keys, annotations page) (string, error) {
	entryByPath := map[string]entry{}
	for _, e := range keys.entries() {
		entryByPath[e.Name] = e
	}
	root := schemaOf(manifest.RootKey(), "", entryByPath)
	root.Schema, root.ID, root.Title = "http://json-schema.org/draft-07/schema#", manifest.SchemaURL, "slimfaas.local.yaml"
	for _, s := range annotations.Sections {
		owners := "functions"
		parse := parseFunctionAnnotation
		if s.ForJobs {
			owners = "jobs"
			parse = parseJobAnnotation
		}
		owner, _ := root.Properties[owners].AdditionalProperties.(*jsonSchema)
		owner.Properties["annotations"].addAnnotations(s, parse)
	}
	text, err := json.MarshalIndent(root, "", " ")
	if err != nil {
		return "", fmt.Errorf("encode the JSON Schema: %w", err)
	}
	return string(text) + "\n", nil
}

func schemaOf(key manifest.Key, path string, entryByPath map[string]entry) *jsonSchema {
	schema := valueSchema(entryByPath[path])
	if entryByPath[path].Type == "integer" {
		schema.setRange(func(value string) bool {
			m, err := readManifestWith(nestJSON(strings.ReplaceAll(path, "NAME", "shop"), value))
			return err == nil && len(m.Broken) == 0
		})
	}
	if key.IsList {
		schema.Type, schema.Items = append(schema.Type, "array"), valueSchema(entry{})
	}
	if key.Values == nil && len(key.Fields) == 0 {
		return schema
	}
	schema.Type = []string{"object", "null"}
	schema.Properties = map[string]*jsonSchema{}
	schema.AdditionalProperties = false
	if key.Values != nil {
		schema.AdditionalProperties = schemaOf(*key.Values, path+".NAME", entryByPath)
	}
	for _, field := range key.Fields {
		schema.Properties[field.Name] = schemaOf(field, strings.TrimPrefix(path+"."+field.Name, "."), entryByPath)
	}
	return schema
}

// addAnnotations adds a section to the schema of `annotations:`. Those of other platforms are accepted, but not
// offered. Any other name that starts with SlimFaas/ is an error.
func (s *jsonSchema) addAnnotations(from section, parse annotationParser) {
	if s.PropertyNames == nil {
		s.PropertyNames = &jsonSchema{AnyOf: []*jsonSchema{{}, {Not: &jsonSchema{Pattern: "^" + anyCase("SlimFaas/")}}}}
	}
	knownNames := s.PropertyNames.AnyOf[0]
	for _, e := range from.Entries {
		knownNames.Enum = append(knownNames.Enum, e.Name)
		if e.Platforms != "" && !strings.Contains(e.Platforms, "slimfaas up") {
			continue
		}
		schema := valueSchema(e)
		s.Properties[e.Name] = schema
		for _, field := range e.Fields {
			for _, path := range expandAlternatives(field.Name) {
				schema.addField(path, valueSchema(field))
			}
		}
		switch e.Type {
		case "integer":
			schema.setRange(func(value string) bool {
				_, err := parse(e.Name, value)
				return err == nil
			})
		case "JSON array": // of schedules, which also take the fields of a run
			schema.AdditionalProperties = nil
			schema.Items = &jsonSchema{Type: []string{"string", "object"}, Pattern: cronPattern, Properties: schema.Properties}
		}
	}
}

// addField adds a field of a JSON annotation at a path such as "Triggers[].Query".
func (s *jsonSchema) addField(path string, field *jsonSchema) {
	if s.Properties == nil {
		s.Properties = map[string]*jsonSchema{}
		s.AdditionalProperties = false
	}
	name, rest, isNested := strings.Cut(path, ".")
	name, isArray := strings.CutSuffix(name, "[]")
	if !isNested {
		s.Properties[name] = field
		return
	}
	if s.Properties[name] == nil {
		s.Properties[name] = &jsonSchema{Type: []string{"object", "null"}}
		if isArray {
			s.Properties[name] = &jsonSchema{Type: []string{"array", "null"}, Items: s.Properties[name]}
		}
	}
	cmp.Or(s.Properties[name].Items, s.Properties[name]).addField(rest, field)
}

var markdownLinkPattern = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)

// valueSchema returns the schema of a single value. Editors offer its examples as completions.
func valueSchema(e entry) *jsonSchema {
	firstParagraph, _, _ := strings.Cut(strings.TrimSpace(e.Description), "\n\n")
	schema := &jsonSchema{
		Type:        []string{"string", "number", "boolean", "null"},
		Description: markdownLinkPattern.ReplaceAllString(firstParagraph, "$1"),
		Examples:    e.Values,
	}
	if e.Default != "" || e.Unset != "" {
		schema.Description += " Default: " + e.defaultText() + "."
	}
	if len(e.Values) == 0 && e.Example != "" {
		schema.Examples = []string{e.Example}
	}
	schema.constrain(e)
	return schema
}
