package main

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"io/fs"

	"go.yaml.in/yaml/v3"
)

//go:embed descriptions/*.yaml
var descriptionFiles embed.FS

// descriptions is the merged content of the files in descriptions/.
type descriptions struct {
	Introduction string
	Servers      map[string]server // "public", "internal" and "workers"
	// Access is keyed by the callers that the route table names, or by the access field of an operation.
	Access     map[string]accessDescription
	Parameters map[string]parameterDescription
	Headers    map[string]string // response headers
	Sections   []sectionDescription
	Schemas    map[string]schemaDescription

	ProblemsIntroduction string                        `yaml:"problemsIntroduction"`
	Problems             map[string]problemDescription // by type, without urn:slimfaas:
}

// accessDescription says who may call an operation.
type accessDescription struct {
	Name, Text string
	Server     string   // empty for the public port
	Keys       bool     // API keys are accepted
	Problems   []string // returned to other callers
}

// parameterDescription describes a parameter that operations refer to by its key.
type parameterDescription struct {
	Name     string // defaults to the key
	In       string
	Type     string // defaults to string
	Enum     []string
	Required bool
	Text     string
}

func (d parameterDescription) name(key string) string { return cmp.Or(d.Name, key) }

// sectionDescription is a group of operations: a tag in the document and a section of the page.
type sectionDescription struct {
	Name, Text string
	Operations []operationDescription
}

// operationDescription describes one path with one or more methods that behave alike.
type operationDescription struct {
	Route             string // such as "GET,HEAD /explain/{function}"
	ID, Summary, Text string
	Access            string   // for a route whose handler restricts access further than the route table does
	Parameters        []string // keys of query and header parameters; path parameters are implied
	Body              *bodyDescription
	Responses         map[string]bodyDescription // by status
	Problems          []string                   // "type", or "type status" if the type has several statuses
	Example           string
}

// bodyDescription describes a request body or a response.
type bodyDescription struct {
	Text     string
	JSON     string            // a schema's name, "[]Name", "string", or alternatives separated by " | "
	Media    []string          // other media types
	Events   map[string]string // the schema of each server-sent event
	Headers  []string
	Optional bool // the request body may be left out
}

// schemaDescription describes a Go struct as a JSON object.
type schemaDescription struct {
	// Go is "directory.Type". For JSON that has no named type in the code, it is a struct type literal,
	// which may use the names of schemas as types.
	Go       string
	Text     string
	Fields   map[string]string // by JSON name; embedded structs have descriptions of their own
	Enums    map[string][]string
	Nullable []string // slices that may be nil
	// Required replaces the default, which is every field without omitempty or omitzero. Request bodies need it.
	Required *[]string
}

// problemDescription describes a problem type.
type problemDescription struct {
	Statuses        []int
	Meaning, Action string
	Title           string // for the example, if the code computes the title
}

// loadDescriptions merges the files in the order of their names. Sections are appended, and maps are joined.
func loadDescriptions() (*descriptions, error) {
	names, err := fs.Glob(descriptionFiles, "descriptions/*.yaml")
	if err != nil {
		return nil, err
	}
	merged := &descriptions{}
	for _, name := range names {
		content, err := descriptionFiles.ReadFile(name)
		if err != nil {
			return nil, err
		}
		earlierSections := merged.Sections
		merged.Sections = nil
		decoder := yaml.NewDecoder(bytes.NewReader(content))
		decoder.KnownFields(true)
		if err := decoder.Decode(merged); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		merged.Sections = append(earlierSections, merged.Sections...)
	}
	return merged, nil
}
