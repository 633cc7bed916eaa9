package up

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// findWarnings returns the warnings about the stack and the machine that the supervisor does not send.
func (s *session) findWarnings(ctx context.Context) []string {
	return slices.Concat(
		versionWarnings(telemetry.Version, s.joinResult.Version),
		proxyWarnings(cmp.Or(s.joinResult.ProjectURL, s.joinResult.URL), s.environ, s.app.manifest),
		s.sharedPortWarnings(ctx),
	)
}

// takeUnprintedNotes returns the notes that it has not returned before.
func (s *session) takeUnprintedNotes(notes []string) []string {
	notes = slices.DeleteFunc(notes, func(note string) bool { return slices.Contains(s.printedNotes, note) })
	s.printedNotes = append(s.printedNotes, notes...)
	return notes
}

// versionWarnings returns a warning if the stack has another version than this command.
func versionWarnings(commandVersion, stackVersion string) []string {
	if stackVersion == commandVersion {
		return nil
	}
	return []string{fmt.Sprintf("warning: this command is version %s, but it joined a stack of another version, %s, "+
		"which keeps that version's behavior and faults. To replace it, stop every `slimfaas up`, then start them again",
		commandVersion, stackVersion)}
}

// proxyWarnings returns one warning if any program of the project would send its calls to stackURL through a proxy.
func proxyWarnings(stackURL string, environ []string, m *manifest.Manifest) []string {
	u, err := url.Parse(stackURL)
	if err != nil {
		return nil
	}
	var environments []map[string]string
	for i := range m.Functions {
		environments = append(environments, m.Functions[i].Environment)
	}
	for i := range m.Jobs {
		environments = append(environments, m.Jobs[i].Environment)
	}
	for i := range m.Processes {
		environments = append(environments, m.Processes[i].Environment)
	}
	for _, own := range environments {
		env := manifest.NewVariables(environ)
		maps.Copy(env, own)
		if name := proxyVariableFor(u, env); name != "" {
			return []string{fmt.Sprintf("warning: %s is set, so programs such as curl and Python send their calls to "+
				"SLIMFAAS_URL (%s) to that proxy. Add localhost,127.0.0.1 to no_proxy and NO_PROXY, and start again",
				name, stackURL)}
		}
	}
	return nil
}

// proxyVariableFor returns the name of the variable that sends requests for u through a proxy, or "". Clients differ in
// what no_proxy may contain, so only the forms that all of them understand count: the host itself, and a single "*".
func proxyVariableFor(u *url.URL, env manifest.Variables) string {
	noProxy := cmp.Or(env["no_proxy"], env["NO_PROXY"])
	exemptHosts := strings.FieldsFunc(strings.ToLower(noProxy), func(c rune) bool { return c == ',' || c == ' ' })
	if noProxy == "*" || slices.Contains(exemptHosts, u.Hostname()) {
		return ""
	}
	for _, name := range []string{u.Scheme + "_proxy", strings.ToUpper(u.Scheme) + "_PROXY", "all_proxy", "ALL_PROXY"} {
		if env[name] != "" {
			return name
		}
	}
	return ""
}

// sharedPortWarnings returns a warning for each port that both this project and another running one declare, in any of
// the user's stacks. Whichever function starts first gets such a port, and with it the other project's connections.
func (s *session) sharedPortWarnings(ctx context.Context) (warnings []string) {
	functions := s.app.manifest.Functions
	declaresPort := func(f manifest.Function) bool { return f.Spec.Port != 0 || len(f.Spec.Listen) > 0 }
	if !slices.ContainsFunc(functions, declaresPort) {
		return nil
	}
	stateDirs := []string{s.location.stateDir}
	for _, record := range NewScope(s.projectDir, s.environ).sessions {
		stateDirs = append(stateDirs, cmp.Or(record.StateDir, s.location.stateDir))
	}
	for _, stateDir := range sortedSet(stateDirs) {
		stack, _ := local.OpenStack(ctx, stateDir) // one that has stopped has no functions
		entries, _ := statedir.ReadNames(filepath.Join(stateDir, statedir.NamesFile))
		for _, w := range stack.Status.Workloads {
			otherDir := statedir.ProjectDirOf(entries, w.Name)
			if otherDir == "" || otherDir == s.projectDir {
				continue
			}
			other, _ := function.Parse(w.Name, w.Annotations)
			for _, f := range functions {
				for _, port := range sharedPorts(&f.Spec, &other) {
					warnings = append(warnings, fmt.Sprintf("warning: %s and the function %s of %s both declare port %d, "+
						"so connections to it may reach the other project. Let each listen on {port} instead of %s, and "+
						"give each its own port in %s", s.assignedName(f.Name), w.Name, otherDir, port,
						function.AnnotationPort, function.AnnotationListen))
				}
			}
		}
	}
	return warnings
}

// sharedPorts returns the ports on which one function's process listens, and that the other function declares too.
func sharedPorts(a, b *function.Specification) (shared []int) {
	for _, pair := range [][2]*function.Specification{{a, b}, {b, a}} {
		for _, port := range fixedPorts(pair[0]) {
			isEdgePort := slices.ContainsFunc(pair[1].Listen, func(p function.ListenPort) bool { return p.Port == port })
			if isEdgePort || slices.Contains(fixedPorts(pair[1]), port) {
				shared = append(shared, port)
			}
		}
	}
	slices.Sort(shared)
	return slices.Compact(shared)
}

// fixedPorts returns the ports on which, by its annotations, a function's own process listens.
func fixedPorts(spec *function.Specification) []int {
	ports := []int{spec.Port}
	for _, listen := range spec.Listen {
		ports = append(ports, listen.ReplicaPort)
	}
	return slices.DeleteFunc(ports, func(port int) bool { return port == 0 })
}
