// Command refdoc generates the reference pages for annotations, the local manifest and metrics, and the manifest's
// JSON Schema. `make docs` runs it in the root of the repository, after building the programs into bin.
//
// The code determines what exists. annotations.yaml and manifest.yaml hold the descriptions, and generation fails
// if a description is missing or left over, or if the parser disagrees with a default or rejects an example.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if err := run("."); err != nil {
		fmt.Fprintln(os.Stderr, "refdoc:", err)
		os.Exit(1)
	}
}

func run(root string) error {
	files, err := generate(context.Background(), root, filepath.Join(root, "bin"))
	if err != nil {
		return err
	}
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(root, name), []byte(content), 0o644))
	}
	return err
}

// generate returns the content of each generated file by its path in the repository at root.
func generate(ctx context.Context, root, binDir string) (map[string]string, error) {
	code, err := scanRepository(ctx, root, binDir)
	if err != nil {
		return nil, err
	}
	annotations, annotationsErr := parsePage(annotationsYAML)
	keys, keysErr := parsePage(manifestYAML)
	if err := errors.Join(annotationsErr, keysErr); err != nil {
		return nil, err
	}
	metrics, metricsErr := renderMetrics(code)
	if err := errors.Join(checkAnnotations(annotations, code), checkManifestKeys(keys), metricsErr); err != nil {
		return nil, err
	}
	schema, err := renderSchema(keys, annotations)
	if err != nil {
		return nil, err
	}
	return map[string]string{
		"docs/reference/annotations.md":       renderAnnotations(annotations),
		"docs/reference/manifest.md":          renderManifest(keys),
		"docs/reference/manifest.schema.json": schema,
		"docs/reference/metrics.md":           metrics,
	}, nil
}
