package components

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
)

// publicAddressEnvVar is the setting that opens a stack to other machines. Only its host is used.
const publicAddressEnvVar = "EDGE_PUBLIC_ADDRESS"

// perProjectSettings apply to the functions of the project whose shell sets them. See manifest.DecodeParts.
var perProjectSettings = []string{"EDGE_CORS_ALLOW_ORIGIN", "EDGE_OWN_HOSTS"}

// isLoopbackOnly reports whether only this machine can call the stack's functions.
func (p launchPlan) isLoopbackOnly() bool {
	host, _, _ := net.SplitHostPort(p.publicAddress(0))
	address, _ := netip.ParseAddr(host)
	return address.IsLoopback() || host == "localhost"
}

// describeNetworkAccess returns a warning if other machines can call the stack's functions.
func (p launchPlan) describeNetworkAccess() []string {
	if p.isLoopbackOnly() {
		return nil
	}
	return []string{fmt.Sprintf("warning: anyone on the network can call this project's public functions, because "+
		"SlimFaas was started with %s and listens on %s. To close it, stop every `slimfaas up`, then start them "+
		"without that variable", publicAddressEnvVar, p.publicAddress(0))}
}

// describeIgnoredSettings returns warnings that name the settings in a client's environment with which the stack does
// not run. They quote no value, which may be a secret. isSetting tells a program's settings from an application's
// variables with the same prefix, such as QUEUE_URL.
func (p launchPlan) describeIgnoredSettings(environ []string, isSetting func(program, name string) bool) []string {
	wanted := manifest.NewVariables(environ)
	for name, value := range wanted {
		if strings.HasSuffix(name, "_FILE") && value != "" && !filepath.IsAbs(value) {
			wanted[name] = filepath.Join(wanted["PWD"], value)
		}
	}
	restarted := p // the plan that the stack would have if this client had started it
	restarted.environ = wanted
	var fromFirstShell, overridden []string
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		program := programOfSetting(name)
		if program == "" || wanted[name] == "" || slices.Contains(perProjectSettings, name) {
			continue
		}
		actual := p.settingOf(program, name)
		switch {
		case actual == wanted[name] || isSameFile(name, actual, wanted[name]) || !isSetting(program, name):
		case actual != restarted.settingOf(program, name):
			fromFirstShell = append(fromFirstShell, name)
		case name != publicAddressEnvVar || !isAddress(wanted[name]):
			overridden = append(overridden, name)
		}
	}
	if useTLS, err := strconv.ParseBool(wanted[tlsEnvVar]); err == nil && useTLS != p.cluster.TLS {
		fromFirstShell = append(fromFirstShell, tlsEnvVar)
	}
	var warnings []string
	if len(fromFirstShell) > 0 {
		warnings = append(warnings, fmt.Sprintf("warning: SlimFaas itself ignores this shell's %s, because it was "+
			"already running. To change its settings, stop every `slimfaas up` and start this one first, or use --isolated",
			strings.Join(fromFirstShell, ", ")))
	}
	if len(overridden) > 0 {
		warnings = append(warnings, fmt.Sprintf("warning: SlimFaas ignores this shell's %s, because `slimfaas up` "+
			"chooses that itself", strings.Join(overridden, ", ")))
	}
	return warnings
}

// programOfSetting returns a program that would read the variable if it is a setting, or "".
func programOfSetting(name string) string {
	switch prefix, _, _ := strings.Cut(name, "_"); prefix {
	case "EDGE", "QUEUE", "SCALER":
		return strings.ToLower(prefix)
	case "OTEL", "RUNTIME": // LOG_LEVEL and LOG_FORMAT are usually meant for the application
		return "edge"
	}
	return ""
}

// settingOf returns the value of a variable in the environment of a program's first process.
func (p launchPlan) settingOf(program, name string) string {
	specs := map[string]func(int) process.Spec{"edge": p.edgeSpec, "queue": p.queueSpec, "scaler": p.scalerSpec}
	return manifest.NewVariables(specs[program](0).Env)[name]
}

// isSameFile reports whether two values of a *_FILE variable lead to the same path.
func isSameFile(name, a, b string) bool {
	return strings.HasSuffix(name, "_FILE") && a != "" && statedir.CanonicalPath(a) == statedir.CanonicalPath(b)
}

func isAddress(text string) bool {
	_, _, err := net.SplitHostPort(text)
	return err == nil
}

// WarningsFor returns the warnings for a client with the given environment: about its settings that the stack ignores,
// and about a shortage of disk space.
func (s *Set) WarningsFor(ctx context.Context, environ []string) []string {
	warnings := s.plan.describeIgnoredSettings(environ, s.isSetting)
	if shortage, _ := s.diskShortage(ctx); shortage != "" {
		warnings = append(warnings, "warning: "+shortage)
	}
	return warnings
}

// isSetting reports whether the variable is one of a program's settings. If it cannot be asked, the result is true.
func (s *Set) isSetting(program, name string) bool {
	if strings.HasPrefix(name, "OTEL_") { // the OpenTelemetry library reads these
		return true
	}
	names := s.loadSettingNames(program)
	return names == nil || slices.Contains(names, name)
}

// loadSettingNames asks a program for the names of its settings, and caches them. It returns nil if that fails.
func (s *Set) loadSettingNames(program string) []string {
	s.settingNamesMu.Lock()
	defer s.settingNamesMu.Unlock()
	if names := s.settingNames[program]; names != nil {
		return names
	}
	if list, ok := s.runSubcommand(program, "setting-names"); ok {
		s.settingNames[program] = strings.Fields(list)
	}
	return s.settingNames[program]
}

// runSubcommand returns the output of a program's subcommand, and whether it has succeeded.
func (s *Set) runSubcommand(program, subcommand string) (output string, ok bool) {
	const maxOutputBytes = 1 << 20
	p, err := s.starter.ProcessManager.Start(process.Spec{
		Name:            program + "-" + subcommand,
		Path:            s.plan.programs[program],
		Argv:            []string{program, subcommand},
		Dir:             s.plan.stateDir.Root,
		OutputTailBytes: maxOutputBytes,
		NoLog:           true,
	})
	if err != nil {
		return "", false
	}
	timeout := time.AfterFunc(EdgeSyncTimeout, func() { p.Stop(nil) })
	defer timeout.Stop()
	<-p.Done()
	return string(p.WaitOutputTail()), !p.Failed()
}
