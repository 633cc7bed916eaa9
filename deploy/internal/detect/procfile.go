package detect

import (
	"regexp"
	"strings"
)

// procfileEntry is one "name: command" line of a Procfile.
type procfileEntry struct{ name, command string }

var procfileLinePattern = regexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.+)$`)

// readProcfile reads a Procfile as foreman and honcho do: commands run in a shell, and lines that are not
// "name: command" are ignored. `web` becomes the function (the HTTP service that scales to zero), `release` a
// job, and every other entry a long-running process. Each command first activates the project's Python
// virtual environment, if it has one. Without a `web` entry, plan.webCommand is nil, and the caller detects
// it from other files.
func (pr project) readProcfile() (plan appPlan) {
	name := "Procfile"
	if !pr.hasFile(name) {
		name = "Procfile.dev" // the Procfile that Rails uses in development
	}
	plan.envFile = ".env" // even if it is missing: it may be created while the application runs
	for text := range strings.Lines(pr.readFile(name)) {
		match := procfileLinePattern.FindStringSubmatch(strings.TrimSpace(text))
		switch {
		case match == nil:
		case match[1] == "web":
			plan.webCommand = &startCommand{shellLine: pr.withVirtualenv(match[2]), detectedFrom: name, envFile: plan.envFile}
		case match[1] == "release":
			plan.releaseCommand = pr.withVirtualenv(match[2])
		default:
			plan.processes = append(plan.processes, procfileEntry{match[1], pr.withVirtualenv(match[2])})
		}
	}
	return plan
}
