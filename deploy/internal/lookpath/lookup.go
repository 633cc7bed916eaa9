// Package lookpath finds the program that a manifest names, and says what is not there.
package lookpath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Program gives the path of the program that a command line names, in the working directory dir and with the environment env (lines
// NAME=value). Its errors say what is missing: execve says ENOENT for half a dozen mistakes.
func Program(argv []string, dir string, env []string) (string, error) {
	if len(argv) == 0 {
		return "", errors.New("no command")
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return "", fmt.Errorf("working directory %s is not there", dir)
	}
	program := argv[0]
	if strings.Contains(program, "/") {
		full := program
		if !filepath.IsAbs(full) {
			full = filepath.Join(dir, full)
		}
		return full, executable(full)
	}
	for _, folder := range filepath.SplitList(variable(env, "PATH")) {
		if !filepath.IsAbs(folder) {
			continue
		}
		if full := filepath.Join(folder, program); executable(full) == nil {
			return full, nil
		}
	}
	if own := self(); program == slimfaas && own != "" {
		return own, nil
	}
	return "", fmt.Errorf("%s is not in PATH", program)
}

// slimfaas is the program that manifests name for `slimfaas files`.
const slimfaas = "slimfaas"

// self is the program slimfaas where it is in no folder of PATH: the one that runs now, or the one beside it.
func self() string {
	own, err := os.Executable()
	if err != nil {
		return ""
	}
	if beside := filepath.Join(filepath.Dir(own), slimfaas); executable(beside) == nil {
		return beside
	}
	if strings.HasPrefix(filepath.Base(own), slimfaas) { // slimfaas_linux_amd64
		return own
	}
	return ""
}

func executable(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fmt.Errorf("%s is not there", path)
	case info.IsDir() || info.Mode()&0o111 == 0:
		return fmt.Errorf("%s cannot be executed", path)
	}
	return nil
}

// variable is the last value of a name in an environment.
func variable(env []string, name string) string {
	for i := len(env) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(env[i], name+"="); ok {
			return value
		}
	}
	return ""
}
