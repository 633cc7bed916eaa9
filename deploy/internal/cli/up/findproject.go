package up

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/program"
)

// enclosingProject returns the directory whose sessions a command without a name means. The search ends at a project
// that is not running, so that a worktree inside another checkout does not stop that checkout.
func (s *Scope) enclosingProject() string {
	for _, dir := range ancestors(s.dir) {
		isRunning := slices.ContainsFunc(s.sessions, func(r sessionRecord) bool {
			return r.ProjectDir == dir || (dir == s.dir && r.WorkingDir == dir)
		})
		if isRunning {
			return dir
		}
		hasRun := isDir(statedir.DedicatedStackDir(s.stateRoot, dir)) ||
			slices.ContainsFunc(s.entries, func(e statedir.NameEntry) bool { return e.ProjectDir == dir })
		if hasRun || exists(filepath.Join(dir, local.DefaultFile)) || exists(filepath.Join(dir, ".git")) {
			break
		}
	}
	return s.dir
}

// findProject returns the directory of the project that a name or a path means.
func (s *Scope) findProject(arg string) (string, error) {
	if strings.ContainsRune(arg, filepath.Separator) || arg == "." || arg == ".." {
		if !filepath.IsAbs(arg) {
			arg = filepath.Join(s.dir, arg)
		}
		return canonicalFormerPath(filepath.Clean(arg)), nil
	}
	own, isDeclared := s.findDeclared(arg, []string{statedir.FunctionKind})
	wasMoved := own.Name == "" && slices.ContainsFunc(s.sessions, func(r sessionRecord) bool {
		return !exists(r.ProjectDir) && s.hasFunction(r, arg)
	})
	if isDeclared && !wasMoved {
		return own.ProjectDir, nil
	}
	var running, matches, doubleMatches []string
	for _, r := range s.sessions {
		running = append(running, r.ProjectDir)
		hasName := filepath.Base(r.ProjectDir) == arg || (r.Name != "" && r.Name == arg)
		hasFunction := s.hasFunction(r, strings.TrimSuffix(arg, qualifier))
		if hasFunction && r.ProjectDir == s.enclosingProject() {
			return r.ProjectDir, nil
		}
		if hasName || hasFunction {
			matches = append(matches, r.ProjectDir)
		}
		if hasName && hasFunction {
			doubleMatches = append(doubleMatches, r.ProjectDir)
		}
	}
	if len(doubleMatches) > 0 { // two directories named shop run as shop and shop-2
		matches = doubleMatches
	}
	switch matches = sortedSet(matches); len(matches) {
	case 0:
		return "", fmt.Errorf("no running project is named %q; these are running: %s",
			arg, cmp.Or(strings.Join(sortedSet(running), ", "), "none"))
	case 1:
		return matches[0], nil
	}
	return "", program.UsageErrorf("%q names several projects; give one of their directories: %s",
		arg, strings.Join(matches, ", "))
}

// hasFunction reports whether a session's project has a function that runs under name.
func (s *Scope) hasFunction(r sessionRecord, name string) bool {
	// Without the registry, the project can still be named by its directory.
	entries, _ := statedir.ReadNames(filepath.Join(cmp.Or(r.StateDir, s.StackDir), statedir.NamesFile))
	return slices.ContainsFunc(entries, func(e statedir.NameEntry) bool {
		return e.ProjectDir == r.ProjectDir && e.Kind == statedir.FunctionKind && e.Name == name && !e.IsRetired
	})
}

func sortedSet(items []string) []string {
	slices.Sort(items)
	return slices.Compact(items)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
