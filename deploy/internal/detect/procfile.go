package detect

import (
	"regexp"
	"strings"
)

// procfileEntry is one "name: command" line of a Procfile.
type procfileEntry struct{ name, command string }

var procfileLine = regexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.+)$`)

// readProcfile reads a Procfile as foreman and honcho do: commands run in a shell, and other lines are
// ignored. `web` becomes the function, `release` a job, and every other entry a process. Without a `web`
// entry, the detectors choose the function's command.
func (pr project) readProcfile() (p appPlan) {
	name := "Procfile"
	if !pr.hasFile(name) {
		name = "Procfile.dev" // Rails' bin/dev runs it
	}
	p.envFile = ".env" // even if it is missing: it may be created while the application runs
	for text := range strings.Lines(pr.readFile(name)) {
		m := procfileLine.FindStringSubmatch(strings.TrimSpace(text))
		switch {
		case m == nil:
		case m[1] == "web":
			p.web = &startCommand{shellLine: pr.withVirtualenv(m[2]), evidence: name, envFile: p.envFile}
		case m[1] == "release":
			p.release = pr.withVirtualenv(m[2])
		default:
			p.processes = append(p.processes, procfileEntry{m[1], pr.withVirtualenv(m[2])})
		}
	}
	return p
}
