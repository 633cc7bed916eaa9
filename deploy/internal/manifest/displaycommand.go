package manifest

import (
	"regexp"
	"strings"
)

// shellWord matches the rest of a word in a command line, including quoted parts.
const shellWord = `(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s"'\\])+`

var assignmentPattern = regexp.MustCompile(`^[A-Za-z_]\w*=`)

// secretPatterns match the places in a command line that commonly hold a secret. The first group is the text
// before the secret.
var secretPatterns = []*regexp.Regexp{
	regexp.MustCompile(`((?:^|[\s;&|("'])[A-Za-z_]\w*=)` + shellWord),
	regexp.MustCompile(`(?i)((?:^|\s)-[\w.-]*(?:pass|pwd|secret|token|key|auth|credential)[\w.-]*(?:=|\s+))` + shellWord),
	regexp.MustCompile(`(://)[^\s/@]+(?P<after>@)`),
	regexp.MustCompile(`([?&][\w.-]+=)[^\s&"']+`),
}

// displayCommand returns the command in n as operators may see it. Variables are not expanded, and the values
// of environment assignments, of flags named like credentials, and of credentials in URLs are masked.
func displayCommand(n *node) string {
	if n == nil {
		return ""
	}
	words := []string{n.unexpandedText()}
	for _, item := range n.items {
		word := item.unexpandedText()
		// In a list, an assignment's value extends to the end of the item, unless the item is a shell script.
		isScript := words[len(words)-1] == "-c"
		if name := assignmentPattern.FindString(word); name != "" && !isScript {
			word = name + "***"
		}
		if strings.ContainsAny(word, " \t\n") {
			word = "'" + word + "'"
		}
		words = append(words, word)
	}
	command := strings.Join(strings.Fields(strings.Join(words, " ")), " ")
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
