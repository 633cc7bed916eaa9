package manifest

import (
	"strconv"
	"strings"
)

// escapeMarker is inserted into a {port} or {replica} that Expand must leave alone. No command or variable
// can contain a NUL byte, so the marker is never mistaken for text.
const escapeMarker = "\x00"

// Expand replaces the placeholders in a text of the manifest, or in a value from LoadEnvironment: {port} with
// the port on which the process must listen, and {replica} with its index among the function's instances.
// Port 0 leaves {port} as it is.
func Expand(text string, port, replicaIndex int) string {
	if port > 0 {
		text = strings.ReplaceAll(text, "{port}", strconv.Itoa(port))
	}
	text = strings.ReplaceAll(text, "{replica}", strconv.Itoa(replicaIndex))
	return strings.ReplaceAll(text, "{"+escapeMarker, "{")
}

// escapePlaceholders escapes each {port} and {replica} in a text, so that Expand restores it instead of
// replacing it. It is for literal text, such as a single-quoted value in an env file, or the manifest's directory.
var escapePlaceholders = strings.NewReplacer("{port}", "{"+escapeMarker+"port}", "{replica}",
	"{"+escapeMarker+"replica}").Replace

// unescapePlaceholders undoes escapePlaceholders in place, for values that do not go through Expand. It
// returns env.
func unescapePlaceholders(env map[string]string) map[string]string {
	for name, value := range env {
		env[name] = strings.ReplaceAll(value, "{"+escapeMarker, "{")
	}
	return env
}
