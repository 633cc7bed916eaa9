// Package lookpath finds the executable that a manifest's command names, and explains why if it cannot.
package lookpath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Program returns the path of the executable for argv, given the working directory dir and the environment
// env (NAME=value). Its errors say what is missing, whereas execve returns ENOENT for many different causes.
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
		return full, checkExecutable(full)
	}
	for _, pathDir := range filepath.SplitList(lookupEnv(env, "PATH")) {
		if !filepath.IsAbs(pathDir) {
			continue
		}
		if full := filepath.Join(pathDir, program); checkExecutable(full) == nil {
			return full, nil
		}
	}
	if own := findOwnExecutable(); program == slimfaas && own != "" {
		return own, nil
	}
	return "", fmt.Errorf("%s is not in PATH", program)
}

// slimfaas is the program that manifests name for `slimfaas files`.
const slimfaas = "slimfaas"

// findOwnExecutable returns the slimfaas executable for when it is not in PATH: the one beside the running
// program, or the running program itself. It returns "" if there is none.
func findOwnExecutable() string {
	own, err := os.Executable()
	if err != nil {
		return ""
	}
	if beside := filepath.Join(filepath.Dir(own), slimfaas); checkExecutable(beside) == nil {
		return beside
	}
	if strings.HasPrefix(filepath.Base(own), slimfaas) { // slimfaas_linux_amd64
		return own
	}
	return ""
}

func checkExecutable(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fmt.Errorf("%s is not there", path)
	case info.IsDir() || info.Mode()&0o111 == 0:
		return fmt.Errorf("%s cannot be executed", path)
	}
	return nil
}

// lookupEnv returns the last value of name in env.
func lookupEnv(env []string, name string) string {
	for i := len(env) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(env[i], name+"="); ok {
			return value
		}
	}
	return ""
}
