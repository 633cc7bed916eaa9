package manifest

import (
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

func (b *manifestBuilder) stringOr(n *node, fallback string) string {
	if n == nil {
		return fallback
	}
	return n.text
}

// readInt reads an integer in an inclusive range. It returns fallback if n is nil or invalid.
func (b *manifestBuilder) readInt(n *node, keyPath string, fallback, minValue, maxValue int) int {
	if n == nil {
		return fallback
	}
	v, err := strconv.Atoi(strings.TrimSpace(n.text))
	if err != nil || v < minValue || v > maxValue {
		b.addProblem(n, keyPath, "must be a whole number %d–%d, found %s", minValue, maxValue, n.displayValue())
		return fallback
	}
	return v
}

// readPort reads a TCP port. It returns fallback if n is nil or invalid.
func (b *manifestBuilder) readBool(n *node, keyPath string, fallback bool) bool {
	if n == nil {
		return fallback
	}
	value, err := strconv.ParseBool(strings.ToLower(n.text))
	if err != nil {
		b.addProblem(n, keyPath, "must be true or false, found %s", n.displayValue())
	}
	return value
}

func (b *manifestBuilder) readPort(n *node, keyPath string, fallback int) int {
	return b.readInt(n, keyPath, fallback, 1, 65535)
}

// readSecondsAsDuration is like readSeconds for a timeout from one second to one day.
func (b *manifestBuilder) readSecondsAsDuration(n *node, keyPath string, fallbackSeconds int) time.Duration {
	return time.Duration(b.readSeconds(n, keyPath, fallbackSeconds, 1, maxTimeoutSeconds)) * time.Second
}

func (b *manifestBuilder) readURLPath(n *node, keyPath, fallback string) string {
	if n == nil {
		return fallback
	}
	if u, err := url.Parse(n.text); !strings.HasPrefix(n.text, "/") || err != nil || u.Host != "" {
		b.addProblem(n, keyPath, "must be a path that starts with /, found %s", n.displayValue())
	}
	return n.text
}

// readDebugURL returns the http://host:port of a function that runs outside the stack, or "" if it is
// invalid.
func (b *manifestBuilder) readDebugURL(n *node, keyPath string) string {
	u, err := url.Parse(n.text)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" || u.Port() == "" || strings.Trim(u.Path, "/") != "" ||
		u.RawQuery != "" || u.User != nil {
		b.addProblem(n, keyPath, "must be http://host:port without a path, found %s", n.displayValue())
		return ""
	}
	return "http://" + u.Host
}

// readCommand returns the argv of a command, or nil if there is none. A single string is run by a shell,
// which handles quotes, variables and pipes.
func (b *manifestBuilder) readCommand(n *node, keyPath string) []string {
	switch {
	case n == nil:
		return nil
	case n.kind == scalar && strings.TrimSpace(n.text) == "":
		return nil
	case n.kind == scalar:
		return []string{"sh", "-c", n.text}
	}
	out := make([]string, 0, len(n.items))
	for i, item := range n.items {
		if item.kind != scalar || (i == 0 && item.text == "") {
			b.addProblem(item, fmt.Sprintf("%s[%d]", keyPath, i), "must be a single value")
			continue
		}
		out = append(out, item.text)
	}
	return out
}

// refuseMisreadCommand returns why the command in n would not run as it is written, or "". It adds that to m.Broken, so
// that the other programs still run. env holds the program's own variables.
func (b *manifestBuilder) refuseMisreadCommand(
	m *Manifest, n *node, keyPath string, argv []string, env map[string]string,
) (refusal string) {
	text := checkCommandNode(n, argv, b.variablesWith(env))
	if text == "" {
		return ""
	}
	problem := b.problemAt(n, keyPath, text)
	m.Broken = append(m.Broken, problem)
	return problem.String()
}

// variablesWith returns the variables of the shell, with env on top.
func (b *manifestBuilder) variablesWith(env map[string]string) Variables {
	vars := Variables{}
	maps.Copy(vars, b.vars)
	maps.Copy(vars, env)
	return vars
}

func (b *manifestBuilder) readStringMap(n *node, keyPath string) map[string]string {
	out := map[string]string{}
	if n == nil {
		return out
	}
	for _, f := range n.fields {
		if strings.ContainsRune(f.value.text, 0) {
			b.addProblem(f.value, joinKeyPath(keyPath, f.key), "contains a NUL byte")
		}
		out[f.key] = f.value.text
	}
	return out
}

// resolvePath returns the path in n as an absolute one, relative to m.Dir. If n is nil, it returns m.Dir.
func (b *manifestBuilder) resolvePath(m *Manifest, n *node) string { return b.resolvePathIn(m.Dir, n) }

func (b *manifestBuilder) resolvePathIn(dir string, n *node) string {
	path := b.stringOr(n, ".")
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}
