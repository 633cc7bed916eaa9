package detect

import (
	"regexp"
	"strings"
)

// line is one of a Procfile.
type line struct{ name, command string }

var procfileLine = regexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.+)$`)

// procfile reads a Procfile as foreman and honcho do: other lines are passed over, and commands are lines for the
// shell. `web` answers requests, `release` runs when somebody asks for it, and the others run beside them. A Procfile
// without `web` leaves that to the other ways.
func (f folder) procfile() (p plan) {
	name := "Procfile"
	if !f.has(name) {
		name = "Procfile.dev" // Rails' bin/dev runs it
	}
	p.envFile = ".env" // even if it is missing: it may be created while the application runs
	for text := range strings.Lines(f.read(name)) {
		m := procfileLine.FindStringSubmatch(strings.TrimSpace(text))
		switch {
		case m == nil:
		case m[1] == "web":
			p.web = &way{shell: f.activated(m[2]), because: name, envFile: p.envFile}
		case m[1] == "release":
			p.release = f.activated(m[2])
		default:
			p.processes = append(p.processes, line{m[1], f.activated(m[2])})
		}
	}
	return p
}
