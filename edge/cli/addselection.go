package cli

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// suggestedCommandPattern matches the start of a command in a server's message, up to its verb.
var suggestedCommandPattern = lazyregexp.MustCompile("(`|run: )slimfaas ([a-z][a-z-]*)")

// addSelection adds the flags that select this installation, such as -n, to the commands in text that lack them. It is
// the fallback for texts that programParameter does not reach: what a scaler or queue node words before anyone asks,
// such as the decision in an explanation.
func (e *Edge) addSelection(text string) string {
	if !e.hasSelection() {
		return text
	}
	return suggestedCommandPattern.ReplaceAllStringFunc(text, func(command string) string {
		match := suggestedCommandPattern.FindStringSubmatch(command)
		if slices.Contains([]string{"up", "down", "validate"}, match[2]) { // these do not connect
			return command
		}
		return match[1] + e.Suggest.Program + " " + match[2]
	})
}
