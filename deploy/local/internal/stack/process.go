package stack

import (
	"maps"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/local/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/local/internal/proc"
)

// helper is a process of the manifest.
func (p plan) helper(m manifest.Process, port int, url string) proc.Spec {
	env := maps.Clone(p.caller)
	if m.Inherits != nil {
		env = map[string]string{}
		for _, line := range m.Inherits {
			if name, value, ok := strings.Cut(line, "="); ok {
				env[name] = value
			}
		}
	}
	env["SLIMFAAS_URL"] = url
	for k, v := range m.Environment {
		env[k] = manifest.Expand(v, port, 0)
	}
	if port > 0 {
		env["PORT"] = strconv.Itoa(port)
	}
	argv := make([]string, len(m.Command))
	for i, word := range m.Command {
		argv[i] = manifest.Expand(word, port, 0)
	}
	return proc.Spec{Name: "process-" + m.Name, Argv: argv, Dir: m.Dir, Env: lines(env), Owner: proc.ProcessOwner(m.Name), OpenStdin: true}
}
