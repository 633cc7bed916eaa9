package manifest

import (
	"strconv"
	"strings"
)

// literalMark is inserted into a {port} or {replica} that Expand must leave alone. No command or variable can contain
// a NUL byte, so the mark is never mistaken for text.
const literalMark = "\x00"

// Expand replaces {port} and {replica} in a text of the manifest, or in a value from LoadEnvironment. Port 0 leaves
// {port} as it is.
func Expand(text string, port, replica int) string {
	if port > 0 {
		text = strings.ReplaceAll(text, "{port}", strconv.Itoa(port))
	}
	text = strings.ReplaceAll(text, "{replica}", strconv.Itoa(replica))
	return strings.ReplaceAll(text, "{"+literalMark, "{")
}

// markLiteral returns a text that Expand turns back into the given one.
var markLiteral = strings.NewReplacer("{port}", "{"+literalMark+"port}", "{replica}",
	"{"+literalMark+"replica}").Replace

// stripLiteralMarks undoes markLiteral in place, for values that do not go through Expand. It returns env.
func stripLiteralMarks(env map[string]string) map[string]string {
	for name, value := range env {
		env[name] = strings.ReplaceAll(value, "{"+literalMark, "{")
	}
	return env
}
