package manifest

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// shellWord matches the rest of a word in a command line, including quoted parts.
const shellWord = `(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s"'\\])+`

var assignmentPattern = lazyregexp.MustCompile(`^[A-Za-z_]\w*=`)

// secretPatterns match the places in a command line that commonly hold a secret. The first group is the text
// before the secret.
var secretPatterns = []*lazyregexp.Regexp{
	lazyregexp.MustCompile(`((?:^|[\s;&|("'])[A-Za-z_]\w*=)` + shellWord),
	lazyregexp.MustCompile(
		`(?i)((?:^|\s)-[\w.-]*(?:pass|pwd|secret|token|key|auth|credential)[\w.-]*(?:=|\s+))` + shellWord),
	lazyregexp.MustCompile(`(://)[^\s/@]+(?P<after>@)`),
	lazyregexp.MustCompile(`([?&][\w.-]+=)[^\s&"']+`),
}

// FormatCommand returns argv on one line, as it would be typed in a shell. Of `sh -c SCRIPT`, it returns the script.
func FormatCommand(argv []string) string {
	if len(argv) == 3 && argv[0] == "sh" && argv[1] == "-c" {
		return printable.Escape(scriptOnOneLine(argv[2]))
	}
	words := make([]string, len(argv))
	for i, word := range argv {
		words[i] = word
		if word == "" || strings.ContainsAny(word, " \t\n\"'`\\$&|;<>()*?#~!") {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return printable.Escape(strings.Join(words, " "))
}

// scriptOnOneLine separates the commands of a script by semicolons, and drops its comments. A line break remains where
// nothing can replace it, as in a here-document.
func scriptOnOneLine(script string) string {
	script = strings.TrimSpace(script)
	file := parseScript(script)
	if !strings.Contains(script, "\n") || len(file.Stmts) == 0 {
		return script
	}
	var text strings.Builder
	if err := syntax.NewPrinter(syntax.SingleLine(true)).Print(&text, file); err != nil {
		return script
	}
	return strings.TrimSpace(text.String())
}

// displayCommand returns the command in n as operators may see it: on one line, with secrets masked, and without the
// values of variables.
func displayCommand(n *node) string {
	if n == nil {
		return ""
	}
	if n.kind == scalar {
		return printable.Escape(MaskSecrets(scriptOnOneLine(n.unexpandedText())))
	}
	var words []string
	for i, item := range n.items {
		word := item.unexpandedText()
		// An assignment's value extends to the end of the item, unless the item is a shell script.
		if i > 0 && words[i-1] == "-c" {
			word = scriptOnOneLine(word)
		} else if name := assignmentPattern.FindString(word); name != "" {
			word = name + "***"
		}
		if word == "" || strings.ContainsAny(word, " \t\n") {
			word = "'" + word + "'"
		}
		words = append(words, word)
	}
	return printable.Escape(MaskSecrets(strings.Join(words, " ")))
}

// MaskSecrets masks the values of environment assignments, of flags named like credentials, and of credentials in URLs.
func MaskSecrets(command string) string {
	for _, pattern := range secretPatterns {
		command = pattern.ReplaceAllString(command, "${1}***${after}")
	}
	return command
}

// unexpandedText returns the text of a scalar without the values of variables.
func (n *node) unexpandedText() string {
	if n.isSecret {
		return n.rawText
	}
	return n.text
}
