package detect

import (
	"errors"
	"go/build"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// program starts a program in Go: the one of the folder, else the one below cmd. `go run` keeps what it has built, so
// that a start after a sleep does not compile.
func program(f folder) (*way, error) {
	if files := f.mainPackage("."); len(files) > 0 {
		if f.module() {
			return &way{command: []string{"go", "run", "."}, because: "go.mod"}, nil
		}
		return &way{command: append([]string{"go", "run"}, files...), because: files[0]}, nil
	}
	if !f.has("go.mod") {
		return nil, nil
	}
	var below []string
	for _, dir := range f.folders("cmd") {
		if len(f.mainPackage("cmd/"+dir)) > 0 {
			below = append(below, dir)
		}
	}
	for _, usual := range []string{"server", "web", "api", filepath.Base(f.dir)} {
		if len(below) > 1 && slices.Contains(below, usual) {
			below = []string{usual}
		}
	}
	switch len(below) {
	case 0:
		return nil, nil
	case 1:
		return &way{
			command: []string{"go", "run", "./" + path.Join("cmd", below[0])},
			because: "go.mod, cmd/" + below[0],
		}, nil
	}
	return nil, errors.New(
		"cmd has several programs: say which one to start, as in `slimfaas up -- go run ./cmd/" + below[0] + "`",
	)
}

// mainPackage lists the files of the program that a folder below is, as the compiler of this machine takes them. It
// is empty when it is none.
func (f folder) mainPackage(below string) []string {
	if len(f.files(below, ".go")) == 0 {
		return nil
	}
	p, err := build.ImportDir(filepath.Join(f.dir, below), 0)
	if err != nil || p.Name != "main" {
		return nil
	}
	return append(p.GoFiles, p.CgoFiles...)
}

// module says whether the folder belongs to a module of Go.
func (f folder) module() bool {
	for dir := f.dir; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return true
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// folders are the names of the folders in a folder below, sorted.
func (f folder) folders(below string) []string {
	opened, err := os.Open(filepath.Join(f.dir, below))
	if err != nil {
		return nil
	}
	defer opened.Close()
	names, _ := opened.Readdirnames(maxNames)
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ".") || !f.hasFolder(filepath.Join(below, name))
	})
	slices.Sort(names)
	return names
}
