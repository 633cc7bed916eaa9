package manifest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// maxEnvFileWarnings limits the warnings about one env file, which may be the wrong file altogether.
const maxEnvFileWarnings = 10

// LoadEnvironment reads the function's env file again and returns its variables, with those of `environment:`
// on top. inheritedEnv holds the NAME=value lines that the process inherits: ${NAME} in the file may refer to
// them, but they are not part of the result. The caller must pass each value through [Expand], which fills in
// the placeholders {port} and {replica}.
//
// A file or line that cannot be read is skipped with a warning, which never contains a value.
func (f Function) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string) {
	return reloadEnvironment(f.Environment, f.EnvironmentFile, f.EnvironmentOverrides, inheritedEnv)
}

// LoadEnvironment reads the process's env file again, like [Function.LoadEnvironment].
func (p Process) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string) {
	return reloadEnvironment(p.Environment, p.EnvironmentFile, p.EnvironmentOverrides, inheritedEnv)
}

// LoadEnvironment is like [Function.LoadEnvironment], but the values are final: jobs have no {port} or {replica}. The
// result replaces Configuration.Environments, which holds the values from when the manifest was read.
func (j Job) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string) {
	env, warnings = reloadEnvironment(j.Environment, j.EnvironmentFile, j.EnvironmentOverrides, inheritedEnv)
	// The parser escapes placeholders in single-quoted values. Expand would undo that, but is not called for
	// jobs.
	return unescapePlaceholders(env), warnings
}

// reloadEnvironment reads an env file again and applies overrides, the values of `environment:`, on top. If
// file is empty, it returns a copy of envAtManifestRead. That happens when there is no env file that can be
// read again.
func reloadEnvironment(
	envAtManifestRead map[string]string, file string, overrides map[string]string, inheritedEnv []string,
) (map[string]string, []string) {
	if file == "" {
		env := map[string]string{}
		maps.Copy(env, envAtManifestRead)
		return env, nil
	}
	if isStream(file) { // the file was replaced by a pipe or device since the manifest was read; opening could block
		env, _ := reloadEnvironment(envAtManifestRead, "", nil, nil)
		return env, []string{file + ": is not a regular file, so its earlier values are used"}
	}
	env, problems := loadEnvFile(file, overrides, NewVariables(inheritedEnv))
	var warnings []string
	for _, p := range problems {
		warnings = append(warnings, p.String())
	}
	return env, warnings
}

// loadEnvFile returns the variables of an env file with overrides on top. Such a file is often not under version
// control, and other tools skip lines that they cannot parse, so problems are only warnings.
func loadEnvFile(path string, overrides, inheritedEnv Variables) (map[string]string, []Problem) {
	var warnings []Problem
	content, err := readEnvFileIfRequired(path)
	if err != nil {
		warnings = append(warnings, Problem{File: path, Text: fmt.Sprintf("env file cannot be read: %v", err)})
	}
	env, invalidLines := parseEnvFile(content, overrides, inheritedEnv)
	for i, invalidLine := range invalidLines {
		if i == maxEnvFileWarnings {
			warnings = append(warnings, Problem{File: path, Text: fmt.Sprintf("%d more lines are ignored", len(invalidLines)-i)})
			break
		}
		warnings = append(warnings, Problem{
			File: path,
			Line: invalidLine.lineNumber,
			Text: fmt.Sprintf("this line is ignored: it %v", invalidLine.err),
		})
	}
	maps.Copy(env, overrides)
	return env, warnings
}

// readEnvFileIfRequired returns the content of an env file. The absence of an optional one is no error.
func readEnvFileIfRequired(path string) (string, error) {
	content, err := readFileWithLimit(path)
	if errors.Is(err, fs.ErrNotExist) && isProcfileEnv(path) {
		return "", nil
	}
	return content, err
}

// UnreadableEnvFileWarning returns a warning with a remedy if this process cannot read an env file, and otherwise "".
// path may be empty.
func UnreadableEnvFileWarning(path string) string {
	if path == "" || isStream(path) {
		return ""
	}
	_, err := readEnvFileIfRequired(path)
	if err == nil {
		return ""
	}
	remedy := "correct the file or its path"
	if errors.Is(err, fs.ErrPermission) {
		name := strconv.Itoa(os.Getuid())
		if current, err := user.Current(); err == nil {
			name = current.Username
		}
		remedy = "let the user " + name + " read it"
	}
	return fmt.Sprintf("its environmentFile %s cannot be read (%v), so it starts without those variables; "+
		"%s, which takes effect at the next start", path, err, remedy)
}

// isProcfileEnv reports whether path is the .env beside a Procfile, which is optional by convention.
func isProcfileEnv(path string) bool {
	return filepath.Base(path) == ".env" && slices.ContainsFunc([]string{"Procfile", "Procfile.dev"}, func(
		name string,
	) bool {
		_, err := os.Stat(filepath.Join(filepath.Dir(path), name))
		return err == nil
	})
}

// isStream reports whether path is a pipe, device or file descriptor, which another process cannot read a second time.
func isStream(path string) bool {
	if path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/") {
		return true
	}
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// readEnvironment reads `environment:` and `environmentFile:` from n, the YAML node of a function, job or
// process, and adds warnings about the file to m. keyPath, such as "functions.shop", locates n in messages.
// It returns the values for the fields Environment, EnvironmentFile and EnvironmentOverrides.
func (b *manifestBuilder) readEnvironment(
	m *Manifest, n *node, keyPath string,
) (env map[string]string, file string, overrides map[string]string) {
	overrides = b.readStringMap(n.get("environment"), keyPath+".environment")
	for name := range overrides {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			b.addProblem(n.get("environment").get(name), joinKeyPath(keyPath+".environment", name),
				"is not a valid environment variable name")
		}
	}
	fileNode := n.get("environmentFile")
	if fileNode == nil {
		return overrides, "", nil
	}
	file = b.resolvePath(m, fileNode)
	env, warnings := loadEnvFile(file, overrides, b.vars)
	for _, w := range warnings {
		// A path that came from a ${NAME} variable must not be shown, so displayValue masks it.
		if fileNode.isSecret {
			w.File = fileNode.displayValue()
			w = b.problemAt(fileNode, keyPath+".environmentFile", w.String())
		}
		if !slices.Contains(m.Warnings, w) { // several entries often share one file
			m.Warnings = append(m.Warnings, w)
		}
	}
	if isStream(file) {
		return unescapePlaceholders(env), "", nil
	}
	return unescapePlaceholders(env), file, overrides
}
