// Command generate writes the reference of the HTTP API: docs/reference/openapi.json,
// docs/reference/http-api.md and docs/reference/problems.md. Run it with `make docs-api`.
//
// The code decides what exists, and the YAML files in descriptions/ say what it means:
//   - Routes, methods and access rules come from the edge's route table, which `edge surface` prints.
//   - JSON schemas come from the Go types. They are read from source because most are unexported and
//     belong to three modules that must not import each other, which rules out reflection.
//   - Problem types and query parameters come from the string literals in the source.
//
// Generation fails if one of these has no description, or if a description matches nothing.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: edge surface | generate REPOSITORY")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "%v\ngenerate: the descriptions are in integration/openapi/generate/descriptions\n", err)
		os.Exit(1)
	}
}

func run(root string) error {
	surface, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	described, err := loadDescriptions()
	if err != nil {
		return err
	}
	files, err := generateFiles(root, parseRoutes(string(surface)), described)
	if err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(root, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generateFiles returns the content of each file by path, or all mismatches between code and descriptions.
func generateFiles(root string, routes []route, described *descriptions) (map[string][]byte, error) {
	source := newSourceTree(root)
	titles, problemsErr := findProblemTypes(source, described.Problems)
	doc, documentErr := buildDocument(source, routes, described)
	if err := errors.Join(problemsErr, documentErr, checkQueryParameters(source, described.Parameters)); err != nil {
		return nil, err
	}
	encoded, err := encodeJSON(doc)
	if err != nil {
		return nil, err
	}
	return map[string][]byte{
		"docs/reference/openapi.json": encoded,
		"docs/reference/http-api.md":  renderAPIPage(doc),
		"docs/reference/problems.md":  renderProblemsPage(described, titles),
	}, nil
}
