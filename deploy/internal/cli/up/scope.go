package up

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// qualifier ends a name that is never translated.
const qualifier = "." + wire.LocalSharedNamespace

// Scope tells what the names of a stack mean in one directory.
type Scope struct {
	StackDir string // the state directory of the stack

	dir        string
	stateRoot  string
	environ    []string
	sessions   []sessionRecord
	entries    []statedir.NameEntry
	entriesErr error
}

// NewScope returns the scope of a canonical directory in the shared stack.
func NewScope(dir string, environ []string) *Scope {
	s := &Scope{dir: dir, environ: environ}
	sessions, err := openRegistry(environ)
	if err != nil {
		return s // without a state directory, nothing has run
	}
	s.stateRoot = filepath.Dir(string(sessions))
	s.StackDir = statedir.SharedStackDir(s.stateRoot)
	s.sessions = sessions.listRecords()
	s.entries, s.entriesErr = statedir.ReadNames(filepath.Join(s.StackDir, statedir.NamesFile))
	return s
}

// WorkingDir returns the canonical working directory, even if it has been deleted.
func WorkingDir(environ []string) string {
	dir, err := os.Getwd()
	if err != nil {
		dir = manifest.NewVariables(environ)["PWD"]
	}
	return canonicalFormerPath(dir)
}

// canonicalFormerPath resolves the symbolic links in the part of path that still exists.
func canonicalFormerPath(path string) string {
	if parent := filepath.Dir(path); parent != path && !exists(path) {
		return filepath.Join(canonicalFormerPath(parent), filepath.Base(path))
	}
	return statedir.CanonicalPath(path)
}

// ancestors returns dir and its parents, closest first.
func ancestors(dir string) []string {
	dirs := []string{dir}
	for filepath.Dir(dir) != dir {
		dir = filepath.Dir(dir)
		dirs = append(dirs, dir)
	}
	return dirs
}

// InDedicatedStacks returns the directory's scope in each running stack that has a single project. No name is
// translated there, but Resolve keeps a declared name from reaching that project.
func (s *Scope) InDedicatedStacks() (scopes []*Scope) {
	for _, r := range s.sessions {
		if r.StateDir == "" || r.StateDir == s.StackDir {
			continue
		}
		scope := *s
		scope.StackDir = r.StateDir
		scope.entries, scope.entriesErr = statedir.ReadNames(filepath.Join(r.StateDir, statedir.NamesFile))
		if !slices.ContainsFunc(scope.entries, func(e statedir.NameEntry) bool { return e.ProjectDir != r.ProjectDir }) {
			scopes = append(scopes, &scope)
		}
	}
	return scopes
}

// AmbiguousNames returns the names that a suggested command must qualify.
func (s *Scope) AmbiguousNames() []string { return statedir.AmbiguousNames(s.entries) }

// IsQualified reports whether name is the qualified form of a name in the shared stack.
func (s *Scope) IsQualified(name string) bool {
	return slices.ContainsFunc(s.entries, func(e statedir.NameEntry) bool {
		return e.Name+qualifier == name || e.DeclaredName+qualifier == name
	})
}

// Resolve returns what a name of one of the given kinds means. The result has only a Name unless the directory's
// project declares it. It fails rather than let a declared name reach another project.
func (s *Scope) Resolve(name string, kinds []string) (statedir.NameEntry, error) {
	if s.entriesErr != nil {
		return statedir.NameEntry{}, s.entriesErr
	}
	own, isDeclared := s.findDeclared(name, kinds)
	if !isDeclared {
		return statedir.NameEntry{Name: strings.TrimSuffix(name, qualifier)}, nil
	}
	if own.Name != "" {
		return own, nil
	}
	for _, other := range s.entries {
		if other.Name == own.DeclaredName && other.ProjectDir != own.ProjectDir && slices.Contains(kinds, other.Kind) {
			return own, fmt.Errorf("the %s %s of %s is not running: start it with `slimfaas up` or `slimfaas up --reload`. "+
				"For that of %s, write %s", own.Kind, name, own.ProjectDir, other.ProjectDir, other.Name+qualifier)
		}
	}
	return statedir.NameEntry{Name: name}, nil
}

// findDeclared looks for a name in the projects that contain the directory, closest first. The entry has no Name if
// the project has not started with that declaration.
func (s *Scope) findDeclared(name string, kinds []string) (statedir.NameEntry, bool) {
	for _, dir := range ancestors(s.dir) {
		entries := s.declaredIn(dir)
		for _, kind := range kinds {
			for _, e := range entries {
				hasName := e.DeclaredName == name || (kind == statedir.JobKind && strings.EqualFold(e.DeclaredName, name))
				if e.Kind == kind && hasName {
					return e, true
				}
			}
		}
	}
	return statedir.NameEntry{}, false
}

// declaredIn returns the names with which the project in dir last ran, followed by those in its files.
func (s *Scope) declaredIn(dir string) []statedir.NameEntry {
	entries := s.registeredFor(dir)
	var startedHere []string // with -f, the manifest may be elsewhere
	for _, r := range s.sessions {
		if r.WorkingDir == dir && r.ProjectDir != dir {
			startedHere = append(startedHere, r.ProjectDir)
		}
	}
	if startedHere = sortedSet(startedHere); len(startedHere) == 1 {
		entries = append(entries, s.registeredFor(startedHere[0])...)
	}
	add := func(kind, name string) {
		entries = append(entries, statedir.NameEntry{Kind: kind, DeclaredName: name, ProjectDir: dir})
	}
	parts := s.readDeclarations(dir)
	for i := range parts.Functions {
		add(statedir.FunctionKind, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		add(statedir.JobKind, parts.Jobs[i].Name)
	}
	for i := range parts.Processes {
		add(statedir.ProcessKind, parts.Processes[i].Name)
	}
	return entries
}

func (s *Scope) registeredFor(dir string) []statedir.NameEntry {
	return slices.DeleteFunc(slices.Clone(s.entries), func(e statedir.NameEntry) bool {
		return e.ProjectDir != dir || e.IsRetired
	})
}

// readDeclarations returns the names in the manifest or the Procfile of dir.
func (s *Scope) readDeclarations(dir string) manifest.Parts {
	isFile := func(name string) bool { // reading a pipe could block
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && info.Mode().IsRegular()
	}
	if isFile(local.DefaultFile) {
		text, _ := os.ReadFile(filepath.Join(dir, local.DefaultFile)) // an unreadable file declares nothing
		return manifest.DeclaredParts(text)
	}
	if isFile("Procfile") || isFile("Procfile.dev") {
		if detected, err := detect.Detect(dir, nil, s.environ); err == nil {
			parts := manifest.DeclaredParts(detected.Manifest)
			parts.Functions = nil // their names are guessed
			return parts
		}
	}
	return manifest.Parts{}
}
