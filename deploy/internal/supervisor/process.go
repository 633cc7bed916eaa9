package supervisor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReportedExits is the number of exits in quick succession after which further ones are no longer reported.
const maxReportedExits = 3

// prefixedProcessName returns the supervisor's name for an entry under "processes" in the manifest, a program
// that runs all the time. The prefix keeps its log and pid files apart from those of SlimFaas' own programs.
func prefixedProcessName(name string) string { return wire.LocalHelperPrefix + name }

// startProcess starts a long-running process of the manifest, and restarts it according to its restart
// policy. port is 0 if the process has none. projectURL returns its SLIMFAAS_URL, or "" for that of the stack.
func (s *stack) startProcess(proc manifest.Process, port int, projectURL func() string) *restarter {
	r := s.newRestarter(prefixedProcessName(proc.Name), proc.Restart, func() process.Spec {
		return s.processSpec(proc, port, cmp.Or(projectURL(), s.url))
	})
	r.isHelper = true
	r.port = port
	r.envFile = proc.EnvironmentFile
	r.onExit = func(reason string, exitCount int, willRestart bool) {
		// The owner tells the user which process a message is about.
		switch owner := notice.ProcessOwner(proc.Name); {
		case !willRestart:
			s.processManager.ReportToUser(owner, fmt.Sprintf("exited (%s)", reason))
		case exitCount < maxReportedExits:
			s.processManager.ReportToUser(owner, fmt.Sprintf("exited (%s); restarting it", reason))
		case exitCount == maxReportedExits:
			s.processManager.ReportToUser(owner,
				fmt.Sprintf("keeps exiting (%s); it is restarted every second without further notice", reason))
		}
	}
	r.runWG.Go(r.run)
	return r
}

// processSpec describes the next start of a process. It reads the env file again.
func (s *stack) processSpec(proc manifest.Process, port int, url string) process.Spec {
	// Several projects can add their processes to one running supervisor. proc.Inherits is then the
	// environment of the `slimfaas up` command that added this one. Otherwise it is nil.
	inherited := proc.Inherits
	if inherited == nil {
		inherited = s.opts.Environ
	}
	env := manifest.NewVariables(inherited)
	env["SLIMFAAS_URL"] = url
	if port > 0 {
		env["PORT"] = strconv.Itoa(port) // for ${PORT} in the env file
	}
	manifestEnv, warnings := proc.LoadEnvironment(envList(env))
	s.processManager.ReportNewWarnings(notice.ProcessOwner(proc.Name), warnings)
	// Expand substitutes {port} and {replica}. A process has a single instance, so its replica index is 0.
	for name, value := range manifestEnv {
		if name != "PORT" || port == 0 {
			env[name] = manifest.Expand(value, port, 0)
		}
	}
	argv := make([]string, len(proc.Command))
	for i, word := range proc.Command {
		argv[i] = manifest.Expand(word, port, 0)
	}
	return process.Spec{
		Name:                 prefixedProcessName(proc.Name),
		Argv:                 argv,
		Dir:                  proc.Dir,
		Env:                  envList(env),
		Owner:                notice.ProcessOwner(proc.Name),
		GracePeriod:          cmp.Or(proc.ShutdownTimeout, processGracePeriod),
		OpenStdin:            true,
		OutputTailBytes:      process.ExplainedOutputBytes,
		Ports:                []int{port},
		RestartsAfterSuccess: proc.Restart == manifest.RestartAlways,
	}
}

// handleRestart serves the API request to restart a function's replicas or one of the manifest's processes.
func (s *stack) handleRestart(request wire.LocalRestart) error {
	if request.Process == "" {
		// The fleet runs the replicas of all functions.
		return s.fleet.Restart(request.Function)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.processes, func(r *restarter) bool { return r.name == prefixedProcessName(request.Process) })
	if i < 0 {
		return fmt.Errorf("restarting process %q: %w", request.Process, localapi.ErrUnknownFunction)
	}
	if request.EvenIfExited {
		s.processes[i].startRequested.Send()
	} else {
		s.processes[i].restartRequested.Send()
	}
	return nil
}
