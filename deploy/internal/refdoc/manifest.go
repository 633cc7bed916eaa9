package main

import (
	_ "embed"
	"errors"
	"fmt"
	"reflect"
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
	withDefault := nestJSON(path, e.Default)
	// A startup timeout alone does not configure a check, unlike the empty object with which it is compared.
	withDefault = strings.Replace(withDefault, `{"startupTimeoutSeconds"`, `{"tcp": false, "startupTimeoutSeconds"`, 1)
	got, err := readManifestWith(withDefault)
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
