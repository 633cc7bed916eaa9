// Package statedir says where the stacks that `slimfaas up` starts keep their state: where the system wants the state of programs, and never in a
// folder that somebody may commit, serve or copy into an image.
package statedir

import (
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"runtime"
	"strings"
)

// Dir has a folder for each stack of the user.
func Dir(environ []string) (string, error) {
	variables := map[string]string{}
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		variables[name] = value
	}
	if dir := variables["XDG_STATE_HOME"]; filepath.IsAbs(dir) { // a relative one does not count, says its specification
		return filepath.Join(dir, "slimfaas"), nil
	}
	user := variables["HOME"]
	if user == "" {
		return "", errors.New("there is no place for the state: HOME is not set; set XDG_STATE_HOME to a folder")
	}
	if runtime.GOOS == "darwin" {
		return filepath.Join(user, "Library", "Application Support", "slimfaas"), nil
	}
	return filepath.Join(user, ".local", "state", "slimfaas"), nil
}

// Shared is the state directory of the stack that all folders share.
func Shared(dir string) string { return filepath.Join(dir, "up") }

// Folder is the name by which a folder is remembered, whatever links lead to it.
func Folder(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// Own is the state directory of a folder that has a stack of its own.
func Own(dir, folder string) string {
	folder = Folder(folder)
	h := fnv.New32a()
	_, _ = h.Write([]byte(folder)) // never fails
	return filepath.Join(dir, fmt.Sprintf("%s-%08x", filepath.Base(folder), h.Sum32()))
}
