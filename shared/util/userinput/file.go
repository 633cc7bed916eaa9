package userinput

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NormalizeFile converts the content of a text file that a user typed to UTF-8 with LF line endings and no
// byte order mark. It decodes UTF-16, as written by Windows PowerShell, if there is a byte order mark.
func NormalizeFile(content string) string {
	// This cannot fail: invalid UTF-16 becomes U+FFFD, and any other text passes unchanged.
	content, _, _ = transform.String(unicode.BOMOverride(transform.Nop), content)
	content = strings.ReplaceAll(content, "\r\n", "\n")
	if !strings.Contains(content, "\n") {
		content = strings.ReplaceAll(content, "\r", "\n")
	}
	return content
}

// DiagnoseYAML looks for common causes of YAML errors that parsers explain badly: invalid UTF-8, a Markdown
// code fence, or a tab or no-break space in place of a space. It returns the line number and an explanation,
// or 0 and "" if it finds none.
func DiagnoseYAML(content string) (line int, explanation string) {
	if strings.HasPrefix(content, "\xff\xfe") || strings.HasPrefix(content, "\xfe\xff") {
		return 0, "" // YAML parsers accept UTF-16
	}
	keepFirstFinding := func(lineNumber int, finding string) {
		if line == 0 {
			line = lineNumber
			explanation = finding
		}
	}
	lineNumber := 0
	for text := range strings.Lines(content) {
		lineNumber++
		if !utf8.ValidString(text) {
			return lineNumber, "is not valid UTF-8, probably Latin-1 (Windows-1252): save the file as UTF-8"
		}
		unindented := strings.TrimLeft(text, " \t")
		switch {
		case strings.HasPrefix(unindented, "```"):
			keepFirstFinding(lineNumber, "is a Markdown code fence, not YAML: remove it")
		case strings.Contains(text[:len(text)-len(unindented)], "\t") && strings.TrimSpace(text) != "":
			keepFirstFinding(lineNumber, "is indented with a tab: YAML allows only spaces")
		case strings.HasPrefix(unindented, "\u00a0") || strings.Contains(unindented, ":\u00a0"):
			keepFirstFinding(lineNumber, "has a no-break space, probably copied from a web page: replace it with a normal space")
		}
	}
	return line, explanation
}
