package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Files in a stack's state directory that the supervisor writes and commands read.
const (
	NamesFile    = "names.json"    // a list of NameEntry
	ProjectsFile = "projects.json" // a wire.LocalProjects
)

// The kinds of things that have a name in a stack.
const (
	FunctionKind = "function"
	JobKind      = "job"
	ProcessKind  = "process"
)

// NameEntry records which project owns a name. Queued asynchronous requests are stored under the function's
// name, so a project must get the same names at its next start, even if other projects have run in between.
type NameEntry struct {
	Kind         string `json:"kind"`
	Name         string `json:"name"` // the name that is unique within the stack
	ProjectDir   string `json:"folder"`
	DeclaredName string `json:"as"` // the name in the project's manifest
	// IsRetired is set if the project no longer declared the name when it last ran. It still owns it.
	IsRetired bool `json:"retired,omitempty"`
}

// ReadNames reads a NamesFile, which need not exist.
func ReadNames(path string) (entries []NameEntry, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the function name registry: %w; remove %s to reset it", err, path)
	}
	return entries, nil
}

// AmbiguousNames returns the sorted names that a project declares, and that mean something else outside of it.
func AmbiguousNames(entries []NameEntry) (names []string) {
	for _, declared := range entries {
		hasOtherOwner := slices.ContainsFunc(entries, func(owned NameEntry) bool {
			return owned.Name == declared.DeclaredName && owned.ProjectDir != declared.ProjectDir
		})
		// A renamed entry counts without an owner too: the owner's directory may be gone, and its calls still stored.
		if !declared.IsRetired && (hasOtherOwner || declared.Name != declared.DeclaredName) {
			names = append(names, declared.DeclaredName)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// IsGone reports whether a project directory has been deleted, moved or renamed.
func IsGone(projectDir string) bool {
	_, err := os.Stat(projectDir)
	return errors.Is(err, fs.ErrNotExist)
}

// ProjectDirOf returns the directory of the project that owns a function's name, or "".
func ProjectDirOf(entries []NameEntry, name string) string {
	for _, entry := range entries {
		if entry.Kind == FunctionKind && entry.Name == name {
			return entry.ProjectDir
		}
	}
	return ""
}

// DownCommand returns, in backquotes, the command that stops a project from any directory.
func DownCommand(projectDir string) string {
	return "`slimfaas down " + quoteWord(projectDir) + "`"
}

// UpCommand returns the command, in backquotes, that starts a project with --name and the other arguments.
func UpCommand(name string, args []string) string {
	words := []string{"slimfaas up --name", name}
	for _, arg := range args {
		words = append(words, quoteWord(arg))
	}
	return "`" + strings.Join(words, " ") + "`"
}

func quoteWord(word string) string {
	if plainPathPattern.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// plainPathPattern matches a path that a shell takes literally.
var plainPathPattern = regexp.MustCompile(`^[\w/.@+-]+$`)
