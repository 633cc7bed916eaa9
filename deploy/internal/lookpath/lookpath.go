// Package lookpath finds the executable of a command in the user's manifest (slimfaas.local.yaml), and
// explains why if it cannot.
package lookpath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// FindExecutable returns the path of the executable for argv, given the working directory dir and the environment
// env (NAME=value). Its errors say what is missing, whereas execve returns ENOENT for many different causes.
func FindExecutable(argv []string, dir string, env []string) (string, error) {
	if len(argv) == 0 {
		return "", errors.New("no command")
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return "", fmt.Errorf("working directory %s does not exist", dir)
	}
	program := argv[0]
	if strings.Contains(program, "/") {
		fullPath := program
		if !filepath.IsAbs(fullPath) {
			fullPath = filepath.Join(dir, fullPath)
		}
		return fullPath, checkExecutable(fullPath)
	}
	for _, pathDir := range filepath.SplitList(lookupEnv(env, "PATH")) {
		if !filepath.IsAbs(pathDir) {
			continue
		}
		if fullPath := filepath.Join(pathDir, program); checkExecutable(fullPath) == nil {
			return fullPath, nil
		}
	}
	if self := findSlimfaasExecutable(); program == cliName && self != "" {
		return self, nil
	}
	return "", fmt.Errorf("%s is not in PATH", program)
}

// cliName is the name of SlimFaas' own executable. It must be found even if it is not in PATH, because the
// manifest generated for a static site runs `slimfaas files`, the built-in file server.
const cliName = "slimfaas"

// findSlimfaasExecutable returns the slimfaas executable for when it is not in PATH: the one beside the running
// program, or the running program itself. It returns "" if there is none.
func findSlimfaasExecutable() string {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	if sibling := filepath.Join(filepath.Dir(self), cliName); checkExecutable(sibling) == nil {
		return sibling
	}
	if strings.HasPrefix(filepath.Base(self), cliName) { // a renamed download, such as slimfaas_linux_amd64
		return self
	}
	return ""
}

// checkExecutable returns an error unless path is a file with an execute permission.
func checkExecutable(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fmt.Errorf("%s does not exist", path)
	case info.IsDir() || info.Mode()&0o111 == 0:
		return fmt.Errorf("%s is not executable", path)
	}
	return nil
}

// lookupEnv returns the last value of name in env.
func lookupEnv(env []string, name string) string {
	for _, variable := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}
