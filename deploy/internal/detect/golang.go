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

// detectGo returns the command that runs the main package in the project's root. Failing that, it runs the
// only main package in cmd/*, or among several the one named server, web, api or like the project's
// directory. Several without such a name are an error. It returns nil and no error if there is no main
// package.
//
// `go run` caches the executable, so restarting an application that was scaled to zero does not compile it
// again.
func detectGo(pr project) (*startCommand, error) {
	if files := pr.mainPackageFiles("."); len(files) > 0 {
		if pr.inGoModule() {
			return &startCommand{argv: []string{"go", "run", "."}, detectedFrom: "go.mod"}, nil
		}
		return &startCommand{argv: append([]string{"go", "run"}, files...), detectedFrom: files[0]}, nil
	}
	if !pr.hasFile("go.mod") {
		return nil, nil
	}
	var cmdNames []string
	for _, dir := range pr.listDirs("cmd") {
		if len(pr.mainPackageFiles("cmd/"+dir)) > 0 {
			cmdNames = append(cmdNames, dir)
		}
	}
	for _, conventionalName := range []string{"server", "web", "api", filepath.Base(pr.dir)} {
		if len(cmdNames) > 1 && slices.Contains(cmdNames, conventionalName) {
			cmdNames = []string{conventionalName}
		}
	}
	switch len(cmdNames) {
	case 0:
		return nil, nil
	case 1:
		return &startCommand{
			argv:         []string{"go", "run", "./" + path.Join("cmd", cmdNames[0])},
			detectedFrom: "go.mod, cmd/" + cmdNames[0],
		}, nil
	}
	return nil, errors.New(
		"cmd has several programs: choose one, as in `slimfaas up -- go run ./cmd/" + cmdNames[0] + "`",
	)
}

// mainPackageFiles returns the Go files in dir that build on this machine, or nil if dir is not a main
// package.
func (pr project) mainPackageFiles(dir string) []string {
	if len(pr.listFiles(dir, ".go")) == 0 {
		return nil
	}
	p, err := build.ImportDir(filepath.Join(pr.dir, dir), 0)
	if err != nil || p.Name != "main" {
		return nil
	}
	return append(p.GoFiles, p.CgoFiles...)
}

// inGoModule reports whether the project is inside a Go module.
func (pr project) inGoModule() bool {
	for dir := pr.dir; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return true
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// listDirs returns the sorted names of the non-hidden directories in dir.
func (pr project) listDirs(dir string) []string {
	opened, err := os.Open(filepath.Join(pr.dir, dir))
	if err != nil {
		return nil
	}
	defer opened.Close()
	names, _ := opened.Readdirnames(maxDirEntries)
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ".") || !pr.hasDir(filepath.Join(dir, name))
	})
	slices.Sort(names)
	return names
}
