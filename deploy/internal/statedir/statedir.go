// Package statedir locates the state of the stacks that `slimfaas up` starts. A stack is one local
// installation of SlimFaas, with its own queue data, logs and secrets. State lives in the system's directory
// for application state, never in a project directory that might be committed, served or copied into an
// image.
package statedir

import (
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"runtime"
	"strings"
)

// Root returns the directory that holds one subdirectory for each of the user's stacks.
func Root(environ []string) (string, error) {
	variables := map[string]string{}
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		variables[name] = value
	}
	if root := variables["XDG_STATE_HOME"]; filepath.IsAbs(root) { // the XDG specification ignores relative paths
		return filepath.Join(root, "slimfaas"), nil
	}
	home := variables["HOME"]
	if home == "" {
		return "", errors.New("cannot locate the state directory because HOME is not set; set XDG_STATE_HOME to a directory")
	}
	if runtime.GOOS == "darwin" {
		return filepath.Join(home, "Library", "Application Support", "slimfaas"), nil
	}
	return filepath.Join(home, ".local", "state", "slimfaas"), nil
}

// SharedStackDir returns the state directory of the stack that projects share by default. root is the result
// of Root.
func SharedStackDir(root string) string { return filepath.Join(root, "up") }

// CanonicalPath returns path with symbolic links resolved, so that a project has one identity. On error it
// returns path unchanged.
func CanonicalPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}

// DedicatedStackDir returns the state directory of a project that runs its own stack.
func DedicatedStackDir(root, projectDir string) string {
	projectDir = CanonicalPath(projectDir)
	h := fnv.New32a()
	_, _ = h.Write([]byte(projectDir)) // never fails
	return filepath.Join(root, fmt.Sprintf("%s-%08x", filepath.Base(projectDir), h.Sum32()))
}
