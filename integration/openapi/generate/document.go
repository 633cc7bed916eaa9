package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
)

// document and the types below are the subset of OpenAPI 3.1 that the generator writes.
type document struct {
	OpenAPI    string                        `json:"openapi"`
	Info       info                          `json:"info"`
	Servers    []server                      `json:"servers"`
	Tags       []tag                         `json:"tags"`
	Access     ordered[string]               `json:"x-access-levels"`
	Paths      ordered[*ordered[*operation]] `json:"paths"`
	Components components                    `json:"components"`
}

type info struct {
	Title       string            `json:"title"`
	Version     string            `json:"version"`
	Description string            `json:"description"`
	License     map[string]string `json:"license"`
}

type server struct {
	URL         string `json:"url"`
	Description string `json:"description"`
}

type tag struct {
	Name        string `json:"name"`
	Description string `json:"description"`
}

type components struct {
	SecuritySchemes map[string]map[string]string `json:"securitySchemes"`
	Parameters      map[string]parameter         `json:"parameters"`
	Headers         map[string]header            `json:"headers"`
	Responses       map[string]response          `json:"responses"`
	Schemas         map[string]*schema           `json:"schemas"`
}

type operation struct {
	ID          string   `json:"operationId"`
	Tags        []string `json:"tags"`
	Summary     string   `json:"summary"`
	Description string   `json:"description"`
	Access      string   `json:"x-access"`
	// VariantOf is the ID of the operation that differs from this one only in its method.
	VariantOf   string                `json:"x-variant-of,omitempty"`
	Servers     []server              `json:"servers,omitempty"`
	Security    []map[string][]string `json:"security"`
	Parameters  []reference           `json:"parameters,omitempty"`
	RequestBody *requestBody          `json:"requestBody,omitempty"`
	Responses   map[string]response   `json:"responses"`
	CodeSamples []codeSample          `json:"x-codeSamples,omitempty"`
}

type reference struct {
	Ref string `json:"$ref"`
}

type parameter struct {
	Name        string  `json:"name"`
	In          string  `json:"in"`
	Description string  `json:"description"`
	Required    bool    `json:"required,omitempty"`
	Schema      *schema `json:"schema"`
}

type header struct {
	Description string  `json:"description"`
	Schema      *schema `json:"schema"`
}

type requestBody struct {
	Description string               `json:"description"`
	Required    bool                 `json:"required"`
	Content     map[string]mediaType `json:"content"`
}

type response struct {
	Ref          string               `json:"$ref,omitempty"`
	Description  string               `json:"description,omitempty"`
	ProblemTypes []string             `json:"x-problem-types,omitempty"`
	Headers      map[string]reference `json:"headers,omitempty"`
	Content      map[string]mediaType `json:"content,omitempty"`
}

type mediaType struct {
	Schema *schema `json:"schema,omitempty"`
	// Events has the schema of each server-sent event's data, which OpenAPI 3.1 cannot express.
	Events map[string]*schema `json:"x-events,omitempty"`
}

type codeSample struct {
	Lang   string `json:"lang"`
	Source string `json:"source"`
}

type schema struct {
	Ref         string           `json:"$ref,omitempty"`
	Description string           `json:"description,omitempty"`
	Type        schemaTypes      `json:"type,omitempty"`
	Format      string           `json:"format,omitempty"`
	Enum        []string         `json:"enum,omitempty"`
	Items       *schema          `json:"items,omitempty"`
	AnyOf       []*schema        `json:"anyOf,omitempty"`
	Required    []string         `json:"required,omitempty"`
	Properties  ordered[*schema] `json:"properties,omitempty"`
	Values      *schema          `json:"additionalProperties,omitempty"`
}

// schemaTypes is the type keyword of JSON Schema.
type schemaTypes []string

// MarshalJSON writes a single type as a string.
func (t schemaTypes) MarshalJSON() ([]byte, error) {
	if len(t) == 1 {
		return json.Marshal(t[0])
	}
	return json.Marshal([]string(t))
}

// ordered is a JSON object that keeps the order of its fields.
type ordered[V any] []entry[V]

type entry[V any] struct {
	key   string
	value V
}

func (o ordered[V]) get(key string) (value V, ok bool) {
	i := slices.IndexFunc(o, func(e entry[V]) bool { return e.key == key })
	if i < 0 {
		return value, false
	}
	return o[i].value, true
}

// MarshalJSON implements json.Marshaler.
func (o ordered[V]) MarshalJSON() ([]byte, error) {
	var fields [][]byte
	for _, e := range o {
		key, err := encodeJSON(e.key)
		if err != nil {
			return nil, err
		}
		value, err := encodeJSON(e.value)
		if err != nil {
			return nil, err
		}
		fields = append(fields, slices.Concat(key, []byte(":"), value))
	}
	return slices.Concat([]byte("{"), bytes.Join(fields, []byte(",")), []byte("}")), nil
}

// encodeJSON returns indented JSON in which <, > and & are not escaped.
func encodeJSON(value any) ([]byte, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	err := encoder.Encode(value)
	return buffer.Bytes(), err
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
