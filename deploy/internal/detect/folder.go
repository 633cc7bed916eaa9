package detect

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	lookpath "github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/shared/typed"
)

const (
	maxFile  = 1 << 20 // no file that says how an application starts is longer
	maxNames = 1000    // files of one folder that are looked at
)

// folder is where the application lies, and the environment that it will run in.
type folder struct {
	dir     string
	environ []string
	called  string // the name that somebody gave its application
}

// has says whether there is a file of this name.
func (f folder) has(name string) bool {
	info, err := os.Stat(filepath.Join(f.dir, name))
	return err == nil && info.Mode().IsRegular()
}

// hasFolder says whether there is a folder of this name.
func (f folder) hasFolder(name string) bool {
	info, err := os.Stat(filepath.Join(f.dir, name))
	return err == nil && info.IsDir()
}

// read is the text of a file, as editors of all systems write it. It is empty when the file cannot be read.
func (f folder) read(name string) string {
	if !f.has(name) { // to open a pipe would wait for its writer
		return ""
	}
	file, err := os.Open(filepath.Join(f.dir, name))
	if err != nil {
		return ""
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxFile))
	if err != nil {
		return ""
	}
	return strings.ToValidUTF8(typed.File(string(content)), "\ufffd")
}

// files are the names of the files in a folder below, sorted, that end with ending.
func (f folder) files(below, ending string) []string {
	opened, err := os.Open(filepath.Join(f.dir, below))
	if err != nil {
		return nil
	}
	defer opened.Close()
	names, _ := opened.Readdirnames(maxNames) // what was read until an error is there
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ".") || !strings.HasSuffix(name, ending) || !f.has(filepath.Join(below, name))
	})
	slices.Sort(names)
	return names
}

// installed says whether a program is in PATH.
func (f folder) installed(program string) bool {
	_, err := lookpath.Program([]string{program}, f.dir, f.environ)
	return err == nil
}

// variable is a value of the environment.
func (f folder) variable(name string) string {
	for _, line := range slices.Backward(f.environ) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return value
		}
	}
	return ""
}
