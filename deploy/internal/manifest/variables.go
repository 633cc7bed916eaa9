package manifest

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// defaultValuePattern matches a shell's ${NAME:-default}, which a manifest leaves as it is, and captures the name.
var defaultValuePattern = lazyregexp.MustCompile(`\$\{([A-Za-z_]\w*):?[-=]`)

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
		isLetter := c == '_' || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		if !isLetter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return name != ""
}

// expandTree replaces every ${NAME} in the parsed YAML at and below n. It marks the affected nodes as secret,
// so that error messages do not show their values. `$${` stands for a literal `${`. It returns a problem for
// each undefined variable, located by keyPath, the dotted path of n, such as "functions.shop".
func (v Variables) expandTree(n *node, keyPath string) []Problem {
	if n == nil {
		return nil
	}
	var problems []Problem
	switch n.kind {
	case scalar:
		text, usedVariable, undefinedNames := v.expandString(n.text)
		for _, name := range undefinedNames {
			problems = append(problems, Problem{
				File: n.file,
				Line: n.line,
				Key:  keyPath,
				Text: describeUndefined(name),
			})
		}
		if usedVariable {
			n.rawText = n.text
		}
		n.text = text
		n.isSecret = usedVariable
	case list:
		for i, item := range n.items {
			problems = append(problems, v.expandTree(item, fmt.Sprintf("%s[%d]", keyPath, i))...)
		}
	case mapping:
		for _, f := range n.fields {
			problems = append(problems, v.expandTree(f.value, joinKeyPath(keyPath, f.key))...)
		}
	}
	return problems
}

func describeUndefined(name string) string {
	if name == "PORT" {
		return "${PORT} is replaced while the manifest is read, before the program has a port: write {port}"
	}
	return fmt.Sprintf("${%s} is set neither in the environment nor in an env file: set it in the shell, "+
		"or name its file with --env-file, as in --env-file .env", name)
}

// expandString replaces each ${NAME} in text. usedVariable reports whether text had any such reference.
// Undefined variables expand to nothing, and are listed in undefinedNames.
func (v Variables) expandString(text string) (expanded string, usedVariable bool, undefinedNames []string) {
	var b strings.Builder
	for {
		refStart := strings.Index(text, "${")
		if refStart < 0 {
			b.WriteString(text)
			return b.String(), usedVariable, undefinedNames
		}
		if refStart > 0 && text[refStart-1] == '$' {
			b.WriteString(text[:refStart-1] + "${")
			text = text[refStart+2:]
			continue
		}
		b.WriteString(text[:refStart])
		name, rest, hasClosingBrace := strings.Cut(text[refStart+2:], "}")
		if !hasClosingBrace || !isVariableName(name) {
			b.WriteString("${") // not a valid reference, so keep it
			text = text[refStart+2:]
			continue
		}
		value, known := v[name]
		if !known {
			undefinedNames = append(undefinedNames, name)
		}
		usedVariable = true
		b.WriteString(value)
		text = rest
	}
}
