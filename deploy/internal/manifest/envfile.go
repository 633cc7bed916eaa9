package manifest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxExpandedBytes limits how much text the ${NAME} references of one env file may insert. Without a limit, thirty
// lines that each double the previous value would take gigabytes.
const maxExpandedBytes = 128 << 10

// LoadEnvFiles adds the variables of env files to v by the rules of Docker Compose: a later file takes
// precedence over an earlier one, and the variables already in v over both. shadowedNames lists the variables
// of the files that were ignored because v already had a different value. An error gives the line number,
// never the line's content, which may be a secret.
func (v Variables) LoadEnvFiles(paths []string) (shadowedNames []string, err error) {
	fromFiles := Variables{}
	for _, path := range paths {
		content, err := readFileWithLimit(path)
		if err != nil {
			return nil, fmt.Errorf("reading env file %s: %w", path, err)
		}
		values, invalidLines := parseEnvFile(content, v, fromFiles)
		if len(invalidLines) > 0 {
			return nil, fmt.Errorf("reading env file %s: line %d %w", path, invalidLines[0].lineNumber, invalidLines[0].err)
		}
		// parseEnvFile escapes {port} and {replica} in single-quoted values, to protect them from Expand,
		// which substitutes those placeholders. Expand never sees these variables, so remove the escapes.
		maps.Copy(fromFiles, unescapePlaceholders(values))
	}
	for _, name := range slices.Sorted(maps.Keys(fromFiles)) {
		if current, exists := v[name]; !exists {
			v[name] = fromFiles[name]
		} else if current != fromFiles[name] {
			shadowedNames = append(shadowedNames, name)
		}
	}
	return shadowedNames, nil
}

// invalidLine is a line of an env file that was skipped. err completes the sentence "line 3 …".
type invalidLine struct {
	lineNumber int
	err        error
}

// parseEnvFile parses lines of the form NAME=value, with an optional `export` prefix.
//   - A # starts a comment at the beginning of a line or after a space, so A=#alerts has a value and A= #alerts
//     has none.
//   - A single-quoted value is literal. Its {port} and {replica} are escaped, so that Expand leaves them alone.
//   - In double quotes, \n, \r, \t, \", \\ and \$ are escapes. Any other backslash is kept.
//   - Quoted values may span lines.
//   - Outside single quotes, ${NAME} is replaced if NAME is defined in overrides, on an earlier line, or in
//     defaults, in that order of precedence. Any other $ is kept.
func parseEnvFile(content string, overrides, defaults Variables) (Variables, []invalidLine) {
	p := envParser{values: Variables{}, overrides: overrides, defaults: defaults}
	var invalidLines []invalidLine
	// Convert the hand-written file to UTF-8 with LF line endings.
	text := userinput.NormalizeFile(content)
	for line := 1; text != ""; {
		rest, err := p.parseLine(text)
		if err != nil {
			invalidLines = append(invalidLines, invalidLine{line, err})
		}
		line += strings.Count(text[:len(text)-len(rest)], "\n")
		text = rest
	}
	return p.values, invalidLines
}

// envParser holds the state of parseEnvFile. values collects the assignments parsed so far; see parseEnvFile
// for overrides and defaults.
type envParser struct {
	values, overrides, defaults Variables
	expandedBytes               int // inserted by ${NAME} references so far; limited by maxExpandedBytes
}

// parseLine consumes one assignment, comment or empty line. Even after an error, rest is where parsing continues.
func (p *envParser) parseLine(text string) (rest string, err error) {
	line, followingLines, _ := strings.Cut(text, "\n")
	line = strings.TrimSpace(line)
	if line == "" || line[0] == '#' {
		return followingLines, nil
	}
	name, _, ok := strings.Cut(line, "=")
	name = strings.TrimSpace(strings.TrimPrefix(name, "export "))
	if !ok || !isVariableName(name) {
		return followingLines, errors.New("is not NAME=value")
	}
	_, text, _ = strings.Cut(text, "=")
	raw, quote, rest, err := cutEnvValue(text)
	switch {
	case err != nil:
		return followingLines, err
	case strings.ContainsRune(raw, 0):
		return rest, errors.New("contains a NUL byte")
	case quote == '\'':
		p.values[name] = escapePlaceholders(raw)
		return rest, nil
	}
	value, err := p.expand(raw, quote == '"')
	if err == nil {
		p.values[name] = value
	}
	return rest, err
}

// cutEnvValue splits the text after an equals sign into the value and the lines that follow it. raw is the
// value without its quotes, with escapes and references not yet expanded. quote is 0 for an unquoted value.
func cutEnvValue(text string) (raw string, quote byte, rest string, err error) {
	quoted := strings.TrimLeft(text, " \t")
	if quoted == "" || (quoted[0] != '"' && quoted[0] != '\'') {
		line, rest, _ := strings.Cut(text, "\n")
		return trimComment(line), 0, rest, nil
	}
	quote = quoted[0]
	end := 1
	for ; end < len(quoted) && quoted[end] != quote; end++ {
		if quote == '"' && quoted[end] == '\\' {
			end++
		}
	}
	if end >= len(quoted) {
		return "", 0, "", fmt.Errorf("begins a value with a quote (%c) that is never closed", quote)
	}
	trailing, rest, _ := strings.Cut(quoted[end+1:], "\n")
	trailing = strings.TrimSpace(trailing)
	if trailing != "" && trailing[0] != '#' {
		return "", 0, "", fmt.Errorf("has more text after the closing quote (%c) of its value", quote)
	}
	return quoted[1:end], quote, rest, nil
}

// trimComment removes a trailing comment and surrounding space from an unquoted value.
func trimComment(value string) string {
	for i := 1; i < len(value); i++ {
		if value[i] == '#' && (value[i-1] == ' ' || value[i-1] == '\t') {
			return strings.TrimSpace(value[:i])
		}
	}
	return strings.TrimSpace(value)
}

// envEscapes maps the character after a backslash in double quotes to the character that the pair stands for.
var envEscapes = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '"': '"', '\\': '\\', '$': '$'}

// expand replaces ${NAME} references and, if allowEscapes is set, escape sequences. Inserted text is not
// scanned again.
func (p *envParser) expand(raw string, allowEscapes bool) (string, error) {
	var b strings.Builder
	insertedBytes := 0
	for raw != "" {
		if allowEscapes && raw[0] == '\\' && len(raw) > 1 && envEscapes[raw[1]] != 0 {
			b.WriteByte(envEscapes[raw[1]])
			raw = raw[2:]
			continue
		}
		value, rest, ok := p.cutReference(raw)
		if !ok {
			b.WriteByte(raw[0])
			raw = raw[1:]
			continue
		}
		insertedBytes += len(value)
		if p.expandedBytes+insertedBytes > maxExpandedBytes {
			return "", fmt.Errorf("exceeds the %d KiB that ${NAME} references may add to a file", maxExpandedBytes>>10)
		}
		b.WriteString(value)
		raw = rest
	}
	p.expandedBytes += insertedBytes
	return b.String(), nil
}

// cutReference returns the value of the ${NAME} at the start of text, and the text after it. ok is false if text does
// not start with a reference to a defined variable.
func (p *envParser) cutReference(text string) (value, rest string, ok bool) {
	text, ok = strings.CutPrefix(text, "${")
	if !ok {
		return "", "", false
	}
	// Stop at the next $, so that a value with many unclosed "${" is not scanned in quadratic time.
	end := strings.IndexAny(text, "}$")
	if end < 0 || text[end] != '}' || !isVariableName(text[:end]) {
		return "", "", false
	}
	for _, scope := range []Variables{p.overrides, p.values, p.defaults} {
		if value, defined := scope[text[:end]]; defined {
			return value, text[end+1:], true
		}
	}
	return "", "", false
}
