package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

//go:embed manifest.yaml
var manifestYAML string

// checkManifestKeys compares the descriptions with the manifest parser.
func checkManifestKeys(p page) error {
	var described []string
	var errs []error
	for _, e := range p.entries() {
		described = append(described, e.Name)
		errs = append(errs, e.checkComplete(), checkManifestDefault(e))
	}
	return errors.Join(append(errs, checkSameNames(keyPaths(manifest.RootKey(), ""), described, "manifest.yaml"))...)
}

// keyPaths returns the dotted paths of all keys below key. NAME stands for a name that the user chooses.
func keyPaths(key manifest.Key, prefix string) []string {
	if key.Values != nil {
		return keyPaths(*key.Values, prefix+"NAME.")
	}
	var paths []string
	for _, field := range key.Fields {
		paths = append(paths, prefix+field.Name)
		paths = append(paths, keyPaths(field, prefix+field.Name+".")...)
	}
	return paths
}

// checkManifestDefault checks that writing a key's default has the same result as leaving the key out.
func checkManifestDefault(e entry) error {
	if e.Default == "" {
		return nil
	}
	path := strings.ReplaceAll(e.Name, "NAME", "shop")
	got, err := readManifestWith(nestJSON(path, e.Default))
	want, wantErr := readManifestWith(nestJSON(path, ""))
	if err == nil && !reflect.DeepEqual(got, want) {
		err = fmt.Errorf("%s: %s is not the default", e.Name, e.Default)
	}
	return errors.Join(err, wantErr)
}

// readManifestWith reads a manifest in JSON, after giving its function, job or process the required command.
func readManifestWith(text string) (*manifest.Manifest, error) {
	text = strings.Replace(text, `{"shop": {`, `{"shop": {"command": "true", `, 1)
	m, err := manifest.ReadText("slimfaas.local.yaml", []byte(text), nil)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", text, err)
	}
	m.Says = manifest.ExplicitSettings{} // this only records that a value was written
	return m, nil
}

func renderManifest(p page) string {
	var b strings.Builder
	b.WriteString(generatedNotice + p.Intro)
	for _, s := range p.Sections {
		writeSectionHeader(&b, s)
		entries := slices.Clone(s.Entries)
		for i, e := range entries {
			if _, name, ok := strings.Cut(e.Name, ".NAME."); ok {
				entries[i].Name = name
			}
		}
		if len(entries) > 0 {
			writeEntryTable(&b, "Key", entries)
		}
	}
	return b.String()
}

// jsonSchema is the part of JSON Schema (draft 7) that describes a manifest.
type jsonSchema struct {
	Schema               string                 `json:"$schema,omitempty"`
	ID                   string                 `json:"$id,omitempty"`
	Title                string                 `json:"title,omitempty"`
	Description          string                 `json:"description,omitempty"`
	Type                 []string               `json:"type"`
	Examples             []string               `json:"examples,omitempty"`
	Items                *jsonSchema            `json:"items,omitempty"`
	Properties           map[string]*jsonSchema `json:"properties,omitempty"`
	AdditionalProperties any                    `json:"additionalProperties,omitempty"`
}

// renderSchema returns the JSON Schema with which editors complete and check a manifest's keys. It leaves the values
// to the parser, because any of them may be a ${VARIABLE}, or null to remove what an earlier file has set.
func renderSchema(keys, annotations page) (string, error) {
	entryByPath := map[string]entry{}
	for _, e := range keys.entries() {
		entryByPath[e.Name] = e
	}
	root := schemaOf(manifest.RootKey(), "", entryByPath)
	root.Schema, root.ID, root.Title = "http://json-schema.org/draft-07/schema#", manifest.SchemaURL, "slimfaas.local.yaml"
	for _, s := range annotations.Sections {
		owners := "functions"
		if s.ForJobs {
			owners = "jobs"
		}
		owner, _ := root.Properties[owners].AdditionalProperties.(*jsonSchema)
		for _, e := range s.Entries {
			if e.Platforms == "" || strings.Contains(e.Platforms, "slimfaas up") {
				owner.Properties["annotations"].Properties[e.Name] = valueSchema(e)
			}
		}
	}
	text, err := json.MarshalIndent(root, "", " ")
	if err != nil {
		return "", fmt.Errorf("encode the JSON Schema: %w", err)
	}
	return string(text) + "\n", nil
}

func schemaOf(key manifest.Key, path string, entryByPath map[string]entry) *jsonSchema {
	schema := valueSchema(entryByPath[path])
	if key.IsList {
		schema.Type, schema.Items = append(schema.Type, "array"), valueSchema(entry{})
	}
	if key.Values == nil && len(key.Fields) == 0 {
		return schema
	}
	schema.Type, schema.Properties = []string{"object", "null"}, map[string]*jsonSchema{}
	schema.AdditionalProperties = false
	if key.Values != nil {
		schema.AdditionalProperties = schemaOf(*key.Values, path+".NAME", entryByPath)
	}
	for _, field := range key.Fields {
		schema.Properties[field.Name] = schemaOf(field, strings.TrimPrefix(path+"."+field.Name, "."), entryByPath)
	}
	return schema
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
	return schema
}
