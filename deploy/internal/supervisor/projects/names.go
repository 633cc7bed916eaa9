package projects

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// The kinds of things that have a name in a stack: a local SlimFaas, which several projects can share. A
// project is a directory with a manifest.
const (
	functionKind = statedir.FunctionKind
	jobKind      = statedir.JobKind
	processKind  = statedir.ProcessKind
)

// maxNameLength is the length limit of a name, by kind.
var maxNameLength = map[string]int{functionKind: 63, jobKind: 30, processKind: 63}

type nameEntry = statedir.NameEntry

// nameRegistry stores the owners of names in a file.
type nameRegistry struct {
	path    string
	entries []nameEntry
}

func readNameRegistry(path string) (*nameRegistry, error) {
	entries, err := statedir.ReadNames(path)
	return &nameRegistry{path: path, entries: entries}, err
}

// assign returns the stack-wide name for a name that a project declares, and records it. If another project
// has the name, a number is appended.
func (r *nameRegistry) assign(kind, projectDir, declaredName string) string {
	taken := map[string]bool{}
	for i, entry := range r.entries {
		switch {
		case entry.Kind != kind:
		case entry.ProjectDir == projectDir && entry.DeclaredName == declaredName:
			r.entries[i].IsRetired = false
			return entry.Name
		default:
			taken[entry.Name] = true
		}
	}
	name := declaredName
	for n := 2; taken[name]; n++ {
		suffix := fmt.Sprintf("-%d", n)
		name = strings.TrimRight(declaredName[:min(len(declaredName), maxNameLength[kind]-len(suffix))], "-") + suffix
	}
	r.entries = append(r.entries, nameEntry{Kind: kind, Name: name, ProjectDir: projectDir, DeclaredName: declaredName})
	return name
}

func (r *nameRegistry) write() error {
	text, err := json.MarshalIndent(r.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the name registry: %w", err)
	}
	return atomicfile.WriteSync(r.path, text)
}

// matchAssignedName returns a predicate for the entry of the function that has this name in the stack.
func matchAssignedName(name string) func(nameEntry) bool {
	return func(entry nameEntry) bool { return entry.Kind == functionKind && entry.Name == name }
}

// declaredNames returns an entry without a Name for each function, job and process of a project.
func declaredNames(projectDir string, parts manifest.Parts) (entries []nameEntry) {
	declare := func(kind, name string) {
		entries = append(entries, nameEntry{Kind: kind, ProjectDir: projectDir, DeclaredName: name})
	}
	for i := range parts.Functions {
		declare(functionKind, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		declare(jobKind, parts.Jobs[i].Name)
	}
	for i := range parts.Processes {
		declare(processKind, parts.Processes[i].Name)
	}
	return entries
}
