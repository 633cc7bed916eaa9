package main

import (
	"context"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
	"github.com/google/licensecheck"
	"golang.org/x/mod/module"
)

// librariesFile has the licences of all libraries. The name begins as that of our own licence, so deploy/Dockerfile
// takes both.
const librariesFile = "LICENSES-OF-LIBRARIES.txt"

// library is a module that is linked into a program.
type library struct {
	Path    string `json:"Path"`
	Version string `json:"Version"`
	Dir     string `json:"Dir"`
	Main    bool   `json:"Main"` // it is ours

	folders map[string]bool   // of the packages that are linked
	texts   map[string]string // by file, with the name that it has in the module
	names   []string          // of its licences, as SPDX has them
}

const standard = "std" // is how others call the module of Go's own library

// ref of a library in the bill of materials, and everywhere else.
func (l *library) ref() string { return "pkg:golang/" + l.Path + "@" + l.Version }

// libraries writes the licences and the bill of materials.
func (r *release) libraries(ctx context.Context) error {
	all, err := r.linked(ctx)
	if err != nil {
		return err
	}
	var missing error
	for _, l := range all {
		missing = errors.Join(missing, l.read())
	}
	if missing != nil {
		return missing
	}
	if err := os.WriteFile(filepath.Join(r.work, librariesFile), []byte(licences(all)), 0o644); err != nil {
		return fmt.Errorf("writing the licences: %w", err)
	}
	return r.materials(all)
}

// linked are the libraries of all programs, by ref. The Go command knows which packages are linked, and so which of a
// module's licences count.
func (r *release) linked(ctx context.Context) (map[string]*library, error) {
	goroot, err := r.run(ctx, settings(nil), "go", "env", "GOROOT", "GOVERSION")
	if err != nil {
		return nil, err
	}
	root, version, _ := strings.Cut(strings.TrimSpace(goroot), "\n")
	version = strings.TrimPrefix(version, "go")
	own := &library{Path: standard, Version: version, Dir: root, folders: map[string]bool{root: true}}
	all := map[string]*library{own.ref(): own}
	for _, t := range targets {
		out, err := r.run(ctx, settings(&t), "go", append([]string{"list", "-deps", "-json=Dir,Module"}, t.programs...)...)
		if err != nil {
			return nil, err
		}
		for packages := json.NewDecoder(strings.NewReader(out)); ; {
			var p struct {
				Dir    string   `json:"Dir"`
				Module *library `json:"Module"`
			}
			if err := packages.Decode(&p); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, fmt.Errorf("reading what is linked: %w", err)
			}
			if p.Module == nil || p.Module.Main {
				continue // Go's own, or ours
			}
			ref := p.Module.ref()
			if all[ref] == nil {
				p.Module.folders = map[string]bool{}
				all[ref] = p.Module
			}
			all[ref].folders[p.Dir] = true
		}
	}
	return all, nil
}

// legalFile is how files with licences and notices are called.
var legalFile = regexp.MustCompile(`(?i)^(licen[cs]es?|copying|copyright|notice|patents|unlicense)([-_.].*)?$`)

// read the licences that hold for the linked packages: those in their folders, and in the folders above within the
// module.
func (l *library) read() error {
	l.texts = map[string]string{}
	seen := map[string]bool{}
	for dir := range l.folders {
		for ; !seen[dir] && strings.HasPrefix(dir, l.Dir); dir = filepath.Dir(dir) {
			seen[dir] = true
			files, err := os.ReadDir(dir)
			if err != nil {
				return fmt.Errorf("looking for licences of %s: %w", l.Path, err)
			}
			for _, f := range files {
				if f.IsDir() || !legalFile.MatchString(f.Name()) || strings.HasSuffix(f.Name(), ".go") {
					continue
				}
				text, err := os.ReadFile(filepath.Join(dir, f.Name()))
				if err != nil {
					return fmt.Errorf("reading a licence of %s: %w", l.Path, err)
				}
				name, err := filepath.Rel(l.Dir, filepath.Join(dir, f.Name()))
				if err != nil {
					return fmt.Errorf("naming a licence of %s: %w", l.Path, err)
				}
				l.texts[name] = strings.TrimSpace(strings.ReplaceAll(string(text), "\r", "")) + "\n"
				for _, m := range licensecheck.Scan(text).Match {
					if !m.IsURL {
						l.names = append(l.names, m.ID)
					}
				}
			}
		}
	}
	slices.Sort(l.names)
	l.names = slices.Compact(l.names)
	if len(l.names) == 0 {
		return fmt.Errorf("%s %s has no licence that is known: nobody may pass it on", l.Path, l.Version)
	}
	return nil
}

// source is where anybody gets exactly the source that was linked, as MPL-2.0 wants it.
func (l *library) source() string {
	path, err := module.EscapePath(l.Path)
	if l.Path == standard || err != nil {
		return "https://go.dev/dl/go" + l.Version + ".src.tar.gz"
	}
	return "https://proxy.golang.org/" + path + "/@v/" + l.Version + ".zip"
}

// licences is the text of all of them. Each text stands there once, behind the libraries that have it.
func licences(all map[string]*library) string {
	var out strings.Builder
	out.WriteString("SlimFaas contains these libraries. Each has its version and its licences, and below them its source.\n" +
		"Then come the texts.\n\n")
	of := map[string][]string{} // by text: which files of which libraries
	var texts []string
	for _, ref := range slices.Sorted(maps.Keys(all)) {
		l := all[ref]
		fmt.Fprintf(&out, "%s %s (%s)\n    %s\n", l.Path, l.Version, strings.Join(l.names, ", "), l.source())
		for _, name := range slices.Sorted(maps.Keys(l.texts)) {
			text := l.texts[name]
			if of[text] == nil {
				texts = append(texts, text)
			}
			of[text] = append(of[text], l.Path+"/"+name)
		}
	}
	for _, text := range texts {
		fmt.Fprintf(&out, "\n%s\n%s\n\n%s", strings.Repeat("=", 80), strings.Join(of[text], "\n"), text)
	}
	return out.String()
}

// materials writes the bill of materials: each program, with the libraries that its file says it was linked with.
func (r *release) materials(all map[string]*library) error {
	bom := cyclonedx.NewBOM()
	product := cyclonedx.Component{
		BOMRef: "slimfaas", Type: cyclonedx.ComponentTypeApplication, Name: "slimfaas", Version: r.version,
		Licenses: &cyclonedx.Licenses{{License: &cyclonedx.License{ID: "Apache-2.0"}}},
	}
	bom.Metadata = &cyclonedx.Metadata{Timestamp: r.when.Format(time.RFC3339), Component: &product}
	var components []cyclonedx.Component
	var programs []string
	var needs []cyclonedx.Dependency
	for _, t := range targets {
		files, err := os.ReadDir(r.bin(t))
		if err != nil {
			return fmt.Errorf("listing programs: %w", err)
		}
		for _, f := range files {
			info, err := buildinfo.ReadFile(filepath.Join(r.bin(t), f.Name()))
			if err != nil {
				return fmt.Errorf("reading what %s was built with: %w", f.Name(), err)
			}
			ref := f.Name() + "_" + t.String()
			libraries := []string{"pkg:golang/" + standard + "@" + strings.TrimPrefix(info.GoVersion, "go")}
			for _, m := range info.Deps {
				if l := (&library{Path: m.Path, Version: m.Version}).ref(); all[l] != nil { // the others are ours
					libraries = append(libraries, l)
				}
			}
			programs = append(programs, ref)
			components = append(components, cyclonedx.Component{
				BOMRef: ref, Type: cyclonedx.ComponentTypeApplication, Name: f.Name(), Version: r.version,
				Properties: &[]cyclonedx.Property{{Name: "GOOS", Value: t.system}, {Name: "GOARCH", Value: t.processor}},
			})
			needs = append(needs, cyclonedx.Dependency{Ref: ref, Dependencies: &libraries})
		}
	}
	needs = append([]cyclonedx.Dependency{{Ref: product.BOMRef, Dependencies: &programs}}, needs...)
	for _, ref := range slices.Sorted(maps.Keys(all)) {
		l := all[ref]
		var names cyclonedx.Licenses
		for _, id := range l.names {
			names = append(names, cyclonedx.LicenseChoice{License: &cyclonedx.License{ID: id}})
		}
		components = append(components, cyclonedx.Component{
			BOMRef: ref, PackageURL: ref, Type: cyclonedx.ComponentTypeLibrary, Name: l.Path, Version: l.Version,
			Licenses: &names,
		})
	}
	bom.Components, bom.Dependencies = &components, &needs
	return create(filepath.Join(r.out, "slimfaas.cdx.json"), func(w io.Writer) error {
		return cyclonedx.NewBOMEncoder(w, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom)
	})
}
