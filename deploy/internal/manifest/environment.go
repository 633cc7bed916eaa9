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
	"syscall"
)

// maxEnvFileWarnings limits the warnings about one env file, which may be the wrong file altogether.
const maxEnvFileWarnings = 10

// LoadEnvironment reads the function's env file again and returns its variables, with those of `environment:`
// on top. inheritedEnv holds the NAME=value lines that the process inherits: ${NAME} in the file may refer to
// them, but they are not part of the result. The caller must pass each value through [Expand], which fills in
// the placeholders {port} and {replica}.
//
// A line that cannot be read is skipped with a warning, which never contains a value. If the file cannot be read, the
// function must not start: err says so, and env has the values from when the manifest was read.
func (f Function) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string, err error) {
	return reloadEnvironment(f.Environment, f.EnvironmentFile, f.EnvironmentOverrides, f.EnvironmentFileIsImplicit,
		inheritedEnv)
}

// LoadEnvironment reads the process's env file again, like [Function.LoadEnvironment].
func (p Process) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string, err error) {
	return reloadEnvironment(p.Environment, p.EnvironmentFile, p.EnvironmentOverrides, p.EnvironmentFileIsImplicit,
		inheritedEnv)
}

// LoadEnvironment is like [Function.LoadEnvironment], but the values are final: jobs have no {port} or {replica}. The
// result replaces Configuration.Environments, which holds the values from when the manifest was read.
func (j Job) LoadEnvironment(inheritedEnv []string) (env map[string]string, warnings []string, err error) {
	env, warnings, err = reloadEnvironment(j.Environment, j.EnvironmentFile, j.EnvironmentOverrides,
		j.EnvironmentFileIsImplicit, inheritedEnv)
	// The parser escapes placeholders in single-quoted values. Expand would undo that, but is not called for
	// jobs.
	return unescapePlaceholders(env), warnings, err
}

// reloadEnvironment reads an env file again and applies overrides, the values of `environment:`, on top. If
// file is empty, it returns a copy of envAtManifestRead. That happens when there is no env file that can be
// read again.
func reloadEnvironment(
	envAtManifestRead map[string]string, file string, overrides map[string]string, isImplicit bool, inheritedEnv []string,
) (env map[string]string, warnings []string, err error) {
	earlierEnv := map[string]string{}
	maps.Copy(earlierEnv, envAtManifestRead)
	if file == "" {
		return earlierEnv, nil, nil
	}
	if isStream(file) { // the file was replaced by a pipe or device since the manifest was read; opening could block
		return earlierEnv, []string{file + ": is not a regular file, so its earlier values are used"}, nil
	}
	content, err := readEnvFileIfRequired(file)
	if err != nil {
		return earlierEnv, nil, errors.New(describeUnreadable(file, err))
	}
	inherited := NewVariables(inheritedEnv)
	preferred := Variables{}
	if isImplicit {
		for name, value := range inherited.shadowing(content) {
			preferred[name] = escapePlaceholders(value)
		}
	}
	maps.Copy(preferred, overrides)
	env, invalidLines := parseEnvFile(content, preferred, inherited)
	for name := range env {
		if value, isPreferred := preferred[name]; isPreferred {
			env[name] = value
		}
	}
	maps.Copy(env, overrides)
	for _, p := range describeInvalidLines(file, invalidLines) {
		warnings = append(warnings, p.String())
	}
	return env, warnings, nil
}

// withoutAssigned returns v without the variables that SlimFaas sets for each process, whatever the shell has.
func (v Variables) withoutAssigned() Variables {
	v = maps.Clone(v)
	delete(v, "PORT")
	delete(v, "SLIMFAAS_URL")
	return v
}

// shadowing returns those of the shell's variables that take precedence over an implicit env file. A line such as
// PATH=bin:${PATH} already includes the shell's value, so it stays in effect.
func (v Variables) shadowing(content string) Variables {
	marks := Variables{}
	for name := range v {
		marks[name] = "\x00" + name + "\x00" // no file can hold a NUL
	}
	values, _ := parseEnvFile(content, nil, marks)
	v = v.withoutAssigned()
	maps.DeleteFunc(v, func(name, _ string) bool { return strings.Contains(values[name], marks[name]) })
	return v
}

// describeInvalidLines returns warnings and not errors, because other tools skip the lines that they cannot parse too.
func describeInvalidLines(path string, invalidLines []invalidLine) (warnings []Problem) {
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
	return warnings
}

// readEnvFileIfRequired returns the content of an env file. The absence of an optional one is no error, and nor is a
// directory in its place, such as a virtual environment of Python.
func readEnvFileIfRequired(path string) (string, error) {
	content, err := readFileWithLimit(path)
	if (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR)) && isProcfileEnv(path) {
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
	if _, err := readEnvFileIfRequired(path); err != nil {
		return describeUnreadable(path, err)
	}
	return ""
}

// describeUnreadable says that a program does not start because of its env file, and what to do.
func describeUnreadable(path string, err error) string {
	remedy := "create the file, which may be empty, or correct its path"
	if errors.Is(err, fs.ErrPermission) {
		name := strconv.Itoa(os.Getuid())
		if current, err := user.Current(); err == nil {
			name = current.Username
		}
		remedy = "let the user " + name + " read it"
	}
	return fmt.Sprintf("its environmentFile %s cannot be read (%v), so it does not start: %s", path, err, remedy)
}

// MarkEnvFilesImplicit says that the user has not named the env files of m, which was generated from a Procfile.
func (m *Manifest) MarkEnvFilesImplicit() {
	for i := range m.Functions {
		m.Functions[i].EnvironmentFileIsImplicit = true
	}
	for i := range m.Jobs {
		m.Jobs[i].EnvironmentFileIsImplicit = true
	}
	for i := range m.Processes {
		m.Processes[i].EnvironmentFileIsImplicit = true
	}
}

// ShadowWarnings names the variables that the .env beside a Procfile and environ, the shell's NAME=value lines, set to
// different values, and says which of the two takes precedence.
func (m *Manifest) ShadowWarnings(environ []string) (warnings []Problem) {
	shell := NewVariables(environ).withoutAssigned()
	check := func(file string, isImplicit bool) {
		if file == "" || !isProcfileEnv(file) || isStream(file) {
			return
		}
		content, _ := readFileWithLimit(file) // m.Broken has the error
		values, _ := parseEnvFile(content, nil, shell)
		shadowing := shell.shadowing(content)
		maps.DeleteFunc(unescapePlaceholders(values), func(name, value string) bool {
			shellValue, isSet := shadowing[name]
			return !isSet || shellValue == value
		})
		winner := "this file takes precedence, because the manifest names it"
		if isImplicit {
			winner = "the shell takes precedence"
		}
		warning := Problem{
			File: file,
			Text: "the shell also sets " + strings.Join(slices.Sorted(maps.Keys(values)), ", ") + "; " + winner,
		}
		if len(values) > 0 && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	for _, f := range m.Functions {
		check(f.EnvironmentFile, f.EnvironmentFileIsImplicit)
	}
	for _, j := range m.Jobs {
		check(j.EnvironmentFile, j.EnvironmentFileIsImplicit)
	}
	for _, p := range m.Processes {
		check(p.EnvironmentFile, p.EnvironmentFileIsImplicit)
	}
	return warnings
}

// isProcfileEnv reports whether path is the .env beside a Procfile, which is optional by convention.
func isProcfileEnv(path string) bool {
	if filepath.Base(path) != ".env" {
		return false
	}
	entries, _ := os.ReadDir(filepath.Dir(path)) // an unreadable directory has no Procfile
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return IsProcfile(e.Name()) })
}

// IsProcfile reports whether a file's name is Procfile, or that of a variant such as Procfile.dev.
func IsProcfile(path string) bool {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	return name == "Procfile" && !slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path))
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
// process, and adds the file's problems to m. keyPath, such as "functions.shop", locates n in messages.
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
	content, err := readEnvFileIfRequired(file)
	if err != nil && n.get("debugUrl") == nil {
		shownPath := file
		if fileNode.isSecret {
			shownPath = fileNode.displayValue()
		}
		problem := b.problemAt(fileNode, keyPath, describeUnreadable(shownPath, err))
		if isStream(file) { // no later start can read it
			b.problems = append(b.problems, problem)
		} else {
			m.Broken = append(m.Broken, problem)
		}
	}
	env, invalidLines := parseEnvFile(content, overrides, b.vars)
	maps.Copy(env, overrides)
	for _, w := range describeInvalidLines(file, invalidLines) {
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
