package detect

import (
	"regexp"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// procfileEntry is one "name: command" line of a Procfile.
type procfileEntry struct{ name, command string }

var procfileLinePattern = regexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.+)$`)

// readProcfile reads a Procfile as foreman and honcho do: commands run in a shell, and lines that are not
// "name: command" are ignored, with a warning. `web` becomes the function, `release` a
// job, and every other entry a long-running process. Each command first activates the project's Python
// virtual environment, if it has one. Without a `web` entry, plan.webCommand is nil, and the caller detects
// it from other files.
func (pr project) readProcfile() (plan appPlan) {
	name := "Procfile"
	if !pr.hasFile(name) {
		name = "Procfile.dev" // the Procfile that Rails uses in development
	}
	plan.envFile = ".env" // even if it is missing: it may be created while the application runs
	for i, text := range strings.Split(pr.readFile(name), "\n") {
		warn := func(warning string) {
			plan.warnings = append(plan.warnings, manifest.Problem{File: name, Line: i + 1, Text: warning})
		}
		text = strings.TrimSpace(text)
		match := procfileLinePattern.FindStringSubmatch(text)
		switch {
		case text == "", strings.HasPrefix(text, "#"):
		case match == nil:
			warn(describeInvalidLine(text))
		case match[1] == "web":
			if plan.webCommand != nil {
				warn("this line replaces an earlier `web` line")
			}
			plan.webCommand = &startCommand{shellLine: pr.withVirtualenv(match[2]), detectedFrom: name, envFile: plan.envFile}
		case match[1] == "release":
			if plan.releaseCommand != "" {
				warn("this line replaces an earlier `release` line")
			}
			plan.releaseCommand = pr.withVirtualenv(match[2])
		default:
			plan.processes = append(plan.processes, procfileEntry{match[1], pr.withVirtualenv(match[2])})
		}
	}
	return plan
}

// intendedNamePattern matches what looks like the name of an entry, even if it is invalid.
var intendedNamePattern = regexp.MustCompile(`^[\pL\d._ -]{1,63}:`)

// describeInvalidLine quotes at most the line's name, because a command may contain a secret.
func describeInvalidLine(text string) string {
	subject := "this line"
	if name := intendedNamePattern.FindString(text); name != "" {
		subject = "the line `" + name + "`"
	}
	return subject + " is ignored: write `NAME: COMMAND`, with only a-z, A-Z, 0-9, - and _ before the colon"
}
