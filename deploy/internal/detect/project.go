package detect

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	maxFileBytes  = 1 << 20 // how much of a file is read
	maxDirEntries = 1000    // how many entries of a directory are considered
)

// project is the directory of an application, and the environment that it will run in. The paths that its
// methods take are relative to the directory.
type project struct {
	dir          string
	environ      []string
	nameOverride string // the function name that the user chose; empty for the default
}

func (pr project) hasFile(name string) bool {
	info, err := os.Stat(filepath.Join(pr.dir, name))
	return err == nil && info.Mode().IsRegular()
}

func (pr project) hasDir(name string) bool {
	info, err := os.Stat(filepath.Join(pr.dir, name))
	return err == nil && info.IsDir()
}

// readFile returns the text of a file with its encoding and line endings normalized, or "" if it cannot be
// read.
func (pr project) readFile(name string) string {
	if !pr.hasFile(name) { // opening a named pipe would block
		return ""
	}
	file, err := os.Open(filepath.Join(pr.dir, name))
	if err != nil {
		return ""
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxFileBytes))
	if err != nil {
		return ""
	}
	return strings.ToValidUTF8(userinput.NormalizeFile(string(content)), "\ufffd")
}

// listFiles returns the sorted names of the non-hidden files in dir that end with suffix.
func (pr project) listFiles(dir, suffix string) []string {
	opened, err := os.Open(filepath.Join(pr.dir, dir))
	if err != nil {
		return nil
	}
	defer opened.Close()
	names, _ := opened.Readdirnames(maxDirEntries) // a partial listing is still useful
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ".") || !strings.HasSuffix(name, suffix) || !pr.hasFile(filepath.Join(dir, name))
	})
	slices.Sort(names)
	return names
}

// isInstalled reports whether a program is in PATH.
func (pr project) isInstalled(program string) bool {
	_, err := lookpath.FindExecutable([]string{program}, pr.dir, pr.environ)
	return err == nil
}

// getenv returns the value of a variable in environ, a list of NAME=value lines in which the last one wins.
func (pr project) getenv(name string) string {
	for _, line := range slices.Backward(pr.environ) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return value
		}
	}
	return ""
}
