package manifest

import (
	"fmt"
	"strings"
)

// Variables holds the values for ${NAME} references.
type Variables map[string]string

// NewVariables returns the variables of an environment of NAME=value lines.
func NewVariables(environ []string) Variables {
	v := Variables{}
	for _, line := range environ {
		if name, value, ok := strings.Cut(line, "="); ok && name != "" {
			v[name] = value
		}
	}
	return v
}

func isVariableName(name string) bool {
	for i, c := range name {
		letter := c == '_' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return name != ""
}

// expandTree replaces every ${NAME} in the tree, and marks the affected nodes as secret. `$${` stands for a
// literal `${`.
func (v Variables) expandTree(n *node, key string) []Problem {
	if n == nil {
		return nil
	}
	var problems []Problem
	switch n.kind {
	case scalar:
		text, used, missing := v.expandString(n.text)
		for _, name := range missing {
			problems = append(problems, Problem{
				File: n.file, Line: n.line, Key: key,
				Text: fmt.Sprintf("${%s} is set neither in the environment nor in an env file", name),
			})
		}
		n.text, n.secret = text, used
	case list:
		for i, item := range n.items {
			problems = append(problems, v.expandTree(item, fmt.Sprintf("%s[%d]", key, i))...)
		}
	case mapping:
		for _, f := range n.fields {
			problems = append(problems, v.expandTree(f.value, joinKey(key, f.key))...)
		}
	}
	return problems
}

func (v Variables) expandString(text string) (out string, used bool, missing []string) {
	var b strings.Builder
	for {
		at := strings.Index(text, "${")
		if at < 0 {
			b.WriteString(text)
			return b.String(), used, missing
		}
		if at > 0 && text[at-1] == '$' {
			b.WriteString(text[:at-1] + "${")
			text = text[at+2:]
			continue
		}
		b.WriteString(text[:at])
		name, rest, closed := strings.Cut(text[at+2:], "}")
		if !closed || !isVariableName(name) {
			b.WriteString("${") // not a valid reference, so keep it
			text = text[at+2:]
			continue
		}
		value, known := v[name]
		if !known {
			missing = append(missing, name)
		}
		used = true
		b.WriteString(value)
		text = rest
	}
}
