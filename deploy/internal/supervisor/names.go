package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// The kinds of things that have a name in a stack.
const (
	functionKind = "function"
	jobKind      = "job"
	processKind  = "process"
)

// maxNameLength is the length limit of a name, by kind.
var maxNameLength = map[string]int{functionKind: 63, jobKind: 30, processKind: 63}

// nameEntry records which project owns a name. Async calls are stored under function names, so a project must
// keep its names, whichever other projects run in between.
type nameEntry struct {
	Kind       string `json:"kind"`
	Name       string `json:"name"` // the name in the stack
	ProjectDir string `json:"folder"`
	Declared   string `json:"as"` // the name in the project
}

// nameRegistry stores the owners of names in a file.
type nameRegistry struct {
	path    string
	entries []nameEntry
}

func readNameRegistry(path string) (*nameRegistry, error) {
	r := &nameRegistry{path: path}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r.entries)
	}
	if err != nil {
		return nil, fmt.Errorf("reading which folder has which names: %w; remove %s if the names do not matter to you",
			err, path)
	}
	return r, nil
}

// assign returns the stack-wide name for a name that a project declares, and records it. If another project
// has the name, a number is appended.
func (r *nameRegistry) assign(kind, projectDir, declared string) string {
	taken := map[string]bool{}
	for _, o := range r.entries {
		switch {
		case o.Kind != kind:
		case o.ProjectDir == projectDir && o.Declared == declared:
			return o.Name
		default:
			taken[o.Name] = true
		}
	}
	name := declared
	for n := 2; taken[name]; n++ {
		suffix := fmt.Sprintf("-%d", n)
		name = strings.TrimRight(declared[:min(len(declared), maxNameLength[kind]-len(suffix))], "-") + suffix
	}
	r.entries = append(r.entries, nameEntry{Kind: kind, Name: name, ProjectDir: projectDir, Declared: declared})
	return name
}

// pruneMissingProjects removes the entries whose project directory no longer exists, unless they are in use.
func (r *nameRegistry) pruneMissingProjects(inUse func(o nameEntry) bool) {
	var kept []nameEntry
	for _, o := range r.entries {
		if _, err := os.Stat(o.ProjectDir); !errors.Is(err, fs.ErrNotExist) || inUse(o) {
			kept = append(kept, o)
		}
	}
	r.entries = kept
}

func (r *nameRegistry) write() error {
	text, err := json.MarshalIndent(r.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the name registry: %w", err)
	}
	return atomicfile.Write(r.path, text)
}

// functionNamed matches the function that has this name in the stack.
func functionNamed(name string) func(nameEntry) bool {
	return func(o nameEntry) bool { return o.Kind == functionKind && o.Name == name }
}

// functionDeclaredAs matches the function that has this name in its project.
func functionDeclaredAs(projectDir, name string) func(nameEntry) bool {
	return func(o nameEntry) bool {
		return o.Kind == functionKind && o.ProjectDir == projectDir && o.Declared == name
	}
}
